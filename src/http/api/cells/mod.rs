//! Brings each request to the cells of its profiles. Only nodes with `cells_file` run this.
//!
//! | the profile is in | the request |
//! |---|---|
//! | the path, or the body | goes to its cell |
//! | each heartbeat or row | is split if they belong to several cells ([`heartbeats`], [`imports`]) |
//! | nothing, but an operator or a reader names a cell | goes to that cell |
//! | nothing, and only one cell knows the answer | is asked of all |
//!
//! The handlers know nothing of this. Routing uses their parsers, so that both find the same profile. A request
//! in which it finds none goes to the handler of this node, which says what is wrong with it.

mod heartbeats;
mod imports;
mod streams;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use axum::{
    body::{Body, Bytes},
    extract::{Query, Request},
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header, uri::PathAndQuery},
    response::{IntoResponse, Response},
};
use futures_util::{
    FutureExt, StreamExt,
    future::{BoxFuture, join_all},
    stream::FuturesUnordered,
};
use playmark_core::{
    cells::{Cell, CellRouter, CellState, Destination, Hop, home_shard},
    crdt::ProfileId,
    playback::{self, json, members::Profile},
};
use serde::Deserialize;

use crate::{
    api::{
        ingest::SEQ,
        params::{CellQuery, no_such_cell},
    },
    problems::Problem,
    server::{
        App, body,
        cells::{BodyHash, CELL, Cells, Directory, Forwarding, Outgoing, Relayed, STEPS_PATH},
        guard::check_caught_up,
        middleware::{Checked, REQUEST_ID},
        places::Viewer,
    },
};

/// The headers of a request that handlers read. The node that has received it takes care of all others.
const FORWARDED_HEADERS: [HeaderName; 5] = [
    header::AUTHORIZATION,
    header::CONTENT_TYPE,
    header::IF_NONE_MATCH,
    HeaderName::from_static("last-event-id"),
    REQUEST_ID,
];

/// The handler of a request's route at this node.
pub(crate) trait LocalHandler: Sync {
    /// Answers the request, or a part of it.
    fn call(&self, request: Request) -> BoxFuture<'_, Response>;
}

/// What decides the cell of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RoutedBy {
    /// The profile in its path.
    Path(ProfileId),
    /// The member `profile` of its body.
    Body,
    /// The profile of each heartbeat.
    Heartbeats,
    /// The profile of each row.
    Rows,
    /// `?cell=`.
    Query,
    /// The cell in the path of an operator's request.
    Name(String),
    /// The cell that has the write.
    Dot,
}

impl RoutedBy {
    /// Classifies a request by its route, and the decoded parameter in it. `None` if no other cell can answer it.
    pub(crate) fn find(
        method: &Method,
        pattern: &str,
        profile: Option<&str>,
        cell: Option<&str>,
    ) -> Option<Self> {
        match pattern {
            "/v1/heartbeats" => Some(Self::Heartbeats),
            "/v1/sessions" | "/v1/sync" => Some(Self::Body),
            "/v1/import" => Some(Self::Rows),
            // Another method is the first mistake of a request, whatever cell it names.
            "/v1/changes" => matches!(*method, Method::GET | Method::HEAD).then_some(Self::Query),
            "/v1/erasures/{dot}" => Some(Self::Dot),
            STEPS_PATH => Some(Self::Name(cell?.to_owned())),
            _ => ProfileId::parse_normalized(profile?).ok().map(Self::Path),
        }
    }
}

/// One request of a client on its way.
pub(crate) struct Routing<'a> {
    pub(crate) app: &'a App,
    pub(crate) cells: &'a Cells,
    pub(crate) checked: &'a Checked,
    pub(crate) routed_by: RoutedBy,
    pub(crate) local: &'a dyn LocalHandler,
    /// Whether the node has sent the request, or a part of it, to another cell.
    pub(crate) has_forwarded: AtomicBool,
}

/// A part of a request, for one cell.
struct Part<'a, T> {
    destination: Destination<'a>,
    items: Vec<T>,
}

/// The body of a request for one profile, without its other members.
#[derive(Deserialize)]
struct WithProfile {
    profile: Profile,
}

impl playback::Request for WithProfile {}

