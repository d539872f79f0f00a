//! The response to heartbeats.

use std::{mem, time::Duration};

use serde::Deserialize;
use tokio::time::Instant;

use crate::{
    connection::{Connection, Request},
    failure::{Failure, Problem},
};

/// What a node has answered to heartbeats.
#[derive(Debug)]
pub(crate) struct Receipt {
    pub(crate) sent_at: Instant,
    /// The interval that the node asks for.
    pub(crate) interval: Option<Duration>,
    /// One for each heartbeat, or none if the response has no body.
    pub(crate) results: Vec<HeartbeatResult>,
}

/// The fields of a result on which a player must act.
#[derive(Debug, Deserialize)]
pub(crate) struct HeartbeatResult {
    /// Replaces the session's token.
    pub(crate) token: Option<String>,
    pub(crate) problem: Option<Box<Problem>>,
}

#[derive(Deserialize)]
struct Body {
    results: Vec<HeartbeatResult>,
}

impl Receipt {
    /// Sends a request with this many heartbeats.
    pub(crate) async fn fetch(
        connection: &mut Connection,
        request: &Request,
        heartbeats: usize,
    ) -> Result<Self, Failure> {
        let sent_at = Instant::now();
        let response = connection.send(request).await?;
        let mut results = Vec::new();
        if !response.body.is_empty() {
            results = response.json::<Body>()?.results;
            if results.len() != heartbeats {
                return Err(Failure::unexpected(response.body));
            }
        }
        Ok(Self { sent_at, interval: response.interval, results })
    }

    /// Removes the receipt for the last heartbeats of a batch.
    pub(crate) fn split_off(&mut self, heartbeats: usize) -> Self {
        let results = match self.results.len().saturating_sub(heartbeats) {
            0 => mem::take(&mut self.results),
            first => self.results.split_off(first),
        };
        Self { results, ..*self }
    }
}
