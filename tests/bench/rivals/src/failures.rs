//! Takes one server of a design away while viewers play, and measures what they notice.

use std::time::Duration;

use anyhow::{Result, bail};
use futures_util::future::join_all;
use load::{Connection, Endpoint, Player, uuid_profile};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::{
    designs::{Design, FAILOVER_TIMEOUT, Kind, Programs},
    servers::Server,
    traffic::{endpoint, player},
};

/// Number of viewers who play on, and of those who stop when the server fails.
pub(crate) const VIEWERS: usize = 8;

/// Interval between the heartbeats of a viewer. Real players send fewer, which would hide short effects.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);

/// Time for which the server is away.
pub(crate) const OUTAGE: Duration = Duration::from_secs(10);

/// Time for which viewers play before the outage, and after it.
const BEFORE: Duration = Duration::from_secs(2);
const AFTER: Duration = Duration::from_secs(5);

/// Maximum time until a design has recovered.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// How a server fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// It stops answering and keeps its connections, like a machine that hangs. Then it continues.
    Freeze,
    /// It ends with `kill -9`, and is started again with its data.
    Kill,
}

/// Which server fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Victim {
    /// The one that acknowledges the heartbeats of these viewers.
    First,
    /// The database behind a queue.
    Last,
}

/// What viewers have noticed.
pub(crate) struct Outcome {
    /// The longest time in which a viewer got no acknowledgement.
    pub(crate) gap: Duration,
    /// How far behind their last acknowledged position the viewers who stopped would resume at the end of
    /// the outage, at most. `None` if no server answers.
    pub(crate) behind_ms: Option<u64>,
    /// The same after the recovery.
    pub(crate) lost_ms: u64,
}

/// Starts a design, and lets one of its servers fail.
pub(crate) async fn inject(kind: Kind, victim: Victim, fault: Fault, programs: &Programs) -> Result<Outcome> {
    let mut design = Design::start(kind, programs).await?;
    let endpoints: Vec<_> = design.writers().iter().map(endpoint).collect();
    check_late_heartbeat(&design).await?;
    let mut playing = Viewer::open_all(&design, 0).await?;
    let mut stopping = Viewer::open_all(&design, VIEWERS).await?;
    let fails_at = Instant::now() + BEFORE;
    let plays_until = fails_at + OUTAGE + AFTER;
    let play = join_all(playing.iter_mut().map(|viewer| viewer.play(&endpoints, plays_until)));
    let fail = async {
        join_all(stopping.iter_mut().map(|viewer| viewer.play(&endpoints, fails_at))).await;
        let server = select_victim(&mut design, victim);
        match fault {
            Fault::Freeze => server.process().freeze(),
            Fault::Kill => server.kill(),
        }
        // The read may wait for the failed server before it tries another one.
        sleep_until(fails_at + OUTAGE - 2 * FAILOVER_TIMEOUT).await;
        let behind_ms = behind_ms(&stopping, &endpoints).await;
        sleep_until(fails_at + OUTAGE).await;
        match fault {
            Fault::Freeze => server.process().thaw(),
            Fault::Kill => server.restart()?,
        }
        anyhow::Ok(behind_ms)
    };
    let (gaps, behind_ms) = tokio::join!(play, fail);
    let gap = gaps.into_iter().max().unwrap_or_default();
    Ok(Outcome { gap, behind_ms: behind_ms?, lost_ms: lost_ms(&stopping, &endpoints).await? })
}

fn select_victim(design: &mut Design, victim: Victim) -> &mut Server {
    let store = match victim {
        Victim::First => design.stores.first_mut(),
        Victim::Last => design.stores.last_mut(),
    };
    store.unwrap_or(&mut design.frontends[0])
}

/// Fails if a late heartbeat replaces a newer one. A rival with that fault would be too easy to beat.
async fn check_late_heartbeat(design: &Design) -> Result<()> {
    let mut connection = Connection::new(endpoint(&design.writers()[0]));
    let player = player(design);
    let mut viewer = load::Viewer::new(&uuid_profile(usize::MAX), 0);
    viewer.open(&mut connection, player).await?;
    let late = viewer.delayed_report(player);
    sleep(HEARTBEAT_INTERVAL).await;
    viewer.report(&mut connection, player).await?;
    connection.send(&late).await?;
    // A worker stores both later.
    sleep(BEFORE).await;
    let position = viewer.position();
    if position.read(&mut connection).await? != position.acknowledged_ms() {
        bail!("a late heartbeat has replaced a newer one");
    }
    Ok(())
}

/// A viewer whose player uses the next HTTP server if one fails.
struct Viewer {
    inner: load::Viewer,
    player: Player,
}

impl Viewer {
    async fn open_all(design: &Design, first: usize) -> Result<Vec<Self>> {
        let mut connection = Connection::new(endpoint(&design.writers()[0]));
        let player = player(design);
        let mut viewers = Vec::new();
        for number in first..first + VIEWERS {
            let mut inner = load::Viewer::new(&uuid_profile(number), 0);
            inner.open(&mut connection, player).await?;
            viewers.push(Self { inner, player });
        }
        Ok(viewers)
    }

    /// Sends heartbeats, the last one at `end`. Returns the longest time without an acknowledgement.
    async fn play(&mut self, endpoints: &[Endpoint], end: Instant) -> Duration {
        let mut endpoints = endpoints.iter().cycle().peekable();
        let mut acknowledged_at = Instant::now();
        let mut gap = Duration::ZERO;
        while Instant::now() < end {
            sleep_until(end.min(Instant::now() + HEARTBEAT_INTERVAL)).await;
            let endpoint = *endpoints.peek().expect("the cycle has no end");
            let mut connection = Connection::new(endpoint.clone());
            if let Ok(Ok(())) =
                timeout(FAILOVER_TIMEOUT, self.inner.report(&mut connection, self.player)).await
            {
                gap = gap.max(acknowledged_at.elapsed());
                acknowledged_at = Instant::now();
            } else {
                endpoints.next();
            }
        }
        gap.max(acknowledged_at.elapsed())
    }

    /// Distance between the last acknowledged position and the resume point, if a server answers.
    async fn behind_ms(&self, endpoints: &[Endpoint]) -> Option<u64> {
        let position = self.inner.position();
        for endpoint in endpoints {
            let mut connection = Connection::new(endpoint.clone());
            if let Ok(Ok(found_ms)) = timeout(FAILOVER_TIMEOUT, position.read(&mut connection)).await {
                return Some(position.acknowledged_ms().unwrap_or(0).saturating_sub(found_ms.unwrap_or(0)));
            }
        }
        None
    }
}

/// The greatest distance of any viewer.
async fn behind_ms(viewers: &[Viewer], endpoints: &[Endpoint]) -> Option<u64> {
    let distances = join_all(viewers.iter().map(|viewer| viewer.behind_ms(endpoints))).await;
    distances.into_iter().collect::<Option<Vec<_>>>()?.into_iter().max()
}

/// The same after the recovery, which ends early if no viewer is behind.
async fn lost_ms(viewers: &[Viewer], endpoints: &[Endpoint]) -> Result<u64> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        match behind_ms(viewers, endpoints).await {
            Some(lost_ms) if lost_ms == 0 || Instant::now() > deadline => return Ok(lost_ms),
            None if Instant::now() > deadline => bail!("no server answers after the outage"),
            Some(_) | None => sleep(HEARTBEAT_INTERVAL).await,
        }
    }
}