impl Routing<'_> {
    /// Answers a request, here or with the help of other cells.
    pub(crate) async fn respond(&self, request: Request) -> Response {
        let mut response = match self.receive(request).await {
            Ok(request) => self.route(request).await,
            Err(problem) => problem.into_response(),
        };
        if self.has_forwarded.load(Relaxed) {
            response.extensions_mut().insert(Relayed);
        }
        response
    }

    async fn receive(&self, request: Request) -> Result<Outgoing, Problem> {
        let (head, body) = request.into_parts();
        let mut headers = HeaderMap::with_capacity(FORWARDED_HEADERS.len());
        for (name, value) in &head.headers {
            // Only a node may say which heartbeats of a request these are.
            let is_from_node = name == SEQ && self.checked.hop != Hop::Client;
            if FORWARDED_HEADERS.contains(name) || is_from_node {
                headers.append(name, value.clone());
            }
        }
        let body = match self.routed_by {
            RoutedBy::Name(_) => {
                let step = body::read_step(body).await?;
                if self.checked.hop != Hop::Client && self.checked.signed_body != Some(BodyHash::of(&step)) {
                    return Err(Problem::FORBIDDEN.because("the signature is for another step"));
                }
                step
            }
            RoutedBy::Path(_)
            | RoutedBy::Body
            | RoutedBy::Heartbeats
            | RoutedBy::Rows
            | RoutedBy::Query
            | RoutedBy::Dot => body::read_bytes(self.app, body).await?,
        };
        let path = head.uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
        Ok(Outgoing { method: head.method, path, headers, body })
    }

    /// In a box, because a cell that is retired during a request routes it again.
    fn route(&self, request: Outgoing) -> BoxFuture<'_, Response> {
        async move { self.try_route(request).await.into_response() }.boxed()
    }

    async fn try_route(&self, request: Outgoing) -> Result<Response, Problem> {
        let directory = self.cells.directory();
        let mark = self.app.node.mark().clone();
        let router = match directory.router(&self.app.node, &mark) {
            Ok(router) => router,
            Err(contradiction) => {
                // A node that has not caught up may only lack its mark.
                check_caught_up(&self.app.node)?;
                return Err(contradiction.into());
            }
        };
        let route = Route { routing: self, directory: &directory, router };
        match &self.routed_by {
            RoutedBy::Path(profile) => route.deliver_for(profile, request).await,
            RoutedBy::Body => match json::parse::<WithProfile>(&request.body) {
                Ok((WithProfile { profile: Profile(profile) }, _)) => {
                    route.deliver_for(&profile, request).await
                }
                Err(_) => Ok(self.call_local(&request).await),
            },
            RoutedBy::Heartbeats => heartbeats::route(&route, request).await,
            RoutedBy::Rows => imports::route(&route, request).await,
            RoutedBy::Query => route.to_named(route.cell_of_reader(&request)?, &request).await,
            RoutedBy::Name(name) => {
                let cell = directory.layout.find(name);
                let unknown =
                    || Problem::NOT_FOUND.because(format!("the cells_file of this node has no cell {name}"));
                route.to_named(cell.ok_or_else(unknown)?, &request).await
            }
            RoutedBy::Dot => Ok(route.ask_all(&request).await),
        }
    }

    async fn call_local(&self, Outgoing { method, path, headers, body }: &Outgoing) -> Response {
        let mut request = Request::new(Body::from(body.clone()));
        *request.method_mut() = method.clone();
        *request.uri_mut() = path.clone().into();
        *request.headers_mut() = headers.clone();
        self.local.call(request).await
    }
}

/// The routing of a request with one version of the file and the mark.
struct Route<'a> {
    routing: &'a Routing<'a>,
    directory: &'a Directory,
    router: CellRouter<'a>,
}

