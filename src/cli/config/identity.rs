//! Who the node is: its name, and the files that prove it.
//!
//! `replication.certs_dir` supplies the defaults of the files, and the certificate those of the name. So the nodes
//! of a cluster can share all but one line of their configuration.

use std::{
    fs,
    path::{Path, PathBuf},
};

use playmark_core::crdt::Region;
use playmark_transport::{NodeName, TlsPaths, certs::CA_CERTIFICATE, read_node_names};

use crate::config::reader::Reader;

/// The key of the folder with the files of `playmark certs`.
pub(super) const CERTS_DIR: &str = "replication.certs_dir";

/// The keys of the three labels of a name, in their order.
const NAME_KEYS: [&str; 3] = ["name", "region", "cluster"];

/// The labels of a node without a certificate.
const DEFAULT_LABELS: [&str; 3] = ["node", "local", playmark_node::DEFAULT_CLUSTER];

/// Reads the paths of the CA, the certificate and the key.
pub(super) fn read_paths(reader: &mut Reader<'_>) -> Option<TlsPaths> {
    let ca = read_path(reader, "replication.ca", |_, dir| Some(dir.join(CA_CERTIFICATE)));
    let certificate = read_path(reader, "replication.certificate", find_certificate);
    let key = read_path(reader, "replication.key", |_, _| Some(certificate.as_ref()?.with_extension("key")));
    Some(TlsPaths { ca: ca?, certificate: certificate?, key: key? })
}

/// Reads the path of a file. Without a value for the key, `find` looks for it in the folder.
fn read_path(
    reader: &mut Reader<'_>,
    key: &str,
    find: impl FnOnce(&mut Reader<'_>, &Path) -> Option<PathBuf>,
) -> Option<PathBuf> {
    if reader.value(key).is_some() {
        return reader.file(key);
    }
    let Some(dir) = reader.string(CERTS_DIR) else {
        let fix = format!("is required: set it, or point {CERTS_DIR} at the output of `playmark certs`");
        reader.add_problem(key, &fix);
        return None;
    };
    let path = find(reader, Path::new(&dir))?;
    reader.check_readable(CERTS_DIR, path)
}

/// Finds the node's certificate: `NAME.crt` if the node has a configured name, or else the only one besides the CA's.
fn find_certificate(reader: &mut Reader<'_>, dir: &Path) -> Option<PathBuf> {
    if let Some(name) = reader.string("name")
        && let named = dir.join(format!("{name}.crt"))
        && named.exists()
    {
        return Some(named);
    }
    let entries = fs::read_dir(dir).map_err(|error| format!("{}: {error}", dir.display()));
    let mut found: Vec<_> = reader.check(CERTS_DIR, entries)?.flatten().map(|entry| entry.path()).collect();
    found.retain(|path| path.extension().is_some_and(|it| it == "crt") && !path.ends_with(CA_CERTIFICATE));
    if found.len() != 1 {
        let fix = format!(
            "{} contains {} *.crt files besides {CA_CERTIFICATE}: keep only this node's certificate \
             there, or set replication.certificate",
            dir.display(),
            found.len()
        );
        reader.add_problem(CERTS_DIR, &fix);
        return None;
    }
    found.pop()
}

/// Reads the node's name. Labels that are not configured come from its certificate.
pub(super) fn read_name(reader: &mut Reader<'_>, paths: Option<&TlsPaths>) -> Option<NodeName> {
    let configured = NAME_KEYS.map(|key| reader.string(key));
    // The start reports a certificate that is unreadable, or that is for another name.
    let mut candidates = paths.and_then(|paths| read_node_names(&paths.certificate).ok()).unwrap_or_default();
    candidates.retain(|labels| {
        let mut pairs = labels.iter().zip(&configured);
        pairs.all(|(label, value)| label == "*" || value.as_ref().is_none_or(|value| value == label))
    });
    let mut labels = DEFAULT_LABELS.map(str::to_owned);
    for (index, key) in NAME_KEYS.into_iter().enumerate() {
        if let Some(value) = &configured[index] {
            labels[index].clone_from(value);
        } else if let Some(first) = candidates.first() {
            if first[index] == "*" || candidates.iter().any(|other| other[index] != first[index]) {
                let names: Vec<_> = candidates.iter().map(|labels| labels.join(".")).collect();
                reader.add_problem(
                    key,
                    &format!("is required because the certificate is for {}", names.join(" and ")),
                );
                return None;
            }
            labels[index].clone_from(&first[index]);
        }
    }
    let [name, region, cluster] = labels;
    let region: Region = reader.parse("region", &region)?;
    let invalid_key = if NodeName::new(&name, region.clone(), "any").is_ok() { "cluster" } else { "name" };
    reader.check(invalid_key, NodeName::new(&name, region, &cluster))
}
