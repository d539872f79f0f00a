//! `GET /problems/…`: the meaning of error types.
//!
//! Each error has the path of its text as `type`, so clients behind a firewall can read it, too.

use crate::{
    problems::{Problem, Type},
    server::path::PathParameters,
};

#[utoipa::path(
    get,
    path = "/problems/{name}",
    tag = "documentation",
    summary = "Describe an error type",
    description = "Each error's `type` is the path to its documentation.",
    params(("name" = String, Path, description = "The last segment of the type's path.")),
    responses((status = 200, description = "The documentation, in Markdown.", content_type = "text/plain", body = String)),
    extensions(("x-problems" = json!(["not-found"]))),
)]
pub(crate) async fn get_problem(path: PathParameters) -> Result<String, Problem> {
    let kind = Type::find(path.get("name")?).ok_or(Problem::NOT_FOUND)?;
    Ok(kind.markdown())
}
