//! `playmark purge`: removes erased data from the files of a node.

use std::time::Duration;

use anyhow::anyhow;
use playmark_http::admin::{PurgeView, StatusView};

use super::{Failure, client::OneNode, output::print_line, progress::sleep};

/// Interval between requests for the status.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Starts a purge on a node, and waits until it is complete.
pub(super) fn run(node: &OneNode) -> Result<(), Failure> {
    let node = node.connect()?;
    let requested: PurgeView = node.post("/v1/admin/purge")?;
    let status = loop {
        let status: StatusView = node.get("/v1/admin/status")?;
        if !status.purge.running {
            break status;
        }
        sleep(POLL_INTERVAL);
    };
    if let Some(error) = status.purge.error {
        return Err(anyhow!("purge failed: {error}").into());
    }
    if status.purge.purged_up_to_ms == requested.purged_up_to_ms {
        return Err(anyhow!("the node restarted during the purge: run the command again").into());
    }
    print_line(format_args!("{}.{}: the store's files contain no erased data", status.name, status.region))?;
    if status.damage.is_some() {
        print_line(
            "`store.damaged` in the data directory may still contain some: if it exists, remove it manually",
        )?;
    }
    Ok(())
}
