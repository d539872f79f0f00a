//! Sends the workload to a design.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep, sleep_until};

use crate::{
    client::Connection,
    designs::{Design, Durability},
    logins::Issuer,
    workload::{CONNECTIONS, Session, batch_request, shuffle},
};

/// Number of connections that send batches. More would only fill the queues.
pub(crate) const GATEWAYS: usize = 8;

/// Requests per second of [`Traffic::Steady`]. Three servers of each design take them with a core to spare.
pub(crate) const STEADY_RATE: u32 = 2_500;

/// Maximum time until the last server returns what was acknowledged.
const LAG_MAX: Duration = Duration::from_mins(2);

/// Pause before a rejected request is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Pause between two heartbeats whose replication is timed.
const PROBE_PAUSE: Duration = Duration::from_millis(37);

/// A kind of requests. All except `Steady` are sent as fast as the servers answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub(crate) enum Traffic {
    /// The SDK's request at an interval of 1 s: a list of one heartbeat.
    Single,
    /// The request of a player that replaces no sample, every 10 s: a list of ten, of which the last one counts.
    Ten,
    /// A gateway's request: one heartbeat each of as many sessions as fit into 64 KiB.
    Batch,
    /// Like `Ten`, at a fixed rate that leaves the cores time.
    Steady,
    /// A request for a resume point.
    Resume,
}

/// What a load has sent.
#[derive(Default)]
pub(crate) struct Sent {
    /// Number of positions that were written or read.
    pub(crate) positions: usize,
    /// The response time of each request.
    pub(crate) times: Vec<Duration>,
    /// How often a server with a full queue rejected a request. That costs CPU time too.
    pub(crate) rejections: usize,
}

/// Opens the sessions, and stores a first position of each.
pub(crate) async fn open_sessions(design: &Design, issuer: &Issuer, count: usize) -> Result<Vec<Session>> {
    let mut sessions: Vec<_> = (0..count).map(Session::new).collect();
    if let Some(login) = design.login {
        for session in &mut sessions {
            session.authorization = issuer.header(login, &session.profile);
        }
    }
    let shares = share_out(design, &mut sessions, CONNECTIONS);
    try_join_all(shares.into_iter().map(async |(address, sessions)| {
        let mut connection = Connection::open(address).await?;
        for session in sessions {
            connection.open_session(session, design.tokens()).await?;
            connection.send_heartbeats(&session.heartbeat_request(1, "playing")).await?;
        }
        anyhow::Ok(())
    }))
    .await?;
    wait_until_readable(design, &sessions).await?;
    Ok(sessions)
}

/// Sends requests for a time.
pub(crate) async fn send(
    design: &Design,
    sessions: &mut [Session],
    traffic: Traffic,
    duration: Duration,
) -> Result<Sent> {
    // Playmark syncs deliberate actions. The other designs ignore the event.
    let event = if design.durability == Durability::PowerCut { "seeked" } else { "playing" };
    let connections = if traffic == Traffic::Batch { GATEWAYS } else { CONNECTIONS };
    let started_at = Instant::now();
    let mut senders = Vec::new();
    for (number, (address, sessions)) in (0..).zip(share_out(design, sessions, connections)) {
        let first_at = started_at + Duration::from_secs(1) * number / STEADY_RATE;
        senders.push(send_share(address, sessions, (traffic, event), first_at, started_at + duration));
    }
    let mut all = Sent::default();
    for sent in try_join_all(senders).await? {
        all.positions += sent.positions;
        all.rejections += sent.rejections;
        all.times.extend(sent.times);
    }
    Ok(all)
}

/// Divides the sessions among connections, and those among the servers that accept writes.
fn share_out<'a>(
    design: &'a Design,
    sessions: &'a mut [Session],
    connections: usize,
) -> Vec<(&'a str, &'a mut [Session])> {
    let writers = design.writers();
    let size = sessions.len().div_ceil(connections);
    let mut shares = Vec::new();
    for (number, share) in sessions.chunks_mut(size).enumerate() {
        shares.push((writers[number * writers.len() / connections].address.as_str(), share));
    }
    shares
}

