//! The table of error types.

use super::{Problem, Type};

/// Creates a problem for each row, with its usual detail, and a list of all types.
///
/// A row has the status, name, title and an example of the additional fields. Then follow the
/// detail, or an example if it depends on the request, the meaning, and what a client should do.
macro_rules! problems {
    ($($constant:ident: $status:literal $name:literal $title:literal $fields:tt $detail:literal $meaning:literal $remedy:literal;)*) => {
        $(const $constant: &Type = &Type {
            name: $name,
            status: $status,
            title: $title,
            fields: stringify!($fields),
            detail: $detail,
            meaning: $meaning,
            remedy: $remedy,
        };)*

        /// All types.
        pub(crate) const ALL: &[&Type] = &[$($constant),*];

        impl Problem {
            $(pub(crate) const $constant: Self = Self::from_type($constant);)*
        }
    };
}

problems! {
    UNAUTHENTICATED: 401 "unauthenticated" "Credential required" {}
        "authentication required: send `Authorization: Bearer …` with a key or a token"
        "The request has no credential, or this node does not trust it, or it has expired."
        "Get another credential from the operator's issuer. Retries with the same one fail. If a token does not fit \
         the node's configuration, `detail` names the claim and the setting.";
    FORBIDDEN: 403 "forbidden" "Not allowed" {"scopes": ["play", "read"]}
        "the credential does not allow this; it needs the scope play or read in its entry in auth.keys_file"
        "The credential does not allow this request, or does not cover the profile. Or the node does not serve \
         this host name, or pages of this origin."
        "Get a credential that has one of the `scopes` and covers the profile. `detail` names the claim and the \
         setting. The operator can allow host names (`http.allowed_hosts`) and origins (`http.cors_origins`).";
    TOO_MANY_REQUESTS: 429 "too-many-requests" "Too many requests" {"policy": "subject", "retry_after_s": 1}
        "more than 100 requests in 1s (\"subject\"); wait 10ms"
        "The request exceeds a rate limit, or the viewer has too many event streams or requests in progress. `policy` names the limit, and \
         `RateLimit-Policy` has the value of a rate."
        "Wait for the time in `Retry-After`, then send the same request again. If only some heartbeats of a \
         batch are refused, send those again after their `retry_after_s`.";
    NOT_FOUND: 404 "not-found" "Not found" {}
        "there is nothing at this path"
        "The path does not exist, or only at the address for operators. Or this node does not know what it names."
        "Correct the path, and percent-encode ids in it. `detail` says if a retry can help.";
    METHOD_NOT_ALLOWED: 405 "method-not-allowed" "Method not allowed" {}
        "the path does not support this method; the Allow header lists those that it does"
        "The path does not support this method."
        "Use a method from the header `Allow`.";
    TOO_LARGE: 413 "too-large" "Request too large" {}
        "the body has more than 65536 bytes; split it into several requests"
        "The body exceeds the maximum size, or has too many heartbeats. The node has stored nothing."
        "Split it into several requests.";
    BODY_TOO_SLOW: 408 "body-too-slow" "Body too slow" {}
        "the body did not arrive within 5s"
        "The body did not arrive in time. The node has stored nothing."
        "Send it again. On a slow link, split it into smaller requests.";
    INVALID: 422 "invalid" "Invalid request" {"field": "position_ms", "cells": ["a", "b"]}
        "`position_ms`: is missing"
        "A field of the body, a path segment or a query parameter is missing or invalid. `field` names it. Without \
         `field`, the whole body is invalid. If it is `cell`, then `cells` has the valid values."
        "Correct it as `detail` says. Retries with the same value fail.";
    INVALID_TOKEN: 401 "invalid-token" "Invalid session token" {"token": "pm1.…", "anchor_ms": 1780000000000}
        "the token was signed by another cluster, or changed"
        "This cluster has not signed the session token, or the token does not cover the time of the sample."
        "Continue with the `token` of this response, with `elapsed_ms` from 0. If it has none, open a session.";
    ERASED: 410 "erased" "Erased" {}
        "the session began before the title was erased: open a new session"
        "The title or profile was erased after the sample was taken, or after its session was opened. Or the \
         profile is closed or full of later titles."
        "Discard the sample. If the viewer continues, open a new session.";
    CURSOR_EXPIRED: 410 "cursor-expired" "Cursor expired" {}
        "this node cannot tell what has changed since this cursor; start again without one"
        "The node can no longer tell what has changed since this cursor."
        "Start again without a cursor.";
    CELL_RETIRED: 410 "cell-retired" "Cell retired" {"cells": ["a", "b"]}
        "other cells have replaced this one; read the changes of `cells`"
        "The service no longer has the cell whose changes the request reads."
        "Forget its cursor. Read each of `cells` for which you have no cursor from the beginning. Keep your copy of \
         the data: they list all that the old cell had, with its erasures.";
    CONFLICT: 409 "conflict" "Not possible now" {}
        "another backup is running; retry after it is complete"
        "The state of the node or the cluster does not allow an operator's command. Nothing has changed."
        "Do what `detail` says, and send the request again.";
    UNAVAILABLE: 503 "unavailable" "Unavailable" {"readiness": "catching-up"}
        "this node has not caught up with its peers yet; use another node, or retry later"
        "The node cannot handle the request now. It has done nothing. `detail` says why, and `readiness` what the \
         node is waiting for."
        "Send the same request to another node, or here after `Retry-After`.";
    OUTCOME_UNKNOWN: 503 "outcome-unknown" "Outcome unknown" {}
        "no result within 15s; the request may have taken effect; send it again"
        "The node did not finish in time. The request may or may not have taken effect."
        "Send the same request again, to any node. Retries of heartbeats with a token change nothing.";
    PARTLY_FAILED: 503 "partly-failed" "Partly failed" {"results": []}
        "the cell of some heartbeats has failed; send those again whose results have the status 503"
        "The heartbeats belong to several cells, and not all of them have answered. `results` is as in a successful \
         response. The heartbeats of a failed cell are `refused` with the status 503."
        "Send those heartbeats again, or the whole request. Retries of heartbeats with a token change nothing.";
}
