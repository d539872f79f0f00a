//! Decides which endpoints fail their viewers, for the status and for the alert `PlaymarkRequestsFail`.
//!
//! Each endpoint is judged alone, because heartbeats outnumber all other requests, and need no access token. One client
//! can cause any number of errors, so the rules count clients. An endpoint fails if, within the last minute:
//!
//! 1. over 1 % of its requests got a server error, or
//! 2. it has rejected many clients, and more clients than it has served requests, or
//! 3. it serves starts, heartbeats or rows, many requests have failed, and nobody else succeeds. Behind a gateway,
//!    all viewers are one client, so only this rule notices that they are rejected.
//!
//! The verdict never affects `/readyz`, so clients cannot take a node out of its load balancer.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    time::Duration,
};

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::server::permits::Viewer;

/// The period that counts. An upgrade waits for it.
const WINDOW: Duration = Duration::from_mins(1);

/// Minimum interval between two samples. It bounds their number.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Server errors in the window that are no failure yet: 0.1 a second, as from one broken player at night.
const ERRORS_MAX: u64 = 6;

/// Rejected clients in the window that are no failure yet, such as a few TVs with expired tokens.
const REJECTED_CLIENTS_MAX: u64 = 9;

/// Failed requests in the window that do not count for rule 3: 2 a second.
const FAILURES_MAX: u64 = 120;

/// Time for which one success shows that an endpoint works. At night, minutes can pass between two starts.
const SUCCESS_LIFETIME: Duration = Duration::from_mins(5);

/// Maximum number of clients that an endpoint remembers. Beyond it, each failed request counts as a client.
const CLIENTS_MAX: usize = 4_096;

/// What playback needs: a start, and heartbeats. Each app uses at least one endpoint of each group.
const PLAYBACK: [&[&str]; 2] =
    [&["/v1/sessions", "/v1/profiles/{profile}/resume-points/{*content}"], &["/v1/heartbeats"]];

/// The "continue watching" row. Some services never use it, so a stranger's requests could be the only ones.
const ROW: &str = "/v1/profiles/{profile}/continue-watching";

/// Whether the operator has given a client its credential.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::server) enum Familiarity {
    /// The client has a known key or a validly signed token, or the node needs no credential.
    Known,
    /// Anybody could have sent the request.
    Stranger,
}

/// The recent responses of each endpoint, by its pattern. `None` while the node is not ready.
#[derive(Debug, Default)]
pub(crate) struct RecentFailures(Mutex<Option<BTreeMap<String, EndpointHealth>>>);

#[derive(Debug)]
struct EndpointHealth {
    total: Outcomes,
    /// Earlier values of `total` within the window, oldest first.
    samples: VecDeque<(Instant, Outcomes)>,
    succeeded_at: Option<Instant>,
    /// The clients that got a 4xx status.
    rejected: Clients,
    /// The accounts that got a 5xx status. A viewer can provoke that, with a profile whose list times out.
    failed_accounts: Clients,
    is_failing: bool,
}

/// Numbers of responses.
#[derive(Clone, Copy, Default, Debug)]
struct Outcomes {
    successes: u64,
    /// All with a 4xx or 5xx status.
    failures: u64,
    /// Requests with a 5xx status whose client is no single account.
    errors: u64,
}

/// What is known about an endpoint's requests within the window.
#[derive(Clone, Copy, Debug)]
struct Evidence {
    successes: u64,
    /// Requests with a 4xx or 5xx status.
    failures: u64,
    /// Requests with a 5xx status. All those of one account count as one.
    errors: u64,
    /// Clients that got a 4xx status.
    rejected_clients: u64,
    /// Whether viewers need the endpoint, and no recent success shows that they can use it.
    is_unproven: bool,
}

/// Whether an endpoint fails its viewers, and how.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Healthy,
    /// By rule 1.
    Failing,
    /// By rule 2 or 3.
    Rejecting,
}

/// When each client was last seen. All services, and all clients without an address, count as one.
#[derive(Default, Debug)]
struct Clients(HashMap<Option<Viewer>, Instant>);

