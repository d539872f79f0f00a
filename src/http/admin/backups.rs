//! Backups of the running node: on request, and by schedule.

use std::{
    fs,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use axum::{Json, extract::State, http::StatusCode};
use playmark_node::{Backup, list_backups};
use serde::{Deserialize, Serialize};
use tokio::{task::spawn_blocking, time::sleep};

use crate::{
    problems::Problem,
    server::{App, guard::check_caught_up, path::PathParameters},
};

/// Interval at which the node looks for the latest backup, and whether the next one is due.
const SCHEDULE_INTERVAL: Duration = Duration::from_secs(10);

/// The file in `backup.dir` that the operator's upload touches after each success. The node has no client for
/// a bucket, but Prometheus already scrapes it.
const UPLOAD_MARKER: &str = "uploaded";

/// Pause after a failed backup. Usually the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_mins(10);

/// Interval at which a scheduled backup is checked.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// A backup and its progress.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[schema(as = Backup)]
pub struct BackupView {
    /// The backup's name.
    pub name: String,
    /// Path on the node's machine.
    pub path: String,
    /// `running`, `done` or `failed`.
    pub state: String,
    /// Total size of its files.
    pub bytes: u64,
    /// Bytes read and hashed so far.
    pub bytes_done: u64,
    /// The error, if it failed.
    pub error: Option<String>,
}

#[utoipa::path(
    post,
    path = "/v1/admin/backups",
    tag = "operations",
    summary = "Start a backup",
    description = "The node writes it to the configured `backup.dir`. It makes one backup at a time, and \
        responds when the backup has started.",
    responses((status = 202, description = "The backup has started.", body = BackupView)),
    extensions(("x-problems" = json!(["conflict"]))),
)]
pub(crate) async fn create_backup(State(app): State<App>) -> Result<(StatusCode, Json<BackupView>), Problem> {
    let backup = start_backup(&app)?;
    Ok((StatusCode::ACCEPTED, Json(view(&backup))))
}

#[utoipa::path(
    get,
    path = "/v1/admin/backups/{name}",
    tag = "operations",
    summary = "Get the progress of a backup",
    description = "The node knows only the last backup since its start. Earlier ones are in the backup \
        directory.",
    params(("name" = String, Path, description = "The `name` from the response that started it.")),
    responses((status = 200, description = "The backup and its progress.", body = BackupView)),
    extensions(("x-problems" = json!(["not-found"]))),
)]
pub(crate) async fn get_backup(
    State(app): State<App>,
    path: PathParameters,
) -> Result<Json<BackupView>, Problem> {
    let name = path.find("name").ok_or(Problem::NOT_FOUND)?;
    match &*app.last_backup.started.lock() {
        Some(backup) if backup.name == name => Ok(Json(view(backup))),
        Some(_) | None => Err(Problem::NOT_FOUND),
    }
}

/// Makes backups at the configured interval, and updates the times of the latest one and of the last upload.
/// Never returns if there is a directory for backups.
pub async fn run_backup_schedule(app: App) {
    let Some(options) = &app.backups else { return };
    let node = app.node.name();
    loop {
        let marker = options.dir.join(UPLOAD_MARKER);
        if let Ok(modified) = spawn_blocking(move || fs::metadata(marker)?.modified()).await {
            *app.last_backup.uploaded_at.lock() = modified.ok();
        }
        let dir = options.dir.clone();
        let name = node.clone();
        let backups = spawn_blocking(move || list_backups(&dir, name.name(), name.cluster())).await;
        let now_ms = app.node.now().wall.as_ms();
        let mut last_ms = 0;
        // A backup from a clock that was ahead would stop the schedule until its time has come.
        if let Ok(Ok(backups)) = backups
            && let Some((made_at_ms, _)) = backups.range(..=now_ms).next_back()
        {
            last_ms = *made_at_ms;
        }
        app.last_backup.made_at_ms.store(last_ms, Relaxed);
        let age = Duration::from_millis(now_ms - last_ms);
        let is_due = options.interval.is_some_and(|interval| age >= interval);
        // If peers know that the clock is wrong, the backup would get a wrong name and displace a good one.
        let is_clock_wrong = app.node.health().clock_offset_ms.is_some();
        // A new cell has its descriptor when it opens that address. While it fills, its backup would be useless.
        let lacks_data = !*app.is_open_to_players.borrow() || app.node.cell().is_filling();
        if !is_due || is_clock_wrong || lacks_data || check_caught_up(&app.node).is_err() {
            sleep(SCHEDULE_INTERVAL).await;
            continue;
        }
        if let Err(error) = create_scheduled(&app).await {
            tracing::error!(error, "backup failed");
            sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn create_scheduled(app: &App) -> Result<(), String> {
    let backup = start_backup(app).map_err(|problem| problem.to_string())?;
    loop {
        sleep(PROGRESS_INTERVAL).await;
        if let Some(result) = backup.result() {
            return result;
        }
    }
}

fn start_backup(app: &App) -> Result<Arc<Backup>, Problem> {
    let Some(options) = &app.backups else {
        let detail = "this node has no backup directory; set `backup.dir`, and restart it";
        return Err(Problem::CONFLICT.because(detail));
    };
    // Until then, the store is incomplete.
    check_caught_up(&app.node)?;
    let mut last = app.last_backup.started.lock();
    if last.as_ref().is_some_and(|backup| backup.result().is_none()) {
        return Err(Problem::CONFLICT);
    }
    let backup = app.node.operator().start_backup(options)?;
    *last = Some(Arc::clone(&backup));
    Ok(backup)
}

fn view(backup: &Backup) -> BackupView {
    let (bytes, bytes_done) = backup.progress();
    let (state, error) = match backup.result() {
        None => ("running", None),
        Some(Ok(())) => ("done", None),
        Some(Err(error)) => ("failed", Some(error)),
    };
    let path = backup.path.display().to_string();
    BackupView { name: backup.name.clone(), path, state: state.to_owned(), bytes, bytes_done, error }
}
