//! Turns an exported register back into a slot, a stamp and a value.
//!
//! Every read is a function of a title's registers, so a copy of them gives the same answers as the
//! original under any rule. Exporting positions could not guarantee that, because the import would
//! apply the rules a second time.

use serde::Deserialize;
use utoipa::ToSchema;

use crate::{
    crdt::{RegisterValue, Slot, Stamp, WallTime},
    playback::{
        Completion, Dismissal, EndReport, Imported, InvalidRequest, PlayerState, Sample, SessionId, Settings,
        SlotKind, Watched,
        fields::{
            Content, Count, Device, Event, Length, Milliseconds, Percent, Playhead, Rate, Series, Session,
            State,
        },
    },
};

/// A register from a profile export. The row's `time_ms` supplies its stamp's time.
#[derive(Deserialize, ToSchema, Debug)]
pub(super) struct RawRegister {
    slot: String,
    session: Option<Session>,
    #[schema(inline)]
    stamp: RawStamp,
    writer: Option<Session>,
    position_ms: Option<Playhead>,
    duration_ms: Option<Length>,
    event: Option<Event>,
    rate: Option<Rate>,
    device: Option<Device>,
    series: Option<Series>,
    row: Option<bool>,
    has_marker: Option<bool>,
    glance_ms: Option<Milliseconds>,
    deliberate: Option<bool>,
    watched: Option<bool>,
    dismissed: Option<bool>,
    certain: Option<bool>,
    length_ms: Option<Playhead>,
    state: Option<State>,
    state_position_ms: Option<Playhead>,
    next: Option<Content>,
    recording: Option<bool>,
    completed_percent: Option<Percent>,
}

#[derive(Deserialize, ToSchema, Debug)]
struct RawStamp {
    counter: Count,
}

impl RawRegister {
    pub(super) fn into_imported(self, time: WallTime) -> Result<Imported, InvalidRequest> {
        let mut kinds = (0..=u8::MAX).filter_map(SlotKind::from_repr);
        let Some(kind) = kinds.find(|kind| kind.as_str() == self.slot) else {
            return Err(InvalidRequest::new("exported_register", "uses a slot unknown to this version"));
        };
        let session = self.session.clone().map(SessionId::from);
        let writer = self.writer.clone().map(SessionId::from).or(session);
        let id = if kind.has_session() { *require(session, "session")?.as_bytes() } else { [0; 16] };
        Ok(Imported::Register {
            slot: Slot { kind: kind.number(), id },
            stamp: Stamp {
                time,
                counter: self.stamp.counter.0,
                writer: *require(writer, "writer")?.as_bytes(),
            },
            value: self.encode(kind)?,
        })
    }

    fn encode(self, kind: SlotKind) -> Result<RegisterValue, InvalidRequest> {
        let value = match kind {
            SlotKind::Start | SlotKind::Session | SlotKind::Clip => Sample {
                position_ms: require(self.position_ms, "position_ms")?.0,
                duration_ms: self.duration_ms.and_then(Into::into),
                event: require(self.event, "event")?.0,
                rate_thousandths: require(self.rate, "rate")?.0,
                device: self.device.map(Into::into),
                series: self.series.map(Into::into),
                row: self.row,
                has_marker: self.has_marker.unwrap_or_default(),
                glance_ms: self.glance_ms.map(Into::into),
                is_chosen: self.deliberate.unwrap_or_default(),
            }
            .encode(),
            SlotKind::Completed => Completion {
                is_certain: require(self.certain, "certain")?,
                length_ms: require(self.length_ms, "length_ms")?.0,
                report: self.event.map_or(EndReport::Other, |event| {
                    EndReport::new(event.0, self.position_ms.unwrap_or_default().0)
                }),
            }
            .encode(),
            SlotKind::Watched => Watched {
                watched: require(self.watched, "watched")?,
                position_ms: self.position_ms.map(Into::into),
                series: self.series.map(Into::into),
            }
            .encode(),
            SlotKind::State => PlayerState {
                position_ms: require(self.state_position_ms, "state_position_ms")?.0,
                text: require(self.state, "state")?.0,
            }
            .encode(),
            SlotKind::Next => require(self.next, "next")?.0.as_str().as_bytes().into(),
            SlotKind::Settings => Settings {
                paused: !require(self.recording, "recording")?,
                completed_percent: self.completed_percent.map(Into::into),
            }
            .encode(),
            SlotKind::Dismissed if self.dismissed == Some(false) => Dismissal::Undone.encode(),
            SlotKind::Dismissed => {
                Dismissal::Dismissed { position_ms: self.position_ms.map(Into::into) }.encode()
            }
            // No node can be sure that the tombstone would erase nothing: a partitioned region may
            // hold older reports.
            SlotKind::Tombstone => {
                let fix = "is a tombstone, and imports cannot erase: leave it out";
                return Err(InvalidRequest::new("exported_register", fix));
            }
        };
        Ok(value)
    }
}

fn require<T>(field: Option<T>, name: &str) -> Result<T, InvalidRequest> {
    field.ok_or_else(|| InvalidRequest::new("exported_register", format!("is missing `{name}`")))
}
