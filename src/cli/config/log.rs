//! The section `log`: its format and its filter.

use tracing_subscriber::filter::Targets;

use crate::config::reader::Reader;

/// The crates that a filter can name.
const CRATES: [&str; 7] = [
    "playmark",
    "playmark_core",
    "playmark_http",
    "playmark_node",
    "playmark_rocks",
    "playmark_transport",
    "playmark_util",
];

/// Log format and filter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Log {
    /// Format of each line.
    pub format: LogFormat,
    /// Directives of `tracing-subscriber`, such as `info,playmark_transport=debug`.
    pub filter: String,
}

/// Format of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogFormat {
    /// Plain text.
    Text,
    /// One JSON object per line.
    Json,
}

pub(super) fn read(reader: &mut Reader<'_>) -> Log {
    let filter = reader.string_or("log.filter", "info");
    if let Err(error) = check_filter(&filter) {
        reader.add_problem(
            "log.filter",
            &format!("\"{filter}\": {error}; try \"info\" or \"info,playmark_transport=debug\""),
        );
    }
    let format = match reader.string("log.format").as_deref() {
        None | Some("text") => LogFormat::Text,
        Some("json") => LogFormat::Json,
        Some(other) => {
            reader.add_problem("log.format", &format!("\"{other}\" must be \"text\" or \"json\""));
            LogFormat::Text
        }
    };
    Log { format, filter }
}

fn check_filter(filter: &str) -> Result<(), String> {
    let targets = filter.parse::<Targets>().map_err(|error| error.to_string())?;
    // A word such as `warning` counts as the name of a module, and would hide the errors of all others.
    if targets.default_level().is_none() {
        return Err("needs a default level: error, warn, info, debug or trace".to_owned());
    }
    for (target, _) in &targets {
        let name = target.split("::").next().unwrap_or_default();
        if name.contains(['-', ' ']) || (name.starts_with("playmark") && !CRATES.contains(&name)) {
            return Err(format!("unknown module \"{name}\""));
        }
    }
    Ok(())
}
