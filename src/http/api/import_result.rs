//! The rows of an import, and their result.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{problems::Problem, server::openapi::responses::ProblemDocument};

/// Maximum number of rows in a request. Rows of usual length fill the body limit with it.
pub const IMPORT_ROWS_MAX: usize = 512;

/// The result of an import.
#[derive(Serialize, Deserialize, Default, Debug, utoipa::ToSchema)]
pub struct ImportResult {
    /// Number of rows that changed something.
    pub stored: usize,
    /// Number of rows that were already stored or are older than everything kept for the title.
    pub unchanged: usize,
    /// The rejected rows.
    pub rejected: Vec<RejectedRow>,
}

/// A row that was not stored.
#[derive(Serialize, Deserialize, Debug, utoipa::ToSchema)]
pub struct RejectedRow {
    /// Line number in the request, starting at 1.
    pub line: usize,
    /// The reason.
    #[schema(value_type = ProblemDocument)]
    pub problem: Map<String, Value>,
}

impl ImportResult {
    /// Adds the result of other rows of the same request.
    pub(super) fn add(&mut self, other: Self) {
        self.stored += other.stored;
        self.unchanged += other.unchanged;
        self.rejected.extend(other.rejected);
    }

    pub(super) fn reject(&mut self, line: usize, problem: &Problem) {
        self.rejected.push(RejectedRow { line, problem: problem.document() });
    }
}

/// The lines that are not blank, each with its number from 1.
pub(super) fn split_rows(bytes: &[u8]) -> Vec<(usize, &[u8])> {
    let lines = (1..).zip(bytes.split(|&byte| byte == b'\n'));
    lines.filter(|(_, line)| !line.trim_ascii().is_empty()).collect()
}