impl RecentFailures {
    /// Records a response with a 4xx or 5xx status.
    pub(in crate::server) fn record(
        &self,
        pattern: &str,
        status: StatusCode,
        client: Option<Viewer>,
        familiarity: Familiarity,
    ) {
        let is_ignored = if pattern == ROW {
            familiarity == Familiarity::Stranger
        } else {
            // Anybody can get 401 from an endpoint that no app uses. If credentials really fail, so does playback.
            status == StatusCode::UNAUTHORIZED && !PLAYBACK.concat().contains(&pattern)
        };
        if is_ignored || status == StatusCode::NOT_FOUND {
            return;
        }
        let Some(endpoints) = &mut *self.0.lock() else { return };
        let endpoint = endpoints.entry(pattern.to_owned()).or_insert_with(|| EndpointHealth::new(0));
        endpoint.total.failures += 1;
        if status.is_client_error() {
            endpoint.rejected.insert(client);
        } else if let Some(Viewer::Subject(_)) = client {
            endpoint.failed_accounts.insert(client);
        } else {
            endpoint.total.errors += 1;
        }
    }

    /// Says how the node fails its viewers, in words that follow its name. Returns `None` if it does not.
    ///
    /// `successes` are those of each endpoint since the node started. This takes a sample, so call it every few seconds.
    pub(crate) fn check(&self, successes: BTreeMap<String, u64>) -> Option<String> {
        let mut endpoints = self.0.lock();
        let Some(endpoints) = &mut *endpoints else {
            // What succeeded before the node was last ready proves nothing.
            *endpoints = Some(
                successes.into_iter().map(|(pattern, count)| (pattern, EndpointHealth::new(count))).collect(),
            );
            return None;
        };
        for (pattern, count) in successes {
            endpoints.entry(pattern).or_insert_with(|| EndpointHealth::new(0)).record_successes(count);
        }
        let unproven = unproven_endpoints(|pattern| Some(endpoints.get(pattern)?.succeeded_at?.elapsed()));

        let mut complaints = Vec::new();
        for (pattern, endpoint) in endpoints {
            let is_unproven = unproven.contains(&pattern.as_str());
            let evidence = endpoint.evidence(is_unproven);
            let verdict = judge(evidence);
            endpoint.is_failing = verdict != Verdict::Healthy;
            complaints.extend(describe(verdict, pattern, evidence));
        }
        // The alarm names one endpoint, the last by name. The metrics show all of them.
        complaints.pop()
    }

    /// Whether each endpoint was failing at the last check.
    pub(crate) fn verdicts(&self) -> Vec<(String, bool)> {
        self.0
            .lock()
            .iter()
            .flatten()
            .map(|(pattern, endpoint)| (pattern.clone(), endpoint.is_failing))
            .collect()
    }

    /// Counts nothing until the next check. The failures of a node that is not ready have a known cause.
    pub(crate) fn reset(&self) {
        *self.0.lock() = None;
    }
}

/// The endpoints of each group that viewers need, if no endpoint of the group has succeeded recently.
fn unproven_endpoints(time_since_success: impl Fn(&str) -> Option<Duration>) -> Vec<&'static str> {
    let has_succeeded =
        |pattern: &str, within| time_since_success(pattern).is_some_and(|time| time <= within);
    let is_anybody_playing = PLAYBACK.concat().iter().any(|pattern| has_succeeded(pattern, WINDOW));
    let lifetime = if is_anybody_playing { SUCCESS_LIFETIME } else { WINDOW };
    let mut unproven = Vec::new();
    for group in PLAYBACK.into_iter().chain([[ROW].as_slice()]) {
        if !group.iter().any(|pattern| has_succeeded(pattern, lifetime)) {
            unproven.extend_from_slice(group);
        }
    }
    unproven
}

/// Applies the three rules of this module.
fn judge(evidence: Evidence) -> Verdict {
    let Evidence { successes, failures, errors, rejected_clients, is_unproven } = evidence;
    let has_errors = errors > ERRORS_MAX && errors * 100 > successes + errors;
    let rejects_most = rejected_clients > REJECTED_CLIENTS_MAX && rejected_clients > successes;
    let rejects_all = failures > FAILURES_MAX && is_unproven;
    if has_errors {
        Verdict::Failing
    } else if rejects_most || rejects_all {
        Verdict::Rejecting
    } else {
        Verdict::Healthy
    }
}

