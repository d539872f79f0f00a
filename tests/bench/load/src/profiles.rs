//! The names of the profiles that a run writes, and their erasure.

use std::{fmt, str::FromStr, sync::Arc};

use futures_util::future::try_join_all;
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    balancer::Balancer, connection::Request, failure::Failure, saturation::repeat_while_busy, tally::Meter,
};

/// Number of random hexadecimal digits in a prefix.
const DIGITS: usize = 12;

/// Number of connections that erase. Nodes sync each erasure, and concurrent ones share a sync.
const ERASERS: usize = 64;

/// Begins the ids of all profiles of a run: `load-RANDOM-VIEWERS`.
///
/// It has the number of viewers, so it is all that an erasure needs. No other text parses as a prefix, so a typing
/// error cannot erase real profiles.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Prefix {
    random: u64,
    viewers: u32,
}

impl Prefix {
    /// A prefix that no other run has.
    pub fn random(viewers: u32) -> Self {
        Self { random: rand::random_range(0..1 << (4 * DIGITS)), viewers }
    }

    /// The ids of all its profiles.
    pub fn profiles(self) -> impl ExactSizeIterator<Item = String> {
        (0..self.viewers).map(move |number| self.profile(number))
    }

    /// The padding makes an id about as long as a UUID.
    fn profile(self, number: u32) -> String {
        format!("{self}-{number:012}")
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "load-{:0DIGITS$x}-{}", self.random, self.viewers)
    }
}

impl FromStr for Prefix {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (random, viewers) = text.strip_prefix("load-")?.split_once('-')?;
            Some(Self { random: u64::from_str_radix(random, 16).ok()?, viewers: viewers.parse().ok()? })
        };
        let prefix = parse().filter(|prefix| prefix.to_string() == text);
        prefix.ok_or("expected the prefix printed by a run, such as load-5f0c9a41be27-1000")
    }
}

/// Erases all profiles of a run, also those that an interrupted run had not written yet.
///
/// The meter counts one request for each profile.
pub async fn erase(
    prefix: Prefix,
    balancer: &Balancer,
    credential: Option<&Arc<str>>,
    meter: &Meter,
) -> Result<(), Failure> {
    let mut erasers = Vec::new();
    for (first, mut connection) in (0..).zip(balancer.connections(ERASERS)) {
        erasers.push(async move {
            for number in (first..prefix.viewers).step_by(ERASERS) {
                let path = format!("/v1/profiles/{}", prefix.profile(number));
                let request = Request::delete(path).with_credential(credential);
                repeat_while_busy(meter, async || connection.send(&request).await.map(drop)).await?;
                meter.count_request();
            }
            Ok(())
        });
    }
    try_join_all(erasers).await.map(drop)
}

/// A UUID, as most services have for their profiles. For benchmarks, whose nodes have no other data.
pub fn uuid_profile(number: usize) -> String {
    Uuid::from_u128(xxh3_128(&number.to_le_bytes())).to_string()
}
