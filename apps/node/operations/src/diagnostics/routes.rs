//! Routes for the log, the audit log and the parts of debug bundles. Each is about this node alone,
//! and asks no other.

use std::{io, time::Duration};

use aether_node_api::{
    diagnostics::{
        AuditKind, AuditLog, DebugFile, DebugSetting, DebugSystem, LogLevel, NewLogLevel,
    },
    problem::Problem,
};
use aether_node_frame::server::{Routes, Tag};
use aether_task::spawn_blocking;
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
};
use serde::Deserialize;
use utoipa_axum::routes;

use super::{Api, audit::MAX_ENTRIES, level, recent, survey};

const TAG: Tag = Tag::new("diagnostics", "The audit log, the level of the log, and debug bundles.");

/// The longest time limit of a change of the log's level.
const MAX_TIME: Duration = Duration::from_secs(30 * 24 * 3600);

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(log_level))
        .admin(routes!(set_log_level, reset_log_level))
        .admin(routes!(log_lines))
        .admin(routes!(audit))
        .admin(routes!(system))
        .admin(routes!(settings))
        .admin(routes!(files))
        .schema::<AuditKind>()
}

fn invalid(why: impl ToString) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why)
}

fn unreadable(what: &str, error: &io::Error) -> Problem {
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, format!("can't read {what}: {error}"))
}

/// Returns what this node logs.
#[utoipa::path(get, path = "/v1/debug/log", responses((status = 200, body = LogLevel)))]
async fn log_level() -> Json<LogLevel> {
    Json(level::get())
}

/// Changes what this node logs, at once. The change isn't stored: it ends at its time limit, at
/// SIGHUP, or when the node stops.
#[utoipa::path(put, path = "/v1/debug/log", request_body = NewLogLevel, responses(
    (status = 200, body = LogLevel),
    (status = 422, description = "The filter or the time is invalid.", body = Problem),
))]
async fn set_log_level(Json(new): Json<NewLogLevel>) -> Result<Json<LogLevel>, Problem> {
    let filter = level::parse(&new.filter).map_err(invalid)?;
    let time = new.for_seconds.map(|seconds| {
        let time = Duration::try_from_secs_f64(seconds).ok();
        time.filter(|time| !time.is_zero() && *time <= MAX_TIME).ok_or_else(|| {
            invalid(format!("invalid time of {seconds} seconds: expected above 0, up to 30 days"))
        })
    });
    level::set(Some(filter), time.transpose()?);
    Ok(Json(level::get()))
}

/// Returns this node's log to the filter of its settings.
#[utoipa::path(delete, path = "/v1/debug/log", operation_id = "resetDebugLog",
    responses((status = 200, body = LogLevel)))]
async fn reset_log_level() -> Json<LogLevel> {
    level::set(None, None);
    Json(level::get())
}

/// Returns the last 2,000 lines of this node's log, oldest first, with secrets hidden.
#[utoipa::path(get, path = "/v1/debug/log/lines", responses((status = 200, body = Vec<String>)))]
async fn log_lines(State(api): State<Api>) -> Result<Json<Vec<String>>, Problem> {
    let _permit = api.work_permit().await?;
    let lines = move || recent::lines().iter().map(|line| api.redactor.text(line)).collect();
    spawn_blocking(lines).await.map(Json).map_err(Problem::busy)
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
struct Selection {
    /// Only entries of this kind.
    kind: Option<AuditKind>,
    /// The number of entries, 1 to 5,000. Default: 100.
    limit: Option<usize>,
}

/// Returns the newest entries of this node's audit log. Requests that were answered before this one
/// are among them, unless the disk takes more than two seconds.
#[utoipa::path(get, path = "/v1/debug/audit", params(Selection), responses(
    (status = 200, body = AuditLog),
    (status = 422, description = "The limit is out of range.", body = Problem),
    (status = 500, description = "The files can't be read.", body = Problem),
))]
async fn audit(
    State(api): State<Api>,
    Query(Selection { kind, limit }): Query<Selection>,
) -> Result<Json<AuditLog>, Problem> {
    let limit = limit.unwrap_or(100);
    if !(1..=MAX_ENTRIES).contains(&limit) {
        return Err(invalid(format!("invalid limit {limit}: expected 1 to {MAX_ENTRIES}")));
    }
    let _permit = api.work_permit().await?;
    api.audit.read(kind, limit).await.map(Json).map_err(|error| unreadable("the audit log", &error))
}

/// Returns this node's version, and the system that it runs on.
#[utoipa::path(get, path = "/v1/debug/system", responses((status = 200, body = DebugSystem)))]
async fn system(State(api): State<Api>) -> Result<Json<DebugSystem>, Problem> {
    spawn_blocking(move || survey::system(Some(&api.data))).await.map(Json).map_err(Problem::busy)
}

/// Returns the settings that this node started with, with secrets hidden.
#[utoipa::path(get, path = "/v1/debug/settings",
    responses((status = 200, body = Vec<DebugSetting>)))]
async fn settings(State(api): State<Api>) -> Json<Vec<DebugSetting>> {
    Json(api.settings.clone())
}

/// Lists the top of this node's data folder and of its store, with sizes.
#[utoipa::path(get, path = "/v1/debug/files", responses(
    (status = 200, body = Vec<DebugFile>),
    (status = 500, description = "The folder can't be read.", body = Problem),
))]
async fn files(State(api): State<Api>) -> Result<Json<Vec<DebugFile>>, Problem> {
    let _permit = api.work_permit().await?;
    let files = spawn_blocking(move || survey::files(&api.data)).await.map_err(Problem::busy)?;
    files.map(Json).map_err(|error| unreadable("the data folder", &error))
}
