//! Sends the workload behind all figures of speed to a design.
//!
//! A few sessions would flatter any store, because all its caches hit, and peers merge only the last of
//! many writes. So there are 100,000 sessions, each with its own profile and token, and they report in
//! random order.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use load::{
    Audience, Balancer, Choice, Connection, Endpoint, Event, Habits, Kind, Latencies, Meter, Player, Tally,
    Viewer, uuid_profile,
};
use tokio::time::{Instant, sleep};

use crate::{
    designs::{Design, Durability},
    logins::Issuer,
    servers::Server,
};

/// Number of sessions that play at the same time.
pub(crate) const SESSIONS: usize = 100_000;

/// The origin of the page with the player.
pub(crate) const PAGE_ORIGIN: &str = "https://tv.example";

/// Requests per second of [`Traffic::Steady`]. Three servers of each design take them with a core to spare.
pub(crate) const STEADY_RATE: u32 = 2_500;

/// Number of connections of players, as a load balancer would keep them. Each has one request in flight.
const CONNECTIONS: usize = 256;

/// Number of connections that send batches. More would only fill the queues.
const GATEWAYS: usize = 8;

/// Maximum time until the last server returns what was acknowledged.
const LAG_MAX: Duration = Duration::from_mins(2);

/// Pause between two heartbeats whose replication is timed.
const PROBE_PAUSE: Duration = Duration::from_millis(37);

/// A kind of requests. All except `Steady` are sent as fast as the servers answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub(crate) enum Traffic {
    /// The SDK's request at an interval of 1 s: a list of one heartbeat.
    Single,
    /// The SDK's request at an interval of 10 s: a list of ten, of which the last one counts.
    Ten,
    /// A gateway's request: one heartbeat each of as many sessions as fit into 64 KiB.
    Batch,
    /// Like `Ten`, at a fixed rate that leaves the cores time.
    Steady,
    /// A request for a resume point.
    Resume,
}

impl Traffic {
    /// The response times of this traffic.
    pub(crate) fn latencies(self, tally: &Tally) -> Latencies {
        tally.latencies(if self == Self::Resume { Kind::ResumePoint } else { Kind::Report })
    }
}

/// An HTTP server, as a page uses it.
pub(crate) fn endpoint(server: &Server) -> Endpoint {
    Endpoint::http(&server.address).with_browser_headers().with_header("Origin", PAGE_ORIGIN)
}

/// A player that sends single heartbeats to a design.
pub(crate) fn player(design: &Design) -> Player {
    Player { tokens: design.tokens(), ..Player::SDK }
}

/// Opens the sessions, and stores a first position of each.
pub(crate) async fn open_sessions(design: &Design, issuer: &Issuer, count: usize) -> Result<Audience> {
    let writers = design.writers();
    let balancer = Balancer::new(writers.iter().map(endpoint), Choice::InTurn, CONNECTIONS / writers.len());
    let mut audience = Audience::of_films(0..count, player(design), balancer);
    if let Some(login) = design.login {
        for viewer in &mut audience.viewers {
            viewer.credential = Some(issuer.credential(login, viewer.profile()));
        }
    }
    audience.open(&Meter::default()).await?;
    wait_until_readable(design, &audience).await?;
    Ok(audience)
}

/// Sends requests for a time. The only failures in the tally are the rejections of a server with a full queue.
pub(crate) async fn send(
    design: &Design,
    audience: &mut Audience,
    traffic: Traffic,
    duration: Duration,
) -> Result<Tally> {
    // Playmark syncs deliberate actions. The other designs ignore the event.
    audience.player.event =
        if design.durability == Durability::PowerCut { Event::Seeked } else { Event::Playing };
    audience.player.samples = if matches!(traffic, Traffic::Ten | Traffic::Steady) { 10 } else { 1 };
    let meter = Arc::new(Meter::default());
    match traffic {
        Traffic::Single | Traffic::Ten => {
            audience.saturate(load::Traffic::Reports, CONNECTIONS, duration, &meter).await?;
        }
        Traffic::Batch => audience.saturate(load::Traffic::Batches, GATEWAYS, duration, &meter).await?,
        Traffic::Resume => {
            audience.saturate(load::Traffic::ResumePoints, CONNECTIONS, duration, &meter).await?;
        }
        Traffic::Steady => {
            audience.play(Habits::at_rate(STEADY_RATE, audience.size()), duration, &meter).await;
        }
    }
    let tally = meter.take();
    for (failure, _) in tally.failures() {
        ensure!(failure.is_busy(), failure.clone());
    }
    Ok(tally)
}

/// Waits until the server that is updated last returns the positions of a sample of the sessions, among
/// them those that reported last. So a design cannot leave work for after the measurement.
pub(crate) async fn wait_until_readable(design: &Design, audience: &Audience) -> Result<()> {
    if design.durability != Durability::NotStored {
        let positions = audience.latest_positions(CONNECTIONS);
        load::wait_until_readable(&endpoint(design.last_reader()), &positions, LAG_MAX).await?;
    }
    Ok(())
}

/// Measures repeatedly how long after its acknowledgement the last server returns a position.
pub(crate) async fn probe_lag(design: &Design, duration: Duration) -> Result<Latencies> {
    let end = Instant::now() + duration;
    let mut lags = Latencies::default();
    if design.durability == Durability::NotStored {
        return Ok(lags);
    }
    let mut writer = Connection::new(endpoint(&design.writers()[0]));
    let mut reader = Connection::new(endpoint(design.last_reader()));
    let mut viewer = Viewer::new(&uuid_profile(usize::MAX), 0);
    viewer.open(&mut writer, player(design)).await?;
    while Instant::now() < end {
        viewer.report(&mut writer, player(design)).await?;
        let acknowledged_at = Instant::now();
        let position = viewer.position();
        while position.read(&mut reader).await? != position.acknowledged_ms() {
            ensure!(acknowledged_at.elapsed() < LAG_MAX, "a position is missing after {LAG_MAX:?}");
            sleep(Duration::from_millis(2)).await;
        }
        lags.extend([acknowledged_at.elapsed()]);
        sleep(PROBE_PAUSE).await;
    }
    Ok(lags)
}
