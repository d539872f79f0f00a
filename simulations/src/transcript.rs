//! Runs scripts: commands for a few replicas, each followed by its output.
//!
//! ```text
//! > replicas a b            creates and starts standalone replicas
//! > initializes a, joins b  creates a replica that initialises a cluster, or one that joins it
//! > link a b, unlink a b    opens or closes a link
//! > partition a b, heal a b stops or resumes delivery from a to b, undetected by the link
//! > lose a b 1, drop a b    drops the next frame from a to b, or the last one in flight
//! > write a s1@500 text     writes `text` as a position of session s1, with a stamp of 500 ms
//! > flood a 40              writes a position of 500 bytes to each of 40 titles
//! > hide-background         hides statuses and anti-entropy from here on
//! > sync a                  syncs a's store
//! > power-cut a             discards unsynced data, and starts a new incarnation
//! > restart a               starts a new incarnation, and keeps all data
//! > run 10                  runs for 10 ms; a frame takes 1 ms
//! > tick                    advances time by 1 ms, without a turn
//! > show a                  prints a's version vector, readiness and registers
//! ```
//!
//! Lines that start with `#` are comments. Origins have names: `b2` is the second origin of b.

use std::{collections::BTreeMap, fmt::Write, time::Duration};

use playmark_core::{
    crdt::{Origin, RegisterValue, ReplicaId, Stamp, TitleId, WallTime},
    driver::DurabilityLevel,
    playback::{SessionId, slot},
    replica::{INDEX_MEMORY_BYTES, Linger, Message, SOLO_TIMEOUT, StartMode, wire},
};

use crate::{
    invariants::CheckMode,
    ledger::Ledger,
    model,
    node::{Frame, Input, Node, TurnFaults},
    params::region_of,
    report,
    request::{Request, WriteRequest},
    time::{RUN_START, SimTime, WallClock},
};

/// Longer than any script, so that only the command `sync` syncs.
const SYNC_INTERVAL: Duration = Duration::from_hours(1);

/// Latency of a frame.
const LATENCY_MS: u64 = 1;

/// Maximum number of items printed per part.
const ITEMS_MAX: usize = 9;

/// Size of a write of `flood`. About 30 of them fill a part.
const FLOOD_BYTES: usize = 500;

/// Runs a script, and returns it with the output of each command.
///
/// # Errors
/// If a command is malformed or an invariant is violated.
pub fn run_script(script: &str) -> Result<String, String> {
    let mut runner = ScriptRunner::default();
    let mut text = String::new();
    for line in
        script.lines().filter(|line| line.starts_with('>') || line.starts_with('#') || line.is_empty())
    {
        writeln!(text, "{line}").expect("writing to a string never fails");
        if let Some(command) = line.strip_prefix('>') {
            let words: Vec<_> = command.split_whitespace().collect();
            runner.execute(&words).map_err(|error| format!("{text}{line}: {error}"))?;
            for shown in std::mem::take(&mut runner.output) {
                writeln!(text, "{}", runner.name_origins(&shown)).expect("writing to a string never fails");
            }
        }
    }
    Ok(text)
}

/// The replicas of a script.
#[derive(Default)]
struct ScriptRunner {
    now: SimTime,
    nodes: Vec<Node>,
    names: Vec<String>,
    start_modes: Vec<StartMode>,
    origin_names: BTreeMap<Origin, String>,
    /// Frames in flight: time of arrival, sender, receiver, connection, bytes.
    frames: Vec<(SimTime, usize, usize, u64, Vec<u8>)>,
    partitioned_links: BTreeMap<(usize, usize), bool>,
    frames_to_drop: BTreeMap<(usize, usize), u32>,
    connections: u64,
    is_background_hidden: bool,
    ledger: Ledger,
    output: Vec<String>,
}