/// Words a verdict so that it follows the node's name. Returns `None` for a healthy endpoint.
fn describe(verdict: Verdict, pattern: &str, evidence: Evidence) -> Option<String> {
    let verb = match verdict {
        Verdict::Healthy => return None,
        Verdict::Failing => "is failing",
        Verdict::Rejecting => "is rejecting most",
    };
    let Evidence { successes, failures, .. } = evidence;
    Some(format!("{verb} requests to {pattern}: {failures} of {} in the last minute", successes + failures))
}

impl EndpointHealth {
    fn new(earlier_successes: u64) -> Self {
        let total = Outcomes { successes: earlier_successes, ..Outcomes::default() };
        Self {
            total,
            samples: [(Instant::now(), total)].into(),
            succeeded_at: None,
            rejected: Clients::default(),
            failed_accounts: Clients::default(),
            is_failing: false,
        }
    }

    /// `count` is the number of successes since the node started.
    fn record_successes(&mut self, count: u64) {
        if count > self.total.successes {
            self.total.successes = count;
            self.succeeded_at = Some(Instant::now());
        }
    }

    /// Takes a sample, and sums up the window.
    fn evidence(&mut self, is_unproven: bool) -> Evidence {
        let Outcomes { successes, failures, errors } = self.sample();
        Evidence {
            successes,
            failures,
            errors: errors + self.failed_accounts.count().unwrap_or(failures),
            rejected_clients: self.rejected.count().unwrap_or(failures),
            is_unproven,
        }
    }

    /// Takes a sample, and returns the outcomes within the window.
    fn sample(&mut self) -> Outcomes {
        self.samples.retain(|(at, _)| at.elapsed() <= WINDOW);
        if self.samples.back().is_none_or(|(at, _)| at.elapsed() >= SAMPLE_INTERVAL) {
            self.samples.push_back((Instant::now(), self.total));
        }
        let (_, oldest) = self.samples.front().expect("an empty list has just got a sample");
        Outcomes {
            successes: self.total.successes - oldest.successes,
            failures: self.total.failures - oldest.failures,
            errors: self.total.errors - oldest.errors,
        }
    }
}

impl Clients {
    fn insert(&mut self, client: Option<Viewer>) {
        if self.0.len() < CLIENTS_MAX {
            self.0.insert(client, Instant::now());
        }
    }

