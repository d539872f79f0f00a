//! `playmark erase`: sends the erasures in an operator's records.

use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use percent_encoding::percent_decode_str;
use playmark_core::{
    cells::ShardRange,
    crdt::{ContentId, ProfileId, Series, WallTime},
};
use playmark_util::{clock::Clock, limited, plural::counted};
use serde::de::IgnoredAny;
use ureq::http::StatusCode;

use super::{
    Failure,
    client::{Client, OneNode, encode_path, has_status, is_gone, retry},
    output::{format_time, print_line, print_note},
    progress::progress_bar,
};

/// The least `to_ms`: the first time with 13 digits, in 2001. A smaller number is probably in seconds.
const TO_MS_MIN: u64 = 1_000_000_000_000;

/// Maximum size of the file in MB: a million erasures with UUIDs as ids.
const FILE_MB_MAX: u64 = 100;

/// Maximum number of erasures in a file, all of which are in memory.
const ERASURES_MAX: usize = 1_000_000;

/// Number of invalid lines at which the check stops. A file with that many has another format.
const INVALID_LINES_MAX: usize = 20;

const FORMS: &str = "expected PROFILE/account, PROFILE/titles/ID, PROFILE/series/KEY or \
                     PROFILE/history?to_ms=TIME, with %2F for any slash in an id";

/// Flags of `playmark erase`.
#[derive(Args, Debug)]
pub(super) struct EraseFlags {
    /// A file with one erasure per line: `PROFILE/account`, `PROFILE/titles/ID`, `PROFILE/series/KEY`
    /// or `PROFILE/history?to_ms=TIME`. Percent-encode the ids.
    file: PathBuf,
    /// Check the file and list its erasures without sending them. No node is needed.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    node: OneNode,
}

/// The erasures in a file, with their line numbers.
pub(super) struct ErasureFile {
    name: String,
    erasures: Vec<(usize, Erasure)>,
}

/// A line of the file.
#[derive(PartialEq, Eq, Debug)]
struct Erasure {
    profile: ProfileId,
    target: Target,
}

#[derive(PartialEq, Eq, Debug)]
enum Target {
    Account,
    Title(ContentId),
    Series(Series),
    UpTo(WallTime),
}

/// Checks all lines of a file, and then sends them in order.
pub(super) fn run(flags: &EraseFlags) -> Result<(), Failure> {
    let file = ErasureFile::read(&flags.file)?;
    if file.last_with_margin().is_some() {
        print_note(
            "erasing a title or a series also erases what was watched since, so do it before players return",
        );
    }
    if !flags.dry_run {
        return file.send(&flags.node.connect()?);
    }
    for (_, erasure) in &file.erasures {
        print_line(erasure.describe())?;
    }
    Ok(print_line(format_args!("{}: {}; nothing was sent", file.name, file.total()))?)
}

impl ErasureFile {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let name = path.display().to_string();
        Ok(Self { erasures: read_file(path).context(name.clone()).map_err(Failure::Usage)?, name })
    }

    /// Drops the erasures of other cells.
    pub(super) fn retain(&mut self, shards: ShardRange) {
        self.erasures.retain(|(_, erasure)| shards.has_profile(&erasure.profile));
    }

    fn last_with_margin(&self) -> Option<usize> {
        self.erasures.iter().rfind(|(_, erasure)| erasure.has_margin()).map(|(number, _)| *number)
    }

    fn total(&self) -> String {
        counted(self.erasures.len(), "erasure", "erasures")
    }

    pub(super) fn send(&self, node: &Client) -> Result<(), Failure> {
        let Self { name: file, erasures } = self;
        let (last_with_margin, total) = (self.last_with_margin(), self.total());
        let bar = progress_bar(erasures.len() as u64, "erasures");
        let mut refused = 0;
        for (number, erasure) in bar.wrap_iter(erasures.iter()) {
            // Peers apply a node's erasures in order, so waiting for the last one covers all.
            let query =
                if erasure.has_margin() && Some(*number) != last_with_margin { "?wait=false" } else { "" };
            match retry(|| node.delete::<IgnoredAny>(&(erasure.path() + query))) {
                // A repetition would not help, and the later lines must not wait for it.
                Err(error) if has_status(&error, StatusCode::UNPROCESSABLE_ENTITY) => {
                    bar.suspend(|| print_note(format_args!("line {number}: {error:#}")));
                    refused += 1;
                }
                // A closed profile has nothing left to erase.
                Err(error) if !is_gone(&error) => {
                    let stopped = format!("stopped at line {number} of {file}, so run the command again");
                    return Err(error.context(stopped).into());
                }
                Ok(_) | Err(_) => {}
            }
        }
        drop(bar);
        if refused > 0 {
            return Err(
                anyhow!("{file}: the node refused {refused} of {total}, and all others are done").into()
            );
        }
        Ok(print_line(format_args!("{file}: {total} done"))?)
    }
}

