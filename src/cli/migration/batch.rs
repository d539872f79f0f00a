//! Packs rows into requests of `POST /v1/import`, sends them, and matches rejections to their rows.

use anyhow::Context;
use playmark_http::{
    api::{IMPORT_ROWS_MAX, ImportResult},
    listener::BODY_BYTES_MAX,
};
use serde_json::Value;

use super::{CONCURRENT_REQUESTS, quoting::one_line};
use crate::{client::Client, parallel::run_parallel};

/// Maximum length of a row as JSON, from the limits of its fields. A state can grow sixfold by escapes.
pub(crate) const ROW_BYTES_MAX: usize = 10 * 1024;

/// Rows to import. `T` is whatever the caller needs to report a rejected row.
pub(crate) struct Batch<T> {
    requests: Vec<Request<T>>,
}

/// What a node did with the rows of a batch.
pub(crate) struct Outcome<T> {
    pub(crate) stored: usize,
    pub(crate) unchanged: usize,
    /// In the order in which the rows were added.
    pub(crate) rejected: Vec<Rejection<T>>,
}

/// A row that was not stored.
pub(crate) struct Rejection<T> {
    pub(crate) row: T,
    /// The reason, which is safe to print.
    pub(crate) reason: String,
}

struct Request<T> {
    body: String,
    /// One for each line of the body.
    rows: Vec<T>,
}

impl<T> Batch<T> {
    pub(crate) fn new() -> Self {
        Self { requests: Vec::new() }
    }

    /// Adds a row: a JSON object on one line, of at most [`ROW_BYTES_MAX`].
    pub(crate) fn push(&mut self, json: &str, row: T) {
        if self.requests.last().is_none_or(Request::is_full) {
            self.requests.push(Request { body: String::new(), rows: Vec::new() });
        }
        let request = self.requests.last_mut().expect("a request was just added");
        request.body += json;
        request.body.push('\n');
        request.rows.push(row);
    }

    /// Whether the batch fills as many requests as are sent at the same time. It still accepts more rows.
    pub(crate) fn is_full(&self) -> bool {
        self.requests.get(CONCURRENT_REQUESTS - 1).is_some_and(Request::is_full)
    }

    /// Sends all rows. After an error some may be stored, and sending them again is harmless.
    pub(crate) fn send(self, node: &Client) -> anyhow::Result<Outcome<T>> {
        let mut outcome = Outcome { stored: 0, unchanged: 0, rejected: Vec::new() };
        let mut requests = self.requests.into_iter().peekable();
        while requests.peek().is_some() {
            let group: Vec<_> = requests.by_ref().take(CONCURRENT_REQUESTS).collect();
            let results = run_parallel(group.iter().map(|request| &request.body), |body| post(node, body));
            for (request, result) in group.into_iter().zip(results) {
                outcome.add(request.rows, result?)?;
            }
        }
        Ok(outcome)
    }
}

/// Checks that the node is reachable and accepts imports with this key. Stores nothing.
pub(crate) fn check_access(node: &Client) -> anyhow::Result<()> {
    post(node, "").map(drop)
}

fn post(node: &Client, body: &str) -> anyhow::Result<ImportResult> {
    node.post_idempotent("/v1/import", "application/x-ndjson", body)
}

impl<T> Request<T> {
    fn is_full(&self) -> bool {
        self.rows.len() == IMPORT_ROWS_MAX || self.body.len() + ROW_BYTES_MAX >= BODY_BYTES_MAX
    }
}

impl<T> Outcome<T> {
    fn add(&mut self, rows: Vec<T>, mut result: ImportResult) -> anyhow::Result<()> {
        self.stored += result.stored;
        self.unchanged += result.unchanged;
        result.rejected.sort_by_key(|rejected| rejected.line);
        let mut rows = (1..).zip(rows);
        for rejected in result.rejected {
            let found = rows.find(|(line, _)| *line == rejected.line);
            let (_, row) = found.context("the node rejected a row that was not sent")?;
            let detail = rejected.problem.get("detail").and_then(Value::as_str).unwrap_or_default();
            self.rejected.push(Rejection { row, reason: one_line(detail) });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn requests_stay_within_both_limits() {
        for (row_bytes, rows_per_request) in [(2, IMPORT_ROWS_MAX), (ROW_BYTES_MAX, 6)] {
            let mut batch = Batch::new();
            while !batch.is_full() {
                batch.push(&"x".repeat(row_bytes), ());
            }
            assert_eq!(batch.requests.len(), CONCURRENT_REQUESTS);
            for Request { body, rows } in batch.requests {
                assert!(rows.len() == rows_per_request && body.len() <= BODY_BYTES_MAX, "{row_bytes}");
            }
        }
    }

    #[test]
    fn rejections_are_matched_to_rows_by_line() {
        let result = |line: usize| {
            let rejected = json!([{"line": line, "problem": {"detail": "full\nforged"}}]);
            serde_json::from_value(json!({"stored": 1, "unchanged": 0, "rejected": rejected})).unwrap()
        };
        let mut outcome = Outcome { stored: 0, unchanged: 0, rejected: Vec::new() };
        outcome.add(vec!["faust", "greed"], result(2)).unwrap();
        let [Rejection { row, reason }] = &outcome.rejected[..] else { panic!("one row is rejected") };
        assert_eq!((outcome.stored, *row, reason.as_str()), (1, "greed", r"full\nforged"));
        for line in [0, 3] {
            assert!(outcome.add(vec!["faust", "greed"], result(line)).is_err(), "{line}");
        }
    }
}
