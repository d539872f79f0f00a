//! Throughput of single heartbeats, with the same players for each design.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};

use crate::{
    designs::{Design, Durability},
    http_client::{Connection, ResponseTimes},
    pace::Pace,
    player::{Player, connect, resume_position},
};

/// Number of players, with one heartbeat in flight each.
pub(crate) const PLAYERS: usize = 32;

/// Response timeout. It is long, so that slow responses count too.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum lag of a worker or peer.
const LAG_MAX: Duration = Duration::from_mins(1);

/// Results of a design, one figure per round.
#[derive(Default)]
pub(crate) struct Rate {
    pub(crate) per_second: Vec<f64>,
    /// CPU time of all its processes for each heartbeat.
    pub(crate) cpu_time: Vec<Duration>,
    pub(crate) p99: Vec<Duration>,
    /// Time from the last acknowledgement until the position can be read everywhere.
    pub(crate) lag: Vec<Duration>,
}

/// Measures the designs in turn, for several rounds.
pub(crate) fn measure(designs: &[Design], pace: Pace) -> Result<Vec<Rate>> {
    let mut groups = designs.iter().map(Players::connect).collect::<Result<Vec<_>>>()?;
    let mut rates: Vec<Rate> = designs.iter().map(|_| Rate::default()).collect();
    for turn in 1..=pace.rounds {
        eprintln!(
            "measuring single heartbeats with {} designs: round {turn} of {}",
            designs.len(),
            pace.rounds
        );
        for ((design, group), rate) in designs.iter().zip(&mut groups).zip(&mut rates) {
            let (started_at, cpu_time) = (Instant::now(), design.cpu_time());
            let times = ResponseTimes::new(group.send_heartbeats(started_at + pace.round));
            #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
            let count = times.count() as f64;
            rate.per_second.push(count / started_at.elapsed().as_secs_f64());
            rate.cpu_time.push(design.cpu_time().saturating_sub(cpu_time).div_f64(count.max(1.0)));
            rate.p99.push(times.quantile(990));
            rate.lag.push(group.wait_until_readable(design)?);
        }
    }
    Ok(rates)
}

/// The players of a design, with persistent connections.
struct Players {
    players: Vec<(Player, Connection)>,
    event: &'static str,
}

impl Players {
    fn connect(design: &Design) -> Result<Self> {
        let address = &design.frontends[0].address;
        let mut players = Vec::new();
        for number in 0..PLAYERS {
            players.push((Player::open(address, number)?, connect(address, TIMEOUT)?));
        }
        // Playmark syncs deliberate actions. The other designs ignore the event.
        let event = if design.durability == Durability::PowerCut { "seeked" } else { "playing" };
        Ok(Self { players, event })
    }

    /// Sends heartbeats until this time. Returns the response times.
    fn send_heartbeats(&mut self, deadline: Instant) -> Vec<Duration> {
        let event = self.event;
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for (player, connection) in &mut self.players {
                threads.push(scope.spawn(move || {
                    let mut times = Vec::new();
                    while Instant::now() < deadline {
                        times.push(connection.expect_no_content(&player.next_heartbeat(event)));
                    }
                    times
                }));
            }
            let mut times = Vec::new();
            for thread in threads {
                times.extend(thread.join().expect("every heartbeat is acknowledged"));
            }
            times
        })
    }

    /// Waits until the last server, which is updated last, returns every player's last position.
    fn wait_until_readable(&self, design: &Design) -> Result<Duration> {
        let (started_at, frontend) =
            (Instant::now(), design.frontends.last().expect("a design has an HTTP server"));
        if design.durability == Durability::NotStored {
            return Ok(Duration::ZERO);
        }
        let mut connection = connect(&frontend.address, TIMEOUT)?;
        for (player, _) in &self.players {
            while resume_position(&mut connection, player.profile())? < Some(player.sent_position_ms()) {
                if started_at.elapsed() > LAG_MAX {
                    bail!("{}: what was acknowledged cannot be read after {LAG_MAX:?}", design.name);
                }
                thread::sleep(Duration::from_millis(1));
            }
        }
        Ok(started_at.elapsed())
    }
}
