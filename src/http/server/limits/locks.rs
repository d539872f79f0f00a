//! Serialises each client's expensive requests.
//!
//! Long requests share a thread [slice by slice](playmark_util::fairness), and large reads share a few permits. A
//! client with 300 connections would get 300 shares of both. With these locks, it waits behind its own requests.

use std::{
    thread::{self, ThreadId},
    time::Duration,
};

use playmark_core::crdt::ProfileId;
use playmark_util::{
    fairness::SHORT_LIST_ITEMS_MAX,
    keyed_mutex::{KeyGuard, KeyedMutex},
};
use tokio::time::timeout;

use crate::{
    auth::{RequestAuth, Subject},
    problems::Problem,
    server::{metrics::requested_wait, permits::Viewer},
};

/// Maximum time that a request queues behind others from the same client. It then gets a 429 (503
/// for a service that waits to parse), well before the request timeout.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The locks of all clients.
#[derive(Debug, Default)]
pub(crate) struct ClientLocks {
    readers: KeyedMutex<Viewer>,
    parsers: KeyedMutex<Parser>,
}

/// The key of a parsing lock: a client on one thread. The request's profiles are not known yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Parser {
    viewer: Option<Viewer>,
    /// Tells services apart.
    subject: Option<Subject>,
    /// Lets a gateway use all cores.
    thread: ThreadId,
}

impl ClientLocks {
    /// Waits until the viewer may read many titles.
    pub(crate) async fn read(
        &self,
        auth: &RequestAuth,
        profile: &ProfileId,
    ) -> Result<KeyGuard<Viewer>, Problem> {
        let waiting = timeout(WAIT_MAX, self.readers.lock(Viewer::new(auth, profile)));
        // The viewer has caused this wait, so it is not the node's latency.
        requested_wait::exclude(waiting).await.map_err(|_| waited_too_long())
    }

    /// Like [`Self::read`], for one piece of a response that has begun, and so cannot be refused.
    pub(crate) async fn read_piece(&self, viewer: &Viewer) -> KeyGuard<Viewer> {
        self.readers.lock(viewer.clone()).await
    }

    /// Waits until this thread may parse a long request of the client.
    pub(crate) async fn parse(&self, auth: &RequestAuth) -> Result<KeyGuard<Parser>, Problem> {
        let viewer = Viewer::of_request(auth);
        let is_viewer = viewer.is_some();
        let waiting = self.parsers.lock(Parser {
            viewer,
            subject: auth.subject().cloned(),
            thread: thread::current().id(),
        });
        // Boxed, so that this rare path does not add the size of a timer to every request's future.
        match Box::pin(timeout(WAIT_MAX, waiting)).await {
            Ok(guard) => Ok(guard),
            Err(_) if is_viewer => Err(waited_too_long()),
            Err(_) => Err(Problem::UNAVAILABLE
                .because("too many large requests are queued; retry, or use another node")),
        }
    }

    /// Like [`Self::parse`], for a list of this length. A player's short list needs no lock.
    pub(crate) async fn parse_list(
        &self,
        auth: &RequestAuth,
        items: usize,
    ) -> Result<Option<KeyGuard<Parser>>, Problem> {
        if items <= SHORT_LIST_ITEMS_MAX { Ok(None) } else { self.parse(auth).await.map(Some) }
    }
}

fn waited_too_long() -> Problem {
    let detail =
        format!("this request waited {WAIT_MAX:?} behind others from the same viewer; send fewer at a time");
    Problem::too_many("long-requests", Duration::ZERO, detail)
}
