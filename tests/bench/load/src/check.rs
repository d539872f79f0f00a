//! Reads acknowledged positions back.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::join_all;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::{
    connection::{Connection, Request},
    endpoint::Endpoint,
    failure::Failure,
    saturation::repeat_while_busy,
    tally::Meter,
};

/// Number of connections that read.
const READERS: usize = 32;

/// Pause before a position is read again. It doubles up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(80);

/// What a node should return for a title of a viewer.
#[derive(Clone, Debug)]
pub struct Position {
    pub(crate) profile: Arc<str>,
    pub(crate) content: String,
    pub(crate) credential: Option<Arc<str>>,
    pub(crate) expected: Expected,
}

/// The positions that a read may return.
#[derive(Clone, Default, Debug)]
#[expect(clippy::struct_field_names, reason = "each has its unit")]
pub(crate) struct Expected {
    /// The last position that a node has acknowledged, and that the rules let it store.
    acknowledged_ms: Option<u64>,
    /// Maximum distance from that position.
    tolerance_ms: u64,
    /// Positions that were sent since. A node may have stored one although its response was lost.
    pub(crate) unconfirmed_ms: Vec<u64>,
}

impl Expected {
    pub(crate) fn acknowledge(&mut self, position_ms: u64, tolerance_ms: u64) {
        self.acknowledged_ms = Some(position_ms);
        self.tolerance_ms = tolerance_ms;
        self.unconfirmed_ms.clear();
    }

    /// A later position in the title is no proof, because the viewer may have jumped back from there.
    fn allows(&self, found_ms: Option<u64>) -> bool {
        let Some(acknowledged_ms) = self.acknowledged_ms else { return true };
        let Some(found_ms) = found_ms else { return false };
        found_ms.abs_diff(acknowledged_ms) <= self.tolerance_ms || self.unconfirmed_ms.contains(&found_ms)
    }
}

#[derive(Deserialize)]
struct ResumePoint {
    position_ms: Option<u64>,
}

impl Position {
    /// The last position that a node has acknowledged.
    pub fn acknowledged_ms(&self) -> Option<u64> {
        self.expected.acknowledged_ms
    }

    /// The request for the title's resume point.
    pub fn request(&self) -> Request {
        let request = Request::get(format!("/v1/profiles/{}/resume-points/{}", self.profile, self.content));
        request.with_credential(self.credential.as_ref())
    }

    /// Reads the position that a server has for the title.
    pub async fn read(&self, connection: &mut Connection) -> Result<Option<u64>, Failure> {
        let response = connection.send(&self.request()).await?;
        Ok(response.json::<ResumePoint>()?.position_ms)
    }
}

/// An acknowledged position that a server has not returned.
#[derive(Debug, thiserror::Error)]
pub struct Missing {
    position: Position,
    /// The result of the last read.
    found_ms: Result<Option<u64>, Failure>,
}

impl fmt::Display for Missing {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let Position { profile, content, expected, .. } = &self.position;
        let acknowledged_ms = expected.acknowledged_ms.unwrap_or_default();
        write!(formatter, "{content} for {profile} was acknowledged at {acknowledged_ms} ms, but ")?;
        match &self.found_ms {
            Ok(Some(found_ms)) => write!(formatter, "is at {found_ms} ms"),
            Ok(None) => write!(formatter, "has no position"),
            Err(failure) => write!(formatter, "cannot be read: {failure}"),
        }
    }
}

/// Reads the positions at a server, and returns those that it lacks.
///
/// Replication takes time, so it repeats a read until `patience` has passed since the call. The meter counts one
/// request for each position.
pub async fn check(
    endpoint: &Endpoint,
    positions: &[Position],
    patience: Duration,
    meter: &Meter,
) -> Vec<Missing> {
    let deadline = Instant::now() + patience;
    let shares = positions.chunks(positions.len().div_ceil(READERS).max(1));
    let missing = join_all(shares.map(|share| check_share(endpoint, share, deadline, meter))).await;
    missing.into_iter().flatten().collect()
}

/// The same for a caller that cannot continue if a position is missing.
pub async fn wait_until_readable(
    endpoint: &Endpoint,
    positions: &[Position],
    patience: Duration,
) -> Result<(), Box<Missing>> {
    let missing = check(endpoint, positions, patience, &Meter::default()).await;
    missing.into_iter().next().map_or(Ok(()), |first| Err(first.into()))
}

async fn check_share(
    endpoint: &Endpoint,
    positions: &[Position],
    deadline: Instant,
    meter: &Meter,
) -> Vec<Missing> {
    let mut connection = Connection::new(endpoint.clone());
    let mut missing = Vec::new();
    let mut found_ms = Ok(None);
    for position in positions {
        // If the server still fails after the deadline, each further read could take a whole timeout.
        if found_ms.is_ok() {
            found_ms = read_until(position, &mut connection, deadline, meter).await;
        }
        if !is_expected(position, &found_ms) {
            missing.push(Missing { position: position.clone(), found_ms: found_ms.clone() });
        }
        meter.count_request();
    }
    missing
}

/// Reads a position until it is the expected one, and at least once.
async fn read_until(
    position: &Position,
    connection: &mut Connection,
    deadline: Instant,
    meter: &Meter,
) -> Result<Option<u64>, Failure> {
    let mut pause = RETRY_PAUSE_MIN;
    loop {
        let found_ms = repeat_while_busy(meter, async || position.read(connection).await).await;
        if is_expected(position, &found_ms) || Instant::now() >= deadline {
            return found_ms;
        }
        sleep(pause).await;
        pause = RETRY_PAUSE_MAX.min(pause * 2);
    }
}

fn is_expected(position: &Position, found_ms: &Result<Option<u64>, Failure>) -> bool {
    found_ms.as_ref().is_ok_and(|&found_ms| position.expected.allows(found_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_only_the_acknowledged_position_or_one_that_was_sent_later() {
        let mut expected = Expected::default();
        expected.unconfirmed_ms.push(900_000);
        expected.acknowledge(300_000, 0);
        expected.unconfirmed_ms.push(301_000);
        assert!(expected.allows(Some(300_000)));
        assert!(expected.allows(Some(301_000)));
        assert!(!expected.allows(Some(299_000)), "the last report is lost");
        assert!(!expected.allows(Some(900_000)), "the seek is lost");
        assert!(!expected.allows(None));
    }
}