impl ScriptRunner {
    fn execute(&mut self, words: &[&str]) -> Result<(), String> {
        match *words {
            ["replicas", ref names @ ..] => {
                for name in names {
                    self.create_node(name, StartMode::Standalone);
                }
            }
            ["joins", name] => self.create_node(name, StartMode::Join),
            ["initializes", name] => self.create_node(name, StartMode::InitCluster),
            ["link", a, b] => self.link(self.node(a)?, self.node(b)?),
            ["unlink", a, b] => self.unlink(self.node(a)?, self.node(b)?),
            ["partition", a, b] => _ = self.partitioned_links.insert((self.node(a)?, self.node(b)?), true),
            ["heal", a, b] => _ = self.partitioned_links.insert((self.node(a)?, self.node(b)?), false),
            ["lose", a, b, count] => {
                let count = count.parse().map_err(|_| "a count was expected".to_owned())?;
                self.frames_to_drop.insert((self.node(a)?, self.node(b)?), count);
            }
            ["write", a, position, ref value @ ..] => {
                self.write(self.node(a)?, position, &value.join(" "))?;
            }
            ["flood", a, count] => {
                let count = count.parse().map_err(|_| "a count was expected".to_owned())?;
                self.flood(self.node(a)?, count);
            }
            ["drop", a, b] => self.drop_last_frame(self.node(a)?, self.node(b)?)?,
            ["hide-background"] => self.is_background_hidden = true,
            ["sync", a] => self.sync(self.node(a)?)?,
            ["power-cut", a] => {
                let index = self.node(a)?;
                let lost = self.nodes[index].cut_power(0, &self.ledger).map_err(|error| error.to_string())?;
                self.output.push(format!("{a} loses {lost} batches"));
                self.start_incarnation(index);
            }
            ["restart", a] => self.start_incarnation(self.node(a)?),
            ["run", ms] => {
                let ms: u64 = ms.parse().map_err(|_| "milliseconds were expected".to_owned())?;
                self.run(ms)?;
            }
            ["tick"] => self.now = self.now.plus_us(1_000),
            ["show", a] => self.show(self.node(a)?),
            _ => return Err("no such command".into()),
        }
        Ok(())
    }

    fn node(&self, name: &str) -> Result<usize, String> {
        self.names.iter().position(|known| known == name).ok_or_else(|| format!("no replica is named {name}"))
    }

    fn create_node(&mut self, name: &str, start_mode: StartMode) {
        let index = self.nodes.len();
        let start_ms = i64::try_from(RUN_START.as_ms()).expect("the start fits into an i64");
        // Clocks start one second after the epoch, so that times are short to read.
        let clock = WallClock { offset_ms: 1_000 - start_ms, drift_ppm: 0 };
        let id = ReplicaId::from_random(index as u128 + 1);
        // With a single region, only the links decide which replica feeds which.
        let region = region_of(0);
        self.nodes.push(Node::new(index, (id, region), clock, CheckMode::WhiteBox));
        self.names.push(name.into());
        self.start_modes.push(start_mode);
        self.start_incarnation(index);
    }

    fn start_incarnation(&mut self, index: usize) {
        for peer in 0..self.nodes.len() {
            self.unlink(index, peer);
        }
        let name = &self.names[index];
        let count = self.origin_names.values().filter(|origin| origin.starts_with(name.as_str())).count() + 1;
        let origin = Origin::from_random(((index as u128 + 1) << 120) | (count as u128) << 112);
        self.output.push(format!("{name} starts as {name}{count}"));
        self.origin_names.insert(origin, format!("{name}{count}"));
        let start_mode = (self.start_modes[index], SOLO_TIMEOUT);
        let booted = self.nodes[index].boot(
            origin,
            (Linger::NONE, INDEX_MEMORY_BYTES),
            start_mode,
            SYNC_INTERVAL,
            self.now,
        );
        booted.expect("an incarnation starts with the expected readiness");
    }

    fn link(&mut self, a: usize, b: usize) {
        self.connections += 1;
        for (from, to) in [(a, b), (b, a)] {
            let peer = self.nodes[to].id;
            let incarnation = self.nodes[to].incarnation.as_ref().expect("all nodes run");
            let origin = incarnation.replica().origin();
            let region = self.nodes[to].region.clone();
            let input = Input::LinkUp { peer, origin, region, connection: self.connections };
            self.enqueue(from, input);
        }
    }

    fn unlink(&mut self, a: usize, b: usize) {
        for (from, to) in [(a, b), (b, a)] {
            let peer = self.nodes[to].id;
            let Some(incarnation) = &mut self.nodes[from].incarnation else { continue };
            if let Some(&connection) = incarnation.connections.get(&peer) {
                self.enqueue(from, Input::LinkDown { peer, connection });
            }
        }
    }

    fn enqueue(&mut self, index: usize, input: Input) {
        let incarnation = self.nodes[index].incarnation.as_mut().expect("all nodes run");
        incarnation.inbox.push_back(input);
        incarnation.next_turn = Some(self.now);
    }

    fn write(&mut self, index: usize, position: &str, value: &str) -> Result<(), String> {
        let parsed = position.split_once('@').and_then(|(session, ms)| Some((session, ms.parse().ok()?)));
        let (session, ms) = parsed.ok_or("a position is SESSION@MILLISECONDS")?;
        let title = TitleId::parse("ann", "film").expect("both are ids");
        let number = session.trim_start_matches('s').parse().map_err(|_| "a session is s1, s2, …")?;
        self.write_position(index, &title, number, ms, value.as_bytes());
        Ok(())
    }

    fn flood(&mut self, index: usize, count: u64) {
        for number in 0..count {
            let title = TitleId::parse("ann", &format!("film-{number:03}")).expect("both are ids");
            self.write_position(index, &title, 1, number, &[b'x'; FLOOD_BYTES]);
        }
    }

