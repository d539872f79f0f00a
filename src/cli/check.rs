//! `playmark check`: validates a configuration.

use std::path::Path;

use playmark::config::{Config, Flags};
use playmark_rocks::check_store_format;
use playmark_util::clock::Clock;
use tokio::runtime;

use super::{
    Failure,
    files::{self, Credentials},
    output::{print_line, print_note},
};

/// Validates a configuration file, the environment, and all files that they name. Starts nothing, and
/// creates no file.
pub(super) fn run(file: &Path) -> Result<(), Failure> {
    let config = Config::load(Some(file), &Flags::default()).map_err(Failure::usage)?;
    for warning in config.warnings.iter().chain(&config.check_backup_dir()) {
        print_note(format_args!("playmark: warning: {warning}"));
    }
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let credentials = runtime.block_on(async { Credentials::load(&config) }).map_err(Failure::Usage)?;
    credentials.check_not_expired(Clock::wall()).map_err(Failure::Usage)?;
    files::check_data_dir(&config.data_dir).map_err(Failure::Usage)?;
    // The package runs this command before it restarts a node.
    check_store_format(&config.node.store).map_err(Failure::usage)?;
    print_line(format_args!("{}: valid", file.display()))?;
    Ok(())
}
