//! Identifies the sender of a request: a client, or a node of another cell.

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

/// The sender of a request. Each variant holds the network that rate limits apply to, or `None` for
/// this machine and for a trusted proxy that does not name its client.
pub(crate) enum Caller {
    /// A player, a service or an operator.
    Client(Option<ClientNetwork>),
    /// A node of another cell, which has signed the request.
    Cell {
        /// The network of the original client.
        client: Option<ClientNetwork>,
        hop: Hop,
        signed_body: Option<BodyHash>,
        /// Proves to the forwarding node that the response comes from the intended cell.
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

    /// The network that rate limits apply to.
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

    /// Adds this cell's proof of identity to the response if the caller is another cell.
    pub(super) fn add_proof(self, response: &mut Response) {
        if let Self::Cell { proof, .. } = self {
            response.headers_mut().insert(PROOF, proof);
            response.extensions_mut().insert(ToNode);
        }
    }
}

/// Verifies and returns the forwarding node's claims. Returns `None` for a direct request.
fn verify_signature<'a>(app: &App, request: &'a Request) -> Result<Option<Forwarding<'a>>, Problem> {
    if app.cells.is_none() && request.headers().contains_key(FORWARDED) {
        return Err(
            Problem::UNAVAILABLE.because("this node has no cells_file, so it rejects forwarded requests")
        );
    }
    Forwarding::verify(request, &app.tokens, app.node.name().cluster(), app.node.now().wall)
}