impl<'a> Route<'a> {
    fn find(&self, profile: &ProfileId) -> Result<Destination<'a>, Problem> {
        self.router.route(home_shard(profile), self.routing.checked.hop).map_err(|reason| {
            let own = &self.router.own().name;
            Problem::UNAVAILABLE.because(format!(
                "the cell {own} rejects the forwarded request, because {reason}; the nodes have different cells_file"
            ))
        })
    }

    /// Adds an item to the part for its profile.
    fn assign<T>(&self, parts: &mut Vec<Part<'a, T>>, profile: &ProfileId, item: T) -> Result<(), Problem> {
        let destination = self.find(profile)?;
        match parts.iter_mut().find(|part| part.destination == destination) {
            Some(part) => part.items.push(item),
            None => parts.push(Part { destination, items: vec![item] }),
        }
        Ok(())
    }

    /// Brings a request for one profile to its cell.
    async fn deliver_for(&self, profile: &ProfileId, request: Outgoing) -> Result<Response, Problem> {
        let Routing { cells, checked, .. } = self.routing;
        let destination = self.find(profile)?;
        let is_forwarded = matches!(destination, Destination::Cell(..));
        let _place =
            is_forwarded.then(|| cells.acquire_place(Viewer::new(&checked.auth, profile))).transpose()?;
        Ok(self.deliver(destination, request).await)
    }

    /// Brings a request for profiles of one cell to that cell.
    async fn deliver(&self, destination: Destination<'_>, request: Outgoing) -> Response {
        let Routing { app, checked, routed_by, .. } = self.routing;
        let Destination::Cell(cell, hop) = destination else {
            let response = self.answer_here(&request).await;
            // After the commit. If the mark came first, the copy to the successor may have ended without this
            // write. To store it twice is harmless, like a retry.
            if app.node.mark().state == CellState::Retired {
                return self.routing.route(request).await;
            }
            return response;
        };
        match (self.forward(cell, hop, &request).await, routed_by) {
            (Ok(response), RoutedBy::Path(profile)) if streams::is_stream(&response) => {
                streams::relay(app, &checked.auth, profile, response).into_response()
            }
            (result, _) => result.into_response(),
        }
    }

    /// Delivers the parts of a request at the same time. Returns the responses in the same order.
    async fn deliver_all(&self, parts: Vec<(Destination<'_>, Outgoing)>) -> Vec<Response> {
        join_all(parts.into_iter().map(|(destination, request)| self.deliver(destination, request))).await
    }

    async fn answer_here(&self, request: &Outgoing) -> Response {
        let mut response = self.routing.call_local(request).await;
        let name = HeaderValue::from_str(&self.router.own().name).expect("names of cells are ASCII");
        response.headers_mut().insert(CELL, name);
        response
    }

    async fn forward(&self, cell: &Cell, hop: Hop, request: &Outgoing) -> Result<Response, Problem> {
        let Routing { app, cells, checked, routed_by, has_forwarded, .. } = self.routing;
        has_forwarded.store(true, Relaxed);
        let body = matches!(routed_by, RoutedBy::Name(_)).then(|| BodyHash::of(&request.body));
        let forwarding =
            Forwarding { cell: &cell.name, hop, time: app.node.now().wall, client: checked.client, body };
        cells.send(self.directory, &app.tokens, forwarding, request).await
    }

    /// Brings a request to a cell, whatever its state.
    async fn to_named(&self, cell: &Cell, request: &Outgoing) -> Result<Response, Problem> {
        // The signature has shown that a forwarded request is for this cell.
        if cell == self.router.own() || self.routing.checked.hop != Hop::Client {
            return Ok(self.answer_here(request).await);
        }
        self.forward(cell, Hop::Forwarded, request).await
    }

    /// The cell whose changes a request reads.
    fn cell_of_reader(&self, request: &Outgoing) -> Result<&'a Cell, Problem> {
        let layout = &self.directory.layout;
        let Query(CellQuery { cell }) = Query::try_from_uri(&Uri::from(request.path.clone()))?;
        let first: Vec<_> = layout.first_cells().collect();
        let names = || first.iter().map(|cell| cell.name.clone()).collect::<Vec<_>>();
        match (cell, first.as_slice()) {
            _ if self.routing.checked.hop != Hop::Client => Ok(self.router.own()),
            (Some(name), _) => layout.find(&name).ok_or_else(|| no_such_cell(names())),
            (None, [only]) => Ok(only),
            (None, _) => {
                let fix = "is missing: this service has several cells; read the changes of each of `cells`";
                Err(Problem::invalid("cell", fix).with("cells", names()))
            }
        }
    }

    /// Returns the answer of the first cell that knows what a request names.
    async fn ask_all(&self, request: &Outgoing) -> Response {
        let mut response = self.answer_here(request).await;
        let is_final = |status: StatusCode| status != StatusCode::NOT_FOUND && !status.is_server_error();
        if is_final(response.status()) || self.routing.checked.hop != Hop::Client {
            return response;
        }
        // At the same time, so that a failed cell delays no other.
        let others = self.directory.layout.cells().iter().filter(|cell| *cell != self.router.own());
        let mut answers: FuturesUnordered<_> =
            others.map(|cell| self.forward(cell, Hop::Forwarded, request)).collect();
        while let Some(answer) = answers.next().await {
            let answer = answer.into_response();
            if answer.status().is_success() {
                return answer;
            }
            // A cell that has not answered may have it, so "not found" would be wrong.
            if answer.status() != StatusCode::NOT_FOUND {
                response = answer;
            }
        }
        response.headers_mut().remove(CELL);
        response
    }
}

/// Reads the response to a part. An error is the response of a cell that has not accepted the part.
async fn read_part<T: serde::de::DeserializeOwned>(
    response: Response,
) -> Result<(HeaderMap, T), Response<Bytes>> {
    let (head, body) = response.into_parts();
    let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    if head.status == StatusCode::OK
        && let Ok(parsed) = serde_json::from_slice(&bytes)
    {
        return Ok((head.headers, parsed));
    }
    Err(Response::from_parts(head, bytes))
}
