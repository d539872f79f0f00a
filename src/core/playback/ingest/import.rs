//! Imports rows from another store and exported registers, each with its own event time.
//!
//! A row carries its event time, so its registers depend only on the row. Imports are therefore
//! idempotent: repeating one at any node writes the same registers.

use std::sync::Arc;

use serde::Deserialize;
use utoipa::ToSchema;

use crate::{
    crdt::{ContentId, RegisterValue, Slot, Stamp, TitleId, WallTime},
    playback::{
        COUNTS_FROM_MS, Completion, EndReport, Event, InvalidRequest, PlayerState, Request, SPAN_MS_MAX,
        Sample, SessionId, Watched, Write,
        fields::{Content, Device, Length, Playhead, Profile, Series, State, Timestamp},
        ingest::{
            accept::{write_end, write_position},
            copy::RawRegister,
        },
        json,
        policy::find_end,
        slot,
    },
};

/// The title length recorded in the end that represents another store's watched mark. The mark
/// applies whatever the real length is, so no other report may reclassify it as an ad or a
/// truncated stream.
const LENGTH_ANY: u64 = SPAN_MS_MAX;

/// Percentage of a watched title beyond which its position counts as the place where the viewer
/// finished. Other stores set their mark somewhere in the last fifth, and keep that position.
const FINISHED_PERCENT: u64 = 80;

/// A line of an import.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImportRow {
    /// Profile and content. For settings, the profile's own entry.
    pub title: TitleId,
    /// The event time: when the viewer acted.
    pub time: WallTime,
    /// The row's payload.
    pub imported: Imported,
}

/// The two kinds of rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Imported {
    /// Progress from another store, which the rules for reports turn into registers.
    Progress(Progress),
    /// A register from a profile export. The rules have already been applied, so it is stored
    /// unchanged.
    Register {
        /// The register's original slot.
        slot: Slot,
        /// The register's original stamp.
        stamp: Stamp,
        /// The register's encoded value.
        value: RegisterValue,
    },
}

/// A title's progress, imported from another store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The position and its details. The position is 0 unless `has_position` is set.
    pub sample: Sample,
    /// `false` if the store knows only that the title is watched or dismissed.
    pub has_position: bool,
    /// Start of the credits in milliseconds.
    pub credits_ms: Option<u64>,
    /// The store's watched mark.
    pub mark: Option<Viewing>,
    /// Whether the viewer has removed the title from continue watching.
    pub dismissed: bool,
    /// The title that follows this one.
    pub next: Option<ContentId>,
    /// Text that the player stored with the position.
    pub state: Option<Arc<str>>,
}

/// Which viewing a watched mark belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Viewing {
    /// The viewer finished the title at the row's time.
    Latest,
    /// The viewer finished the title earlier, and is watching it again.
    Earlier,
}

/// A title's progress from another store. Requires a position unless watched or dismissed.
#[derive(Deserialize, ToSchema, Debug)]
#[schema(as = ImportRow, example = json!({
    "profile": "ada", "content": "metropolis", "time_ms": 1_400_000_000_000_u64, "position_ms": 61_000,
    "duration_ms": 9_180_000, "watched": false, "series": "silent films",
}))]
pub struct RawRow {
    profile: Profile,
    /// Required, except for a profile's settings register.
    content: Option<Content>,
    /// When the viewer was at this position. Determines which position wins.
    time_ms: Timestamp,
    position_ms: Option<Playhead>,
    duration_ms: Option<Length>,
    credits_ms: Option<Length>,
    /// Whether the viewer has ever finished the title.
    watched: Option<bool>,
    /// Whether the title is watched and has not been played since. True by default for a watched
    /// title, unless its position is between 90 s and 80 % of `duration_ms`.
    completed: Option<bool>,
    /// Whether the viewer has removed the title from continue watching.
    dismissed: Option<bool>,
    /// `false` keeps the title out of continue watching.
    row: Option<bool>,
    series: Option<Series>,
    next: Option<Content>,
    device: Option<Device>,
    state: Option<State>,
    /// An exported register, in place of the other optional fields.
    #[schema(inline)]
    exported_register: Option<RawRegister>,
}

impl Request for RawRow {
    /// A new field is strict by default, because an operator can fix a rejected row and retry it.
    fn is_lenient(field: &str) -> bool {
        matches!(field, "duration_ms" | "series")
    }

    fn unused_fields(&self) -> Vec<json::Ignored> {
        let Some(Playhead(position_ms)) = self.position_ms else { return Vec::new() };
        Vec::from_iter(Length::report_misfit(self.duration_ms.as_ref(), position_ms))
    }
}

impl ImportRow {
    /// Parses a JSON object.
    ///
    /// # Errors
    /// See [`InvalidRequest`]. It names the field and what to send instead.
    pub fn from_json(json: &[u8]) -> Result<Self, InvalidRequest> {
        Self::parse(json).map(|(row, _)| row)
    }

    /// Like [`Self::from_json`], and also returns the ignored fields.
    ///
    /// # Errors
    /// See [`InvalidRequest`].
    pub fn parse(json: &[u8]) -> Result<(Self, Vec<json::Ignored>), InvalidRequest> {
        let (raw, ignored) = json::parse(json)?;
        Ok((Self::from_raw(raw)?, ignored))
    }

    fn from_raw(mut raw: RawRow) -> Result<Self, InvalidRequest> {
        let time = WallTime::from_ms(raw.time_ms.0);
        let profile = raw.profile.0.clone();
        let content = raw.content.take();
        let imported = match raw.exported_register.take() {
            Some(register) => register.into_imported(time)?,
            None => Imported::Progress(Progress::from_raw(raw)?),
        };
        let title = if matches!(imported, Imported::Register { slot: slot::SETTINGS, .. }) {
            profile.profile_entry()
        } else {
            TitleId {
                profile,
                content: content.ok_or_else(|| InvalidRequest::new("content", "is missing"))?.0,
            }
        };
        Ok(Self { title, time, imported })
    }

