//! Who has sent a request: a client, or the node of another cell.

use std::net::SocketAddr;

use axum::{extract::Request, http::HeaderValue, response::Response};
use playmark_core::cells::Hop;

use crate::{
    listener::{ToNode, client_network::ClientNetwork},
    problems::Problem,
    server::{
        app::App,
        cells::{BodyHash, FORWARDED, Forwarding, PROOF, prove},
    },
};

/// The sender of a request. Each has the network that the limits count, unless that is this machine.
pub(crate) enum Caller {
    /// A player, a service or an operator.
    Client(Option<ClientNetwork>),
    /// A node of another cell, which has signed the request.
    Cell {
        /// The network of that node's client.
        client: Option<ClientNetwork>,
        hop: Hop,
        signed_body: Option<BodyHash>,
        /// Shows that node that the response is from the cell that it has meant.
        proof: HeaderValue,
    },
    /// Somebody whose signature this node does not accept. The request still counts against the address.
    Unproven(Option<ClientNetwork>, Box<Problem>),
}

impl Caller {
    /// Finds the network of a request, and verifies its signature if it has one.
    pub(super) fn identify(app: &App, peer: SocketAddr, request: &Request) -> Self {
        let network = app.guard.client(peer, request.headers());
        match verify_signature(app, request) {
            Ok(None) => Self::Client(network),
            Ok(Some(Forwarding { client, hop, body, .. })) => {
                let proof = prove(&app.tokens, &request.headers()[FORWARDED]);
                Self::Cell { client, hop, signed_body: body, proof }
            }
            Err(problem) => Self::Unproven(network, Box::new(problem)),
        }
    }

    /// The network that the limits count.
    pub(crate) fn network(&self) -> Option<ClientNetwork> {
        match *self {
            Self::Client(network) | Self::Cell { client: network, .. } | Self::Unproven(network, _) => {
                network
            }
        }
    }

    /// Whether a node of another cell has signed the request.
    pub(crate) fn is_cell(&self) -> bool {
        matches!(self, Self::Cell { .. })
    }

    /// How far the request has travelled.
    pub(crate) fn hop(&self) -> Hop {
        if let Self::Cell { hop, .. } = self { *hop } else { Hop::Client }
    }

    /// Adds to a response what this caller needs to believe it.
    pub(super) fn add_proof(self, response: &mut Response) {
        if let Self::Cell { proof, .. } = self {
            response.headers_mut().insert(PROOF, proof);
            response.extensions_mut().insert(ToNode);
        }
    }
}

/// What the node of another cell asserts about a request, if one has forwarded it.
fn verify_signature<'a>(app: &App, request: &'a Request) -> Result<Option<Forwarding<'a>>, Problem> {
    if app.cells.is_none() && request.headers().contains_key(FORWARDED) {
        return Err(
            Problem::UNAVAILABLE.because("this node has no cells_file, and rejects forwarded requests")
        );
    }
    Forwarding::verify(request, &app.tokens, app.node.name().cluster(), app.node.now().wall)
}
