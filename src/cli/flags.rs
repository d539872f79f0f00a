//! Flags of `playmark serve`: those for a first try, and those of the chart.

use std::path::PathBuf;

use clap::{
    Args,
    error::{ContextKind, ContextValue, ErrorKind},
};
use playmark::config::{self, Flags};

use super::kubernetes::KubernetesFlags;

#[derive(Args, Debug)]
#[command(after_help = "Set everything else in the configuration file or the environment: \
    PLAYMARK_BACKUP__DIR sets backup.dir. See docs/reference/configuration.md.")]
pub(super) struct ServeFlags {
    /// TOML configuration file.
    #[arg(long, env = "PLAYMARK_CONFIG", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// Data directory. Overrides `data_dir`.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Address to serve players on. The admin API uses the next port. Overrides `http.listen`.
    #[arg(long, value_name = "ADDRESS:PORT")]
    http_listen: Option<String>,
    #[command(flatten)]
    pub(super) kubernetes: KubernetesFlags,
}

impl ServeFlags {
    /// Returns the flags that override a key.
    pub(super) fn overrides(&self) -> Flags {
        Flags { data_dir: self.data_dir.clone(), http_listen: self.http_listen.clone() }
    }
}

/// Explains an error of `playmark serve` if the unknown flag is named after a configuration key.
pub(super) fn explain_unknown(error: &clap::Error) -> Option<String> {
    let (ErrorKind::UnknownArgument, Some(ContextValue::String(flag))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
    else {
        return None;
    };
    let remedy = config::remedy_for_flag(flag)?;
    Some(format!("{flag} is not a flag: {remedy}"))
}
