//! Splits the rows of an import by their cells, and adds up the results.

use axum::{
    Json,
    body::Body,
    response::{IntoResponse, Response},
};
use playmark_core::playback::ImportRow;
use playmark_util::fairness::Slice;

use super::{Delivery, Part, read_part};
use crate::{
    api::import_result::{IMPORT_ROWS_MAX, ImportResult, split_rows},
    problems::Problem,
    server::{
        body::{self, MediaType},
        cells::Outgoing,
        handler::Handler,
    },
};

/// A row with its line in the request, from 1.
type Row<'a> = (usize, &'a [u8]);

pub(super) async fn route(delivery: &Delivery<'_>, request: Outgoing) -> Result<Response, Problem> {
    let bytes = request.body.clone();
    let rows = split_rows(&bytes);
    if body::parse_media_type(&request.headers) != Some(MediaType::JsonLines) || rows.len() > IMPORT_ROWS_MAX
    {
        return Ok(delivery.routing.call_local(&request).await);
    }
    let mut parts = Vec::new();
    let mut total = ImportResult::default();
    let Handler { app, auth, .. } = delivery.routing.handler;
    let parsing = app.guard.limits.locks.parse_list(auth, rows.len()).await?;
    let mut slice = Slice::for_list(rows.len());
    for (line, text) in rows {
        slice.yield_if_over().await;
        match ImportRow::from_json(text) {
            Ok(row) => delivery.assign(&mut parts, &row.title.profile, (line, text))?,
            Err(error) => total.reject(line, &error.into()),
        }
    }
    drop(parsing);
    match parts.as_slice() {
        [] => return Ok(delivery.routing.call_local(&request).await),
        [Part { destination, .. }] => return Ok(delivery.deliver(*destination, request).await),
        [..] => {}
    }
    let mut requests = Vec::new();
    for Part { destination, items } in &parts {
        requests.push((*destination, Outgoing { body: to_body(items).into(), ..request.clone() }));
    }
    for response in delivery.deliver_all(requests).await {
        match read_part::<ImportResult>(response).await {
            Ok((_, result)) => total.add(result),
            // A repeated import changes nothing, so the client can send all rows again.
            Err(failed) if failed.status().is_client_error() => return Ok(failed.map(Body::from)),
            Err(_) => {
                let detail = "a cell failed, but the rows for other cells were stored; resend all rows";
                return Err(Problem::OUTCOME_UNKNOWN.because(detail));
            }
        }
    }
    total.rejected.sort_by_key(|row| row.line);
    Ok(Json(total).into_response())
}

/// Creates a body in which each row has the same line as in the request. The other lines are empty.
fn to_body(rows: &[Row<'_>]) -> Vec<u8> {
    let mut body = Vec::new();
    let mut current_line = 1;
    for &(line, text) in rows {
        body.extend(std::iter::repeat_n(b'\n', line - current_line));
        body.extend_from_slice(text);
        current_line = line;
    }
    body
}