    /// The row's stamp. Rows from another store share a stamp if their title and event time match.
    pub fn stamp(&self) -> Stamp {
        if let Imported::Register { stamp, .. } = self.imported {
            return stamp;
        }
        let session = SessionId::from_import(&self.title, self.time);
        Stamp { time: self.time, counter: 0, writer: *session.as_bytes() }
    }

    /// Returns the registers of the row.
    pub fn to_writes(&self, completed_percent: u8) -> Vec<Write> {
        match &self.imported {
            Imported::Progress(progress) => progress.to_writes(&self.title, self.stamp(), completed_percent),
            Imported::Register { slot, stamp, value } => {
                vec![Write { key: self.title.key(*slot), stamp: *stamp, value: value.clone() }]
            }
        }
    }
}

impl Progress {
    fn from_raw(raw: RawRow) -> Result<Self, InvalidRequest> {
        let has_position = raw.position_ms.is_some();
        let position_ms = raw.position_ms.unwrap_or_default().0;
        let duration_ms = Length::of_title(raw.duration_ms.as_ref(), position_ms);
        let is_midway =
            duration_ms.is_some_and(|duration_ms| position_ms * 100 < duration_ms * FINISHED_PERCENT);
        // A position near the start does not count, so it cannot begin another viewing.
        let is_played_since =
            position_ms >= COUNTS_FROM_MS && raw.completed.map_or(is_midway, |completed| !completed);
        let is_watched = raw.watched == Some(true) || raw.completed == Some(true);
        let mark = is_watched.then_some(if is_played_since { Viewing::Earlier } else { Viewing::Latest });
        let credits_ms = raw.credits_ms.and_then(Into::into);
        let dismissed = raw.dismissed.unwrap_or_default();
        if !has_position && !is_watched && !dismissed {
            let fix = "is missing: required unless `watched` or `dismissed` is true";
            return Err(InvalidRequest::new("position_ms", fix));
        }
        Ok(Self {
            sample: Sample {
                position_ms,
                duration_ms,
                event: Event::Stopped,
                rate_thousandths: Sample::NORMAL_RATE,
                device: raw.device.map(Into::into),
                series: raw.series.map(Into::into),
                row: raw.row,
                has_marker: false,
                glance_ms: None,
                is_chosen: false,
            }
            .with_credits(credits_ms),
            has_position,
            credits_ms,
            mark,
            dismissed,
            next: raw.next.map(Into::into),
            state: raw.state.map(Into::into),
        })
    }

    /// The position, if the row has one.
    pub fn position_ms(&self) -> Option<u64> {
        self.has_position.then_some(self.sample.position_ms)
    }

    /// Whether the store says that the viewer has finished the title, and has not played it since.
    pub fn is_completed(&self) -> bool {
        self.mark == Some(Viewing::Latest)
    }

    /// Builds the writes by the rules for reports. The other store's watched mark counts as a
    /// certain end, whatever the position.
    fn to_writes(&self, title: &TitleId, stamp: Stamp, completed_percent: u8) -> Vec<Write> {
        let sample = &self.sample;
        let session = SessionId::from_bytes(stamp.writer);
        let end = find_end(sample, self.credits_ms, completed_percent);
        let ends_short_title = end.is_some() && sample.has_own_credits(self.credits_ms);
        let counts = sample.position_ms >= COUNTS_FROM_MS || ends_short_title;
        let reached = end.filter(|_| counts);
        let marked = Completion { is_certain: true, length_ms: LENGTH_ANY, report: EndReport::Other };
        let mut writes = Vec::new();
        match (self.mark, reached) {
            (Some(Viewing::Earlier), None) => {
                // The row gives no event time for the earlier viewing. Any time before the position
                // lets the title resume there.
                let time = WallTime::from_ms(stamp.time.as_ms().saturating_sub(1));
                writes.push(write_end(title, Stamp { time, ..stamp }, sample, marked));
            }
            (Some(_), _) => writes.push(write_end(title, stamp, sample, marked)),
            (None, Some(end)) => writes.push(write_end(title, stamp, sample, end)),
            (None, None) => {}
        }
        if let Some(next) = &self.next {
            writes.push(Write { key: title.key(slot::NEXT), stamp, value: next.as_str().as_bytes().into() });
        }
        if let Some(text) = &self.state {
            let state = PlayerState { text: Arc::clone(text), position_ms: sample.position_ms };
            writes.push(Write { key: title.key(slot::state(session)), stamp, value: state.encode() });
        }
        if self.dismissed {
            // Stamp the dismissal after the position, which would otherwise undo it.
            let stamp = Stamp { counter: 1, ..stamp };
            writes.push(Write { key: title.key(slot::DISMISSED), stamp, value: RegisterValue::default() });
        }
        // Without a position, the mark names the series. The other details need a position, which is then 0.
        let is_series_in_mark = !self.has_position && self.mark.is_some() && sample.series.is_some();
        if is_series_in_mark {
            let mark = Watched { watched: true, position_ms: Some(0), series: sample.series.clone() };
            let stamp = Stamp { counter: 1, ..stamp };
            writes.push(Write { key: title.key(slot::WATCHED), stamp, value: mark.encode() });
        }
        let has_details = self.state.is_some()
            || sample.row == Some(false)
            || sample.series.is_some() && !is_series_in_mark;
        if counts {
            writes.push(write_position(title, stamp, sample));
        } else if self.has_position || has_details {
            writes.push(Write { key: title.key(slot::start(session)), stamp, value: sample.encode() });
        }
        writes
    }
}