    fn write_position(&mut self, index: usize, title: &TitleId, session: u8, ms: u64, value: &[u8]) {
        let id = SessionId::from_bytes([session; 16]);
        let stamp = Stamp { time: WallTime::from_ms(ms), counter: 1, writer: *id.as_bytes() };
        let key = title.key(slot::session(id));
        let write = WriteRequest {
            number: 0,
            key,
            stamp,
            value: RegisterValue::from(value),
            durability: DurabilityLevel::Process,
        };
        self.enqueue(index, Input::Request(Request::Write(write)));
    }

    fn drop_last_frame(&mut self, a: usize, b: usize) -> Result<(), String> {
        let last = self.frames.iter().rposition(|&(_, from, to, ..)| (from, to) == (a, b));
        self.frames.remove(last.ok_or("no frame is in flight there")?);
        Ok(())
    }

    fn sync(&mut self, index: usize) -> Result<(), String> {
        self.turn(index, SYNC_INTERVAL)
    }

    fn run(&mut self, ms: u64) -> Result<(), String> {
        let end = self.now.plus_us(ms * 1_000);
        while self.now <= end {
            self.deliver_frames();
            for index in 0..self.nodes.len() {
                let due =
                    self.nodes[index].incarnation.as_ref().and_then(|incarnation| incarnation.next_turn);
                if due.is_none_or(|due| due <= self.now) {
                    self.turn(index, Duration::ZERO)?;
                }
            }
            self.now = self.now.plus_us(1_000);
        }
        self.now = end;
        Ok(())
    }

    fn deliver_frames(&mut self) {
        let now = self.now;
        let frames = std::mem::take(&mut self.frames);
        for (at, from, to, connection, bytes) in frames {
            if at > now {
                self.frames.push((at, from, to, connection, bytes));
            } else {
                let from = self.nodes[from].id;
                self.enqueue(to, Input::Frame { from, connection, bytes, is_corrupt: false });
            }
        }
    }

    fn turn(&mut self, index: usize, syncs_early: Duration) -> Result<(), String> {
        let turn_faults = TurnFaults { transmits_max: usize::MAX, syncs_early, ..TurnFaults::default() };
        let node = &mut self.nodes[index];
        let outcome =
            node.turn(self.now, turn_faults, &mut self.ledger).map_err(|error| error.to_string())?;
        if let Some(incarnation) = &mut node.incarnation {
            incarnation.next_turn = outcome.next_turn;
        }
        for Frame { to, connection, bytes, .. } in outcome.frames {
            let to = self.nodes.iter().position(|node| node.id == to).expect("every peer is in the script");
            self.send(index, to, connection, bytes);
        }
        Ok(())
    }

    fn send(&mut self, from: usize, to: usize, connection: u64, bytes: Vec<u8>) {
        let remaining = self.frames_to_drop.entry((from, to)).or_default();
        let lost = *remaining > 0 || self.partitioned_links.get(&(from, to)).copied().unwrap_or_default();
        *remaining = remaining.saturating_sub(1);
        let message = wire::decode(&bytes).expect("replicas send what can be decoded");
        let arrow = if lost { "✗" } else { "→" };
        let one = &self.names[from];
        let other = &self.names[to];
        let shown =
            !self.is_background_hidden || !matches!(message, Message::Status(_) | Message::Comparison(_));
        if shown {
            self.output.push(format!(
                "{:>5} {one} {arrow} {other}  {}",
                self.now.as_ms(),
                report::describe_message(&message, ITEMS_MAX)
            ));
        }
        if !lost {
            self.frames.push((self.now.plus_us(LATENCY_MS * 1_000), from, to, connection, bytes));
        }
    }

    fn show(&mut self, index: usize) {
        let image = self.nodes[index].disk.image();
        self.output.push(format!("  covers {}", report::describe_vector(&image.vector())));
        if let Some(incarnation) = self.nodes[index]
            .incarnation
            .as_ref()
            .filter(|incarnation| !incarnation.replica().readiness().is_caught_up())
        {
            self.output.push(format!("  rejects requests: {}", incarnation.replica().readiness().as_str()));
        }
        let count = image.store().registers().count();
        if count > ITEMS_MAX {
            self.output.push(format!("  {count} registers"));
            return;
        }
        for (key, register) in image.store().registers() {
            let value = String::from_utf8_lossy(&register.value).into_owned();
            let time = register.stamp.time.as_ms();
            let dot = register.dot;
            self.output.push(format!("  {} = {value} @{time} as {dot:?}", model::describe_key(key)));
        }
    }

    /// Replaces origins by their names.
    fn name_origins(&self, text: &str) -> String {
        self.origin_names
            .iter()
            .fold(text.into(), |text, (origin, name)| text.replace(&format!("{origin:?}"), name))
    }
}
