//! A profile's registers, as a backup and an export hold them and as an import takes them.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use playmark_core::{
    crdt::ProfileId,
    playback::{ImportRow, ProfileState, SlotKind, TitleState},
    store::Read,
};
use playmark_http::{
    api::{IMPORT_ROWS_MAX, ImportResult, export_register},
    listener::BODY_BYTES_MAX,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::{Client, encode_path, is_gone, retry};

/// Maximum length of an export. A full profile's usually takes about 10 MB.
const EXPORT_BYTES_MAX: u64 = 1 << 30;

/// A profile's settings and activity, without its erasures.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct History(Vec<Entry>);

/// A register in the form of an export.
#[derive(Serialize, Deserialize)]
struct Entry {
    /// `None` for the settings.
    content: Option<String>,
    time_ms: u64,
    register: Value,
}

/// What a node holds of a profile.
#[derive(Default)]
pub(super) struct Export {
    pub(super) history: History,
    /// The node's clock.
    pub(super) now_ms: u64,
    /// The latest event time of an erasure, if there is one.
    pub(super) erased_until_ms: Option<u64>,
    /// The dots of the erasures.
    pub(super) erasures: Vec<Value>,
    /// The latest event time of any register.
    pub(super) latest_ms: u64,
}

impl Export {
    /// Returns `None` if the profile is closed.
    pub(super) fn fetch(node: &Client, profile: &ProfileId) -> anyhow::Result<Option<Self>> {
        let path = format!("/v1/profiles/{}/export", encode_path(profile.as_str()));
        let text = match retry(|| node.get_long_text(&path, EXPORT_BYTES_MAX)) {
            Err(error) if is_gone(&error) => return Ok(None),
            text => text?,
        };
        let mut export = Self::default();
        for line in text.lines() {
            let line: Value = serde_json::from_str(line).context("invalid export")?;
            if line["end"] == true {
                return Ok(Some(export));
            }
            export.now_ms = line["exported_ms"].as_u64().unwrap_or(export.now_ms);
            for register in line["registers"].as_array().context("invalid export")? {
                let time_ms = register["stamp"]["time_ms"].as_u64().context("invalid export")?;
                export.latest_ms = export.latest_ms.max(time_ms);
                if register["slot"] == SlotKind::Tombstone.as_str() {
                    export.erased_until_ms = export.erased_until_ms.max(Some(time_ms));
                    export.erasures.push(register["dot"].clone());
                } else {
                    let content = line["content"].as_str().map(str::to_owned);
                    export.history.0.push(Entry { content, time_ms, register: register.clone() });
                }
            }
        }
        bail!("the node's export is incomplete")
    }
}

impl History {
    /// Reads what a node with this store would export.
    pub(super) fn read(store: &impl Read, profile: &ProfileId) -> anyhow::Result<Self> {
        let own = store.title(&profile.profile_entry())?;
        let state = ProfileState::new(&own);
        let mut titles = vec![(None, own.into())];
        for title in store.titles(profile, None, usize::MAX)? {
            let visible = TitleState::new(store.title(&title)?.into(), state.clone()).registers;
            titles.push((Some(title.content.as_str().to_owned()), visible));
        }
        let mut entries = Vec::new();
        for (content, registers) in titles {
            for (slot, register) in
                registers.iter().filter(|(slot, _)| slot.kind != SlotKind::Tombstone.number())
            {
                let time_ms = register.stamp.time.as_ms();
                entries.push(Entry {
                    content: content.clone(),
                    time_ms,
                    register: export_register(*slot, register),
                });
            }
        }
        Ok(Self(entries))
    }

    pub(super) fn titles(&self) -> usize {
        self.0.iter().filter_map(|entry| entry.content.as_ref()).collect::<BTreeSet<_>>().len()
    }

    pub(super) fn latest_ms(&self) -> u64 {
        self.0.iter().map(|entry| entry.time_ms).max().unwrap_or_default()
    }

    /// Keeps what happened after a time.
    pub(super) fn after(mut self, time_ms: u64) -> Self {
        self.0.retain(|entry| entry.time_ms > time_ms);
        self
    }

    /// Adds another history, and sorts the newest registers first. A profile keeps the first settings that
    /// it imports, and a full one its latest titles.
    pub(super) fn add(&mut self, other: Self) {
        self.0.extend(other.0);
        self.0.sort_by_key(|entry| std::cmp::Reverse(entry.time_ms));
    }

    /// Moves the event times to the milliseconds after `time_ms`, in their original order.
    pub(super) fn restamp_after(&mut self, time_ms: u64) {
        let mut times: Vec<_> = self.0.iter().map(|entry| entry.time_ms).collect();
        times.sort_unstable();
        times.dedup();
        for entry in &mut self.0 {
            entry.time_ms = time_ms + 1 + times.partition_point(|&earlier| earlier < entry.time_ms) as u64;
        }
    }

    /// Checks that this version can import every register.
    pub(super) fn check(&self, profile: &ProfileId) -> anyhow::Result<()> {
        for row in self.rows(profile) {
            ImportRow::from_json(row.as_bytes()).with_context(|| format!("cannot import {row}"))?;
        }
        Ok(())
    }

    /// Imports all registers. Repeating it changes nothing.
    ///
    /// Returns a summary if the node will never take some, because the profile is full or was erased again.
    pub(super) fn import(&self, node: &Client, profile: &ProfileId) -> anyhow::Result<Option<String>> {
        let mut rejected = Vec::new();
        let mut rows = self.rows(profile).peekable();
        while rows.peek().is_some() {
            let mut body = String::new();
            for _ in 0..IMPORT_ROWS_MAX {
                body.extend(rows.next_if(|row| body.is_empty() || body.len() + row.len() <= BODY_BYTES_MAX));
            }
            let result: ImportResult = node.post_idempotent("/v1/import", "application/x-ndjson", &body)?;
            rejected.extend(result.rejected);
        }
        let temporary =
            rejected.iter().find(|row| row.problem.get("status").is_none_or(|status| status != 410));
        let Some(example) = temporary.or(rejected.first()) else { return Ok(None) };
        let reason = example.problem.get("detail").and_then(Value::as_str).unwrap_or_default();
        let summary = format!("the node rejected {} of {} rows: {reason}", rejected.len(), self.0.len());
        ensure!(temporary.is_none(), summary);
        Ok(Some(summary))
    }

    fn rows(&self, profile: &ProfileId) -> impl Iterator<Item = String> {
        self.0.iter().map(move |Entry { content, time_ms, register }| {
            let row = json!({"profile": profile, "content": content, "time_ms": time_ms, "exported_register": register});
            format!("{row}\n")
        })
    }
}
