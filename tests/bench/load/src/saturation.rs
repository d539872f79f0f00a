//! Sends requests as fast as a server answers.

use std::time::Duration;

use rand::seq::SliceRandom;
use tokio::time::{Instant, sleep};

use crate::{
    audience::Share,
    connection::Connection,
    failure::Failure,
    gateway::Batch,
    tally::{Kind, Meter},
    viewer::{Player, Viewer},
};

/// Pause before a request is repeated that a busy server has rejected.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Maximum time for which a server may reject one request.
const BUSY_MAX: Duration = Duration::from_mins(2);

/// A kind of requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traffic {
    /// The report of one viewer.
    Reports,
    /// A gateway's request: the reports of as many viewers as fit. Its latency counts as one report.
    Batches,
    /// A request for a resume point.
    ResumePoints,
}

impl Traffic {
    /// Where a [`Tally`](crate::Tally) has the latencies of these requests.
    pub fn kind(self) -> Kind {
        match self {
            Self::Reports | Self::Batches => Kind::Report,
            Self::ResumePoints => Kind::ResumePoint,
        }
    }
}

/// Sends the requests of one connection. Each pass over its viewers has another order.
pub(crate) async fn send(
    Share { mut connection, viewers }: Share<'_>,
    traffic: Traffic,
    player: Player,
    end: Instant,
    meter: &Meter,
) -> Result<(), Failure> {
    let mut random = viewers[0].random.clone();
    let mut next = viewers.len();
    while Instant::now() < end {
        if next == viewers.len() {
            viewers.shuffle(&mut random);
            next = 0;
        }
        let began_at = Instant::now();
        let request = async || send_one(&mut connection, &mut viewers[next..], traffic, player).await;
        let served = repeat_while_busy(meter, request).await?;
        meter.record(traffic.kind(), [began_at.elapsed()]);
        meter.count_request(served);
        next += served;
    }
    Ok(())
}

/// Sends one request for the first of these viewers. Returns how many of them it had.
async fn send_one(
    connection: &mut Connection,
    viewers: &mut [Viewer],
    traffic: Traffic,
    player: Player,
) -> Result<usize, Failure> {
    match traffic {
        Traffic::Reports => viewers[0].report(connection, player).await.map(|()| 1),
        Traffic::Batches => send_batch(connection, viewers, player).await,
        Traffic::ResumePoints => viewers[0].position().read(connection).await.map(|_| 1),
    }
}

async fn send_batch(
    connection: &mut Connection,
    viewers: &mut [Viewer],
    player: Player,
) -> Result<usize, Failure> {
    let mut batch = Batch::default();
    let mut count = 0;
    for viewer in &mut *viewers {
        viewer.session.sample(player.samples, player.event);
        if !batch.try_add(&viewer.lines()) {
            break;
        }
        count += 1;
    }
    let mut receipt = batch.send(connection).await?;
    for viewer in viewers[..count].iter_mut().rev() {
        viewer.handle(receipt.split_off(viewer.session.pending()))?;
    }
    Ok(count)
}

/// Repeats a request while the server answers 429 or 503, and counts each of these failures.
pub(crate) async fn repeat_while_busy<T>(
    meter: &Meter,
    mut request: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let deadline = Instant::now() + BUSY_MAX;
    loop {
        match request().await {
            Err(failure) if failure.is_busy() && Instant::now() < deadline => meter.count_failure(&failure),
            result => return result,
        }
        sleep(RETRY_PAUSE).await;
    }
}