/// Sends the requests of one connection. Each pass over its sessions has another order.
async fn send_share(
    address: &str,
    sessions: &mut [Session],
    (traffic, event): (Traffic, &str),
    mut due: Instant,
    end: Instant,
) -> Result<Sent> {
    let mut connection = Connection::open(address).await?;
    let mut sent = Sent::default();
    let mut next = sessions.len();
    while Instant::now() < end {
        if next == sessions.len() {
            shuffle(sessions, sessions[0].position_ms);
            next = 0;
        }
        let mut began = Instant::now();
        if traffic == Traffic::Steady {
            sleep_until(due).await;
            // A late request counts from when it was due, so that a stall shows in all that it delays.
            began = if began > due { due } else { Instant::now() };
            due += Duration::from_secs(1) * u32::try_from(CONNECTIONS)? / STEADY_RATE;
        }
        let positions = send_one(&mut connection, &mut sessions[next..], traffic, event, &mut sent).await?;
        sent.times.push(began.elapsed());
        sent.positions += positions;
        next += positions;
    }
    Ok(sent)
}

/// Sends one request for the first of these sessions. Returns how many of them it had.
async fn send_one(
    connection: &mut Connection,
    sessions: &mut [Session],
    traffic: Traffic,
    event: &str,
    sent: &mut Sent,
) -> Result<usize> {
    let (request, count) = match traffic {
        Traffic::Single => (sessions[0].heartbeat_request(1, event), 1),
        Traffic::Ten | Traffic::Steady => (sessions[0].heartbeat_request(10, event), 1),
        Traffic::Batch => batch_request(sessions),
        Traffic::Resume => {
            connection.position_ms(&sessions[0]).await?;
            return Ok(1);
        }
    };
    let deadline = Instant::now() + LAG_MAX;
    while !connection.offer_heartbeats(&request).await? {
        ensure!(Instant::now() < deadline, "the server rejects heartbeats for {LAG_MAX:?}");
        sent.rejections += 1;
        sleep(RETRY_PAUSE).await;
    }
    Ok(count)
}

/// Waits until the server that is updated last returns the positions of a sample of the sessions, among
/// them those that reported last. So a design cannot leave work for after the measurement.
pub(crate) async fn wait_until_readable(design: &Design, sessions: &[Session]) -> Result<()> {
    if design.durability == Durability::NotStored {
        return Ok(());
    }
    let deadline = Instant::now() + LAG_MAX;
    let mut connection = Connection::open(&design.last_reader().address).await?;
    for share in sessions.chunks(sessions.len().div_ceil(CONNECTIONS)) {
        let latest = share.iter().max_by_key(|session| session.reported_at()).expect("it is not empty");
        while connection.position_ms(latest).await? < latest.position_ms {
            ensure!(Instant::now() < deadline, "an acknowledged position is missing after {LAG_MAX:?}");
            sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(())
}

/// Measures repeatedly how long after its acknowledgement the last server returns a position.
pub(crate) async fn probe_lag(design: &Design, duration: Duration) -> Result<Vec<Duration>> {
    let end = Instant::now() + duration;
    let mut lags = Vec::new();
    if design.durability == Durability::NotStored {
        return Ok(lags);
    }
    let mut writer = Connection::open(&design.writers()[0].address).await?;
    let mut reader = Connection::open(&design.last_reader().address).await?;
    let mut session = Session::new(usize::MAX);
    writer.open_session(&mut session, design.tokens()).await?;
    while Instant::now() < end {
        writer.send_heartbeats(&session.heartbeat_request(1, "playing")).await?;
        let acknowledged_at = Instant::now();
        while reader.position_ms(&session).await? < session.position_ms {
            ensure!(acknowledged_at.elapsed() < LAG_MAX, "a position is missing after {LAG_MAX:?}");
            sleep(Duration::from_millis(2)).await;
        }
        lags.push(acknowledged_at.elapsed());
        sleep(PROBE_PAUSE).await;
    }
    Ok(lags)
}