    /// Number of clients within the window. `None` if they are too many to remember.
    fn count(&mut self) -> Option<u64> {
        // Check before expiring old entries, because a full list has missed the clients that would
        // replace them.
        let was_full = self.0.len() == CLIENTS_MAX;
        let now = Instant::now();
        self.0.retain(|_, seen_at| now - *seen_at <= WINDOW);
        (!was_full).then_some(self.0.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::time::advance;

    use super::{
        Familiarity::{Known, Stranger},
        *,
    };
    use crate::{auth::Subject, listener::client_network::ClientNetwork};

    const SESSIONS: &str = "/v1/sessions";
    const HEARTBEATS: &str = "/v1/heartbeats";
    const HISTORY: &str = "/v1/profiles/{profile}/history";

    #[test]
    fn each_rule_applies_just_beyond_its_limits() {
        for (successes, failures, errors, rejected_clients, is_unproven, verdict) in [
            (0, 6, 6, 0, false, Verdict::Healthy),
            (0, 7, 7, 0, false, Verdict::Failing),
            (990, 10, 10, 0, false, Verdict::Healthy),
            (989, 10, 10, 0, false, Verdict::Failing),
            (0, 9, 0, 9, false, Verdict::Healthy),
            (0, 10, 0, 10, false, Verdict::Rejecting),
            (500, 500, 0, 500, false, Verdict::Healthy),
            (499, 500, 0, 500, false, Verdict::Rejecting),
            (0, 120, 0, 1, true, Verdict::Healthy),
            (0, 121, 0, 1, true, Verdict::Rejecting),
            (0, 9_000, 0, 1, false, Verdict::Healthy),
            (0, 9_000, 7, 500, true, Verdict::Failing),
        ] {
            let evidence = Evidence { successes, failures, errors, rejected_clients, is_unproven };
            assert_eq!(judge(evidence), verdict, "{evidence:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn endpoint_fails_by_its_own_requests_and_by_many_clients() {
        let addresses: fn(u32) -> _ =
            |n| Some(Viewer::Address(ClientNetwork::from_ip(Ipv4Addr::from(n).into())));
        let accounts: fn(u32) -> _ = |n| Some(Viewer::Subject(Subject::Token(n.to_string().into())));
        let one_account: fn(u32) -> _ = |_| Some(Viewer::Subject(Subject::Token("eve".into())));
        let gateway: fn(u32) -> _ = |_| None;
        for (pattern, successes, status, count, client, is_failing) in [
            (SESSIONS, 0, 503, 6, gateway, false),
            (SESSIONS, 0, 503, 7, gateway, true),
            (HISTORY, 990, 503, 10, accounts, false),
            (HISTORY, 989, 503, 11, accounts, true),
            (HISTORY, 0, 503, 9_000, one_account, false),
            (SESSIONS, 0, 401, 9, addresses, false),
            (SESSIONS, 0, 401, 10, addresses, true),
            (SESSIONS, 500, 401, 500, addresses, false),
            (SESSIONS, 499, 401, 500, addresses, true),
            (SESSIONS, 8_000, 401, 9_000, addresses, true),
            (HISTORY, 0, 403, 10, accounts, true),
            (HISTORY, 0, 403, 9_000, one_account, false),
            (HISTORY, 0, 401, 9_000, addresses, false),
            (HISTORY, 0, 404, 9_000, addresses, false),
            (SESSIONS, 0, 401, 120, gateway, false),
            (SESSIONS, 0, 401, 121, gateway, true),
            (SESSIONS, 1, 401, 9_000, gateway, false),
            (SESSIONS, 1, 429, 9_000, one_account, false),
        ] {
            let failures = RecentFailures::default();
            check(&failures, &[]);
            for number in 0..count {
                failures.record(pattern, StatusCode::from_u16(status).unwrap(), client(number), Known);
            }
            let served = [(HEARTBEATS, 1_000_000), (pattern, successes)];
            assert_eq!(
                check(&failures, &served),
                is_failing,
                "{pattern}: {successes} and {count} × {status}"
            );
            advance(WINDOW + SAMPLE_INTERVAL).await;
            assert!(!check(&failures, &served), "{pattern}: {count} × {status} have left the window");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_gateway_is_noticed_once_no_start_has_succeeded_for_a_while() {
        let failures = RecentFailures::default();
        check(&failures, &[]);
        check(&failures, &[(SESSIONS, 1)]);
        for minute in 1..=6 {
            advance(WINDOW).await;
            (0..200).for_each(|_| failures.record(SESSIONS, StatusCode::UNAUTHORIZED, None, Stranger));
            assert_eq!(check(&failures, &[(SESSIONS, 1), (HEARTBEATS, minute)]), minute == 6, "{minute}");
        }
    }

    #[test]
    fn rows_fail_if_known_clients_are_rejected_and_nobody_gets_one() {
        for (status, familiarity, successes, is_failing) in [
            (StatusCode::FORBIDDEN, Known, 0, true),
            (StatusCode::UNAUTHORIZED, Known, 0, true),
            (StatusCode::FORBIDDEN, Known, 1, false),
            (StatusCode::UNAUTHORIZED, Stranger, 0, false),
            (StatusCode::TOO_MANY_REQUESTS, Stranger, 0, false),
        ] {
            let failures = RecentFailures::default();
            check(&failures, &[]);
            (0..=FAILURES_MAX).for_each(|_| failures.record(ROW, status, None, familiarity));
            assert_eq!(
                check(&failures, &[(ROW, successes)]),
                is_failing,
                "{status} {familiarity:?} {successes}"
            );
        }
    }

    #[test]
    fn failures_of_a_node_that_is_not_ready_do_not_count() {
        let failures = RecentFailures::default();
        let fail =
            || (0..100).for_each(|_| failures.record(SESSIONS, StatusCode::SERVICE_UNAVAILABLE, None, Known));
        check(&failures, &[]);
        fail();
        failures.reset();
        fail();
        assert!(!check(&failures, &[(SESSIONS, 1_000_000)]));
        assert!(!check(&failures, &[(SESSIONS, 1_000_000)]));
        fail();
        assert!(check(&failures, &[(SESSIONS, 1_000_000)]), "earlier successes hide nothing");
    }

    fn check(failures: &RecentFailures, successes: &[(&str, u64)]) -> bool {
        failures
            .check(successes.iter().map(|&(pattern, count)| (pattern.to_owned(), count)).collect())
            .is_some()
    }
}
