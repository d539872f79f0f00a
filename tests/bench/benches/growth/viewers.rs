//! Sends single heartbeats at a fixed rate, whether or not earlier ones have a response.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use crate::{
    client::{Connection, Tokens},
    service::{Place, REGIONS, Service},
    workload::Session,
};

/// Number of connections to each node that open sessions.
const OPENERS: usize = 8;

/// Maximum time until all nodes of a cell return an acknowledged position.
const LAG_MAX: Duration = Duration::from_secs(30);

/// How the load balancer chooses a node in the viewer's region.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Routing {
    /// A node of the cell that the request names in `?cell=`.
    Hint,
    /// Any node.
    Any,
}

/// The viewers of some services, and the connections of a load balancer to their nodes.
pub(crate) struct Load<'a> {
    audiences: Vec<Audience<'a>>,
    targets: Vec<Target<'a>>,
    in_flight: JoinSet<Reply>,
    /// Number of heartbeats so far.
    turn: usize,
}

/// The sessions of a service. Each place takes turns with its sessions.
struct Audience<'a> {
    service: &'a Service,
    sessions: BTreeMap<Place, VecDeque<Session>>,
}

/// A node that gets requests.
struct Target<'a> {
    /// An index of [`Load::audiences`].
    audience: usize,
    place: Place,
    address: &'a str,
    /// By the cell of the profile. So requests that hang take no connections from other viewers.
    idle: BTreeMap<usize, Vec<Connection>>,
}

/// A request that has ended.
struct Reply {
    /// An index of [`Load::targets`].
    target: usize,
    /// `None` after an error.
    connection: Option<Connection>,
    outcome: Outcome,
}

/// What became of a heartbeat.
pub(crate) struct Outcome {
    /// The cell of its profile.
    pub(crate) cell: usize,
    pub(crate) sent_at: Instant,
    /// Time until the response, including a new connection.
    pub(crate) duration: Duration,
    pub(crate) result: Result<()>,
}

impl<'a> Load<'a> {
    /// Opens this many sessions for each node, and stores a first position of each.
    pub(crate) async fn open(services: &'a [Service], sessions_per_node: u32) -> Result<Self> {
        let mut audiences = Vec::new();
        let mut targets = Vec::new();
        for (audience, service) in services.iter().enumerate() {
            audiences.push(Audience::open(service, sessions_per_node as usize * service.nodes.len()).await?);
            for node in &service.nodes {
                targets.push(Target {
                    audience,
                    place: node.place,
                    address: &node.address,
                    idle: BTreeMap::new(),
                });
            }
        }
        Ok(Self { audiences, targets, in_flight: JoinSet::new(), turn: 0 })
    }

    /// Sends no more requests to the nodes of a cell. Its viewers use the other nodes.
    pub(crate) fn avoid(&mut self, cell: usize) {
        assert!(self.in_flight.is_empty(), "replies refer to the targets");
        self.targets.retain(|target| target.place.cell != cell);
    }

    /// Sends `rate` heartbeats a second to each node. Returns the outcomes of all that have ended meanwhile.
    pub(crate) async fn send(
        &mut self,
        routing: Routing,
        rate: u32,
        duration: Duration,
    ) -> Result<Vec<Outcome>> {
        let interval = Duration::from_secs(1) / rate / u32::try_from(self.targets.len())?;
        let mut outcomes = Vec::new();
        let mut due = Instant::now();
        let end = due + duration;
        while due < end {
            sleep_until(due).await;
            while let Some(reply) = self.in_flight.try_join_next() {
                outcomes.push(self.receive(reply?));
            }
            self.send_next(routing)?;
            due += interval;
        }
        Ok(outcomes)
    }

