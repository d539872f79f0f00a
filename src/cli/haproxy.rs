//! `playmark haproxy`: prints a configuration of HAProxy for the nodes of a region.

use std::fmt::Write;

use clap::Args;
use playmark::transport::is_address;

use super::{Failure, output::print};

#[derive(Args, Debug)]
pub(super) struct HaproxyFlags {
    /// Address for players. Add TLS here if HAProxy has the certificate.
    #[arg(long, default_value = ":80")]
    pub(super) bind: String,
    /// `http.listen` of a node, HOST:PORT. Repeat it for each node of the region.
    #[arg(long, required = true, value_parser = parse_node)]
    pub(super) node: Vec<String>,
    /// `http.listen` of a node of another region, for the time in which no `--node` is ready. Repeatable: the
    /// first that is ready gets the requests.
    #[arg(long, value_parser = parse_node)]
    pub(super) fallback: Vec<String>,
}

/// Everything but the nodes. Nodes send a byte to event streams at least every 15 s.
const CONFIGURATION: &str = "\
global
    # HAProxy can repeat only requests that fit into its buffer: a head of 16 KiB, and a body of 64 KiB.
    tune.bufsize 98304

defaults
    mode http
    timeout connect 2s
    timeout client 60s
    timeout server 60s
    # Until its check notices, a node that has just failed costs no request: another one gets it.
    retries 3
    retry-on conn-failure empty-response junk-response 503
    # Waits for the body. Otherwise a request whose body arrives after its head cannot be repeated.
    option http-buffer-request
    timeout http-request 10s
    timeout http-keep-alive 60s
    option redispatch 1
    # Add the address of HAProxy to `http.trusted_proxies` of the nodes.
    option forwardfor

frontend playmark
    bind {bind}
    # Nodes with a full disk or a wrong clock still answer reads.
    acl read method GET HEAD
    acl read path_end :batchGet
    # A node that may lack recent writes gets reads only if no other is left. It marks them as stale.
    use_backend playmark_stale if read { nbsrv(playmark_reads) eq 0 }
    use_backend playmark_reads if read
    default_backend playmark

backend playmark
    option httpchk GET /readyz
    default-server inter 2s
{servers}
backend playmark_reads
    option httpchk GET /readyz/reads?fresh=true
    # One failed check is enough, because the node stays available below.
    default-server inter 1s fall 1
{servers}
backend playmark_stale
    option httpchk GET /readyz/reads
    default-server inter 2s
{servers}";

/// Makes a node that refuses a connection count as down at once. HAProxy uses a backup only then, so the
/// repeated request would otherwise go to the same node again.
const FAIL_FAST: &str = " observe layer4 error-limit 1 on-error mark-down";

fn parse_node(text: &str) -> Result<String, &'static str> {
    if is_address(text) { Ok(text.to_owned()) } else { Err("expected HOST:PORT") }
}

pub(super) fn run(flags: &HaproxyFlags) -> Result<(), Failure> {
    Ok(print(configuration(flags))?)
}

/// The text of `haproxy.cfg`.
pub(super) fn configuration(HaproxyFlags { bind, node, fallback }: &HaproxyFlags) -> String {
    let options = if fallback.is_empty() { "" } else { FAIL_FAST };
    let mut servers = String::new();
    for address in node {
        let _ = writeln!(servers, "    server {} {address} check{options}", server_name(address));
    }
    for address in fallback {
        let _ = writeln!(servers, "    server {} {address} check backup{options}", server_name(address));
    }
    CONFIGURATION.replace("{bind}", bind).replace("{servers}", &servers)
}

/// HAProxy rejects the brackets of an IPv6 address in a name.
fn server_name(address: &str) -> String {
    address.replace(['[', ']'], "")
}
