//! `POST /local-cluster/commands`: executes a command from the console's page.
//!
//! The response is one line of JSON for each line of output, and then the outcome.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use axum::{
    body::{Body, Bytes},
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};
use futures_util::stream::unfold;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
};

use super::guard;
use crate::control::{Command, Execute, Outcome, OutputSender, ResponseLine};

/// Maximum number of concurrent commands. Further ones get 503.
pub(super) const COMMANDS_CONCURRENT_MAX: usize = 8;

/// Executes commands. Those in progress are aborted when it is dropped.
#[derive(Debug)]
pub(super) struct CommandRunner<O> {
    executor: Arc<O>,
    tasks: Arc<Mutex<JoinSet<()>>>,
}

impl<O> Clone for CommandRunner<O> {
    fn clone(&self) -> Self {
        Self { executor: Arc::clone(&self.executor), tasks: Arc::clone(&self.tasks) }
    }
}

impl<O: Execute> CommandRunner<O> {
    pub(super) fn new(executor: Arc<O>) -> Self {
        Self { executor, tasks: Arc::default() }
    }

    /// Starts a command, unless too many are in progress. It completes even if its caller hangs up.
    fn start(&self, command: Command) -> Option<RunningCommand> {
        let mut tasks = self.tasks.lock().expect("no thread panics while it holds the lock");
        while tasks.try_join_next().is_some() {}
        if tasks.len() >= COMMANDS_CONCURRENT_MAX {
            return None;
        }
        let (output, lines) = OutputSender::channel();
        let (outcome_sender, outcome) = oneshot::channel();
        let executor = Arc::clone(&self.executor);
        tasks.spawn(async move {
            let outcome = executor.execute(command, &output).await;
            // The caller may be gone.
            let _ = outcome_sender.send(outcome);
        });
        Some(RunningCommand { lines, outcome })
    }
}

/// Output and outcome of a command, for its caller.
struct RunningCommand {
    lines: mpsc::Receiver<String>,
    outcome: oneshot::Receiver<Outcome>,
}

impl RunningCommand {
    /// The next line of the response. The last one is the outcome, unless the command was aborted.
    async fn next(&mut self) -> Option<ResponseLine> {
        match self.lines.recv().await {
            Some(line) => Some(ResponseLine::Output(line)),
            None => (&mut self.outcome).await.ok().map(ResponseLine::Outcome),
        }
    }
}

/// Handles `POST /local-cluster/commands`.
pub(super) async fn post_command<O: Execute>(
    State(runner): State<CommandRunner<O>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if let Err(rejection) = guard::check_command(&headers) {
        return rejection.into_response();
    }
    let command = match serde_json::from_slice(&body) {
        Ok(command) => command,
        Err(error) => {
            return (StatusCode::BAD_REQUEST, format!("invalid command: {error}\n")).into_response();
        }
    };
    let Some(running) = runner.start(command) else {
        let error = "too many commands are running: wait for one to finish\n";
        return (StatusCode::SERVICE_UNAVAILABLE, error).into_response();
    };
    let lines = unfold(Some(running), async |running| {
        let mut running = running?;
        let response = running.next().await?;
        let has_more = matches!(response, ResponseLine::Output(_));
        let line = serde_json::to_string(&response).expect("text can be encoded as JSON") + "\n";
        Some((Ok::<_, Infallible>(line), has_more.then_some(running)))
    });
    let headers = [(header::CONTENT_TYPE, "application/x-ndjson"), (header::CACHE_CONTROL, "no-store")];
    (headers, Body::from_stream(lines)).into_response()
}