    fn send_next(&mut self, routing: Routing) -> Result<()> {
        let target = self.turn % self.targets.len();
        let pass = self.turn / self.targets.len();
        self.turn += 1;
        let Target { audience, place, address, idle } = &mut self.targets[target];
        let Audience { service, sessions } = &mut self.audiences[*audience];
        let cell = match routing {
            Routing::Hint => place.cell,
            // Each node gets the viewers of all cells in turn.
            Routing::Any => (place.cell + pass) % service.cells.len(),
        };
        let sessions =
            sessions.get_mut(&Place { cell, ..*place }).context("too few sessions for all cells")?;
        sessions.rotate_left(1);
        let mut request = sessions[0].heartbeat_request(1, "playing");
        if routing == Routing::Hint {
            request = request.replacen(" HTTP/", &format!("?cell={} HTTP/", service.cells[cell].name), 1);
        }
        let connection = idle.get_mut(&cell).and_then(Vec::pop);
        let address = (*address).to_owned();
        self.in_flight.spawn(async move {
            let sent_at = Instant::now();
            let (connection, result) = match send_on(connection, &address, &request).await {
                Ok((connection, result)) => (Some(connection), result),
                Err(error) => (None, Err(error)),
            };
            Reply {
                target,
                connection,
                outcome: Outcome { cell, sent_at, duration: sent_at.elapsed(), result },
            }
        });
        Ok(())
    }

    /// Waits for the outcomes of all other heartbeats.
    pub(crate) async fn drain(&mut self) -> Result<Vec<Outcome>> {
        let mut outcomes = Vec::new();
        while let Some(reply) = self.in_flight.join_next().await {
            outcomes.push(self.receive(reply?));
        }
        Ok(outcomes)
    }

    fn receive(&mut self, Reply { target, connection, outcome }: Reply) -> Outcome {
        self.targets[target].idle.entry(outcome.cell).or_default().extend(connection);
        outcome
    }

    /// Waits until each node returns the last position from each region of its cell.
    pub(crate) async fn wait_until_replicated(&self) -> Result<()> {
        for Audience { service, sessions } in &self.audiences {
            for (place, sessions) in sessions {
                wait_until_readable(service, place.cell, &sessions[0]).await?;
            }
        }
        Ok(())
    }
}

impl<'a> Audience<'a> {
    async fn open(service: &'a Service, count: usize) -> Result<Self> {
        let mut sessions = BTreeMap::<_, VecDeque<_>>::new();
        for number in 0..count {
            let session = Session::new(number);
            let region = REGIONS[number % REGIONS.len()];
            sessions
                .entry(Place { cell: service.cell_of(&session.profile)?, region })
                .or_default()
                .push_back(session);
        }
        let mut openers = Vec::new();
        for (place, sessions) in &mut sessions {
            let node = service.nodes.iter().find(|node| node.place == *place).expect("each place has a node");
            let size = sessions.len().div_ceil(OPENERS);
            for share in sessions.make_contiguous().chunks_mut(size) {
                openers.push(open_sessions(&node.address, share));
            }
        }
        try_join_all(openers).await?;
        Ok(Self { service, sessions })
    }
}

async fn open_sessions(address: &str, sessions: &mut [Session]) -> Result<()> {
    let mut connection = Connection::open(address).await?;
    for session in sessions {
        connection.open_session(session, Tokens::Signed).await?;
        connection.send_heartbeats(&session.heartbeat_request(1, "playing")).await?;
    }
    Ok(())
}

/// Sends a heartbeat. The outer error is that of the connection, and the inner one that of a rejection.
async fn send_on(idle: Option<Connection>, address: &str, request: &str) -> Result<(Connection, Result<()>)> {
    let mut connection = match idle {
        Some(connection) => connection,
        None => Connection::open(address).await?,
    };
    let is_accepted = connection.offer_heartbeats(request).await?;
    Ok((connection, is_accepted.then_some(()).context("the node has answered 503")))
}

/// Waits until all nodes of a cell return the last position of a session.
pub(crate) async fn wait_until_readable(service: &Service, cell: usize, session: &Session) -> Result<()> {
    let deadline = Instant::now() + LAG_MAX;
    for node in service.nodes_of(cell) {
        let mut connection = Connection::open(&node.address).await?;
        while connection.position_ms(session).await? < session.position_ms {
            ensure!(Instant::now() < deadline, "an acknowledged position is missing after {LAG_MAX:?}");
            sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(())
}

/// Returns the number of heartbeats, or the error of the first that has failed.
pub(crate) fn count_accepted(outcomes: Vec<Outcome>) -> Result<usize> {
    let count = outcomes.len();
    outcomes.into_iter().try_for_each(|outcome| outcome.result).context("a heartbeat has failed")?;
    Ok(count)
}