/// Returns the erasures with their line numbers, or else prints the invalid lines.
fn read_file(path: &Path) -> anyhow::Result<Vec<(usize, Erasure)>> {
    let text = limited::read_text(path, FILE_MB_MAX)?;
    let mut erasures = Vec::new();
    let mut invalid = 0;
    for (number, line) in (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty()) {
        match Erasure::parse(line, Clock::wall()) {
            Ok(erasure) => erasures.push((number, erasure)),
            Err(error) => {
                print_note(format_args!("{}:{number}: {line:.200}: {error:#}", path.display()));
                invalid += 1;
            }
        }
        ensure!(invalid < INVALID_LINES_MAX, "nothing was erased because of {invalid} or more invalid lines");
        ensure!(erasures.len() <= ERASURES_MAX, "exceeds the limit of {ERASURES_MAX} erasures: split it");
    }
    ensure!(
        invalid == 0,
        "nothing was erased because of {}",
        counted(invalid, "invalid line", "invalid lines")
    );
    Ok(erasures)
}

impl Erasure {
    fn parse(line: &str, now: WallTime) -> anyhow::Result<Self> {
        let parts: Vec<_> = line.splitn(4, '/').collect();
        let profile = ProfileId::parse_normalized(&decode(parts[0])?)?;
        let target = match parts[1..] {
            ["account"] => Target::Account,
            ["titles", id] => Target::Title(ContentId::parse_normalized(&decode(id)?)?),
            ["series", key] => Target::Series(Series::parse_normalized(&decode(key)?)?),
            [] | ["" | "history"] => bail!(
                "erasing a whole profile now would also erase what was watched since: use \
                 PROFILE/history?to_ms=TIME, with the time of the original request"
            ),
            [rest] => {
                let time_ms = rest.strip_prefix("history?to_ms=").and_then(|time| time.parse().ok());
                let time_ms = time_ms.context(FORMS)?;
                ensure!(
                    (TO_MS_MIN..=now.as_ms()).contains(&time_ms),
                    "expected a past time in milliseconds since 1970"
                );
                Target::UpTo(WallTime::from_ms(time_ms))
            }
            _ => bail!(FORMS),
        };
        Ok(Self { profile, target })
    }

    /// Whether the erasure covers activity up to now, so that the node waits for its peers.
    const fn has_margin(&self) -> bool {
        matches!(self.target, Target::Title(_) | Target::Series(_))
    }

    fn path(&self) -> String {
        let rest = match &self.target {
            Target::Account => "account".to_owned(),
            Target::Title(content) => format!("titles/{}", encode_path(content.as_str())),
            Target::Series(series) => format!("series/{}", encode_path(series.as_str())),
            Target::UpTo(time) => format!("history?to_ms={}", time.as_ms()),
        };
        format!("/v1/profiles/{}/{rest}", encode_path(self.profile.as_str()))
    }

    fn describe(&self) -> String {
        let action = match &self.target {
            Target::Account => "close the profile for good".to_owned(),
            Target::Title(content) => format!("erase the title {:?}", content.as_str()),
            Target::Series(series) => format!("erase the series {:?}", series.as_str()),
            Target::UpTo(time) => format!("erase everything up to {}", format_time(*time)),
        };
        format!("{:?}: {action}", self.profile.as_str())
    }
}

/// Decodes an id. A line with an unencoded one may be ambiguous, and erasing the wrong id would go unnoticed.
fn decode(id: &str) -> anyhow::Result<String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~%".contains(&byte);
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    ensure!(
        id.bytes().all(is_plain) && id.split('%').skip(1).all(is_escape),
        "percent-encode all characters of an id except letters, digits and -._~"
    );
    Ok(percent_decode_str(id).decode_utf8()?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: WallTime = WallTime::from_ms(1_800_000_000_000);

    #[test]
    fn line_names_exactly_one_request() {
        for (line, path) in [
            ("ada/account", "ada/account"),
            ("a%2Fb/titles/dark%2fs1.e1", "a%2Fb/titles/dark%2Fs1%2Ee1"),
            ("ada/titles/..", "ada/titles/%2E%2E"),
            ("ada/series/silent%20films", "ada/series/silent%20films"),
            ("ada/history?to_ms=1800000000000", "ada/history?to_ms=1800000000000"),
        ] {
            assert_eq!(Erasure::parse(line, NOW).unwrap().path(), format!("/v1/profiles/{path}"));
        }
    }

    #[test]
    fn line_that_could_erase_more_or_something_else_is_refused() {
        for (line, hint) in [
            ("ada", "whole profile"),
            ("ada/", "whole profile"),
            ("ada/history", "whole profile"),
            ("ada/history?to_ms=1800000000001", "past time"),
            ("ada/history?to_ms=1700000000", "milliseconds"),
            ("ada/history?from_ms=1700000000000&to_ms=1700000000001", "expected PROFILE"),
            ("ada/titles/../../bob", "expected PROFILE"),
            ("ada/titles/dark/s1e1", "%2F"),
            ("# a comment", "percent-encode"),
            ("ada/titles", "expected PROFILE"),
            ("ada#2/titles/faust", "percent-encode"),
            ("p[1-2]/account", "percent-encode"),
            ("ada/titles/100%", "percent-encode"),
            ("ada/titles/%FF", "utf-8"),
            ("ada/titles/", "content"),
            ("/account", "profile"),
        ] {
            let error = format!("{:#}", Erasure::parse(line, NOW).unwrap_err());
            assert!(error.contains(hint), "{line}: {error}");
        }
    }
}
