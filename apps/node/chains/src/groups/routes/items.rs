//! Routes that read and write the entries of a group's registry.

use std::time::Duration;

use aether_consensus::{Applied, SubmitError, View};
use aether_node_api::{
    groups::{GroupChange, GroupEntry, GroupExpected, GroupPage, GroupSum, GroupSwap},
    problem::Problem,
};
use aether_node_frame::server::{json::ExactJson, params};
use aether_registry::{Change, Command, Entry, Expected, Refused, Registry, query};
use aether_tables::exact_json;
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;
use serde_json::Value;

use super::{group_problem, submit_problem};
use crate::groups::Api;

/// Default number of entries per page.
const DEFAULT_ENTRIES: usize = 100;

/// Maximum number of entries per page.
const MAX_ENTRIES: usize = 1000;

/// Default time allowed for reaching consensus.
const DEADLINE: Duration = Duration::from_secs(10);

/// Query parameters of a read.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ReadQuery {
    pub(super) local: bool,
    pub(super) deadline_seconds: Option<f64>,
}

/// Query parameters of a paginated read.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PageQuery {
    local: bool,
    deadline_seconds: Option<f64>,
    prefix: String,
    after: Option<String>,
    limit: Option<usize>,
}

/// Query parameters of a write.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct WriteQuery {
    pub(super) deadline_seconds: Option<f64>,
}

/// Returns the entry at a name. The read is linearizable and needs a quorum of validators; with
/// `local` it returns this node's state, which may be stale.
#[utoipa::path(get, path = "/v1/groups/{group}/items/{name}",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded, at most 256 bytes."),
        ("local" = Option<bool>, Query, description = "Read this node's state only."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    responses(
        (status = 200, body = GroupEntry),
        (status = 404, description = "No such group or name.", body = Problem),
        (status = 409, description = "The group hasn't started, or its name is ambiguous.",
            body = Problem),
        (status = 504, description = "No quorum answered in time.", body = Problem),
    ))]
pub(super) async fn value(
    State(api): State<Api>,
    Path((group, name)): Path<(String, String)>,
    Query(ReadQuery { local, deadline_seconds }): Query<ReadQuery>,
) -> Result<Json<GroupEntry>, Problem> {
    let wanted = name.clone();
    let found = read_state(&api, &group, local, deadline_seconds, move |_, view| {
        query::entry(view, &wanted)
    });
    let missing = || Problem::new(StatusCode::NOT_FOUND, format!("entry {name:?} not found"));
    found.await?.map(|entry| Json(api_entry(name.clone(), entry))).ok_or_else(missing)
}

/// Lists the entries whose names have a prefix. Each page is a consistent snapshot, and
/// linearizable unless `local` is set. Reads all matching names, however small the page.
#[utoipa::path(get, path = "/v1/groups/{group}/items",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("prefix" = Option<String>, Query, description = "Only names with this prefix."),
        ("after" = Option<String>, Query, description = "The previous page's `next`."),
        ("limit" = Option<usize>, Query, description = "100 by default, 1,000 at most."),
        ("local" = Option<bool>, Query, description = "Read this node's state only."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    responses(
        (status = 200, body = GroupPage),
        (status = 404, description = "No such group.", body = Problem),
        (status = 409, description = "The group hasn't started, or its name is ambiguous.",
            body = Problem),
        (status = 504, description = "No quorum answered in time.", body = Problem),
    ))]
pub(super) async fn page(
    State(api): State<Api>,
    Path(group): Path<String>,
    Query(PageQuery { local, deadline_seconds, prefix, after, limit }): Query<PageQuery>,
) -> Result<Json<GroupPage>, Problem> {
    let limit = params::page_limit(limit.unwrap_or(DEFAULT_ENTRIES), MAX_ENTRIES);
    let page = read_state(&api, &group, local, deadline_seconds, move |_, view| {
        let is_after =
            |(name, _): &(String, Entry)| after.as_ref().is_none_or(|after| name > after);
        let mut found = query::entries(view, &prefix).filter(is_after);
        let entries: Vec<_> = found.by_ref().take(limit).collect();
        let last = entries.last().map(|(name, _)| name.clone());
        (view.height(), entries, last.filter(|_| found.next().is_some()))
    });
    let (height, entries, next) = page.await?;
    let entries = entries.into_iter().map(|(name, entry)| api_entry(name, entry)).collect();
    Ok(Json(GroupPage { height, entries, next }))
}

/// Sets a name to any JSON value of at most 16 KiB. Responds once the write is final. A write that
/// times out may still take effect within a minute.
#[utoipa::path(put, path = "/v1/groups/{group}/items/{name}",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded, at most 256 bytes."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    request_body = Value,
    responses(
        (status = 200, body = GroupChange),
        (status = 404, description = "No such group.", body = Problem),
        (status = 409, description = "The group hasn't started, or its name is ambiguous.",
            body = Problem),
        (status = 422,
            description = "The name or the value is too long, or a number can't be stored \
                exactly.", body = Problem),
        (status = 504, description = "No quorum agreed in time.", body = Problem),
        (status = 507, description = "The registry is full.", body = Problem),
    ))]
pub(super) async fn put(
    State(api): State<Api>,
    Path((group, name)): Path<(String, String)>,
    Query(query): Query<WriteQuery>,
    ExactJson(value): ExactJson<Value>,
) -> Result<Json<GroupChange>, Problem> {
    submit(&api, &group, &query, &name, |name| Command::Put { name, value: value.to_string() })
        .await
}

/// Removes a name. Succeeds even if the name doesn't exist.
#[utoipa::path(delete, path = "/v1/groups/{group}/items/{name}",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded, at most 256 bytes."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    responses(
        (status = 200, body = GroupChange),
        (status = 404, description = "No such group.", body = Problem),
        (status = 409, description = "The group hasn't started, or its name is ambiguous.",
            body = Problem),
        (status = 504, description = "No quorum agreed in time.", body = Problem),
    ))]
pub(super) async fn remove(
    State(api): State<Api>,
    Path((group, name)): Path<(String, String)>,
    Query(query): Query<WriteQuery>,
) -> Result<Json<GroupChange>, Problem> {
    submit(&api, &group, &query, &name, |name| Command::Remove { name }).await
}

/// Compare-and-swap: sets or removes a name if its entry is as expected. Among concurrent attempts,
/// one succeeds. `is_done` reports success, and `before` holds the previous entry.
#[utoipa::path(post, path = "/v1/groups/{group}/items/{name}/swap",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded, at most 256 bytes."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    request_body = GroupSwap,
    responses(
        (status = 200, body = GroupChange),
        (status = 404, description = "No such group.", body = Problem),
        (status = 409, description = "The group hasn't started, or its name is ambiguous.",
            body = Problem),
        (status = 422,
            description = "The name or the value is too long, or a number can't be stored \
                exactly.", body = Problem),
        (status = 504, description = "No quorum agreed in time.", body = Problem),
        (status = 507, description = "The registry is full.", body = Problem),
    ))]
pub(super) async fn swap(
    State(api): State<Api>,
    Path((group, name)): Path<(String, String)>,
    Query(query): Query<WriteQuery>,
    ExactJson(GroupSwap { expected, value }): ExactJson<GroupSwap>,
) -> Result<Json<GroupChange>, Problem> {
    let expected = match expected {
        GroupExpected::Nothing => Expected::Nothing,
        GroupExpected::Version(version) => Expected::Version(version),
        GroupExpected::Value(value) => Expected::Value(value.to_string()),
    };
    let value = value.map(|value| value.to_string());
    submit(&api, &group, &query, &name, |name| Command::Swap { name, expected, value }).await
}

/// Adds to the integer at a name; a missing entry counts as 0. An addition that times out may still
/// be applied, so use `swap` if you need to know the outcome.
#[utoipa::path(post, path = "/v1/groups/{group}/items/{name}/add", operation_id = "addToGroupItem",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded, at most 256 bytes."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    request_body = GroupSum,
    responses(
        (status = 200, body = GroupChange),
        (status = 404, description = "No such group.", body = Problem),
        (status = 409,
            description = "The group hasn't started or its name is ambiguous; or the value isn't \
                an integer, or the sum overflows 64 bits.", body = Problem),
        (status = 504, description = "No quorum agreed in time.", body = Problem),
    ))]
pub(super) async fn add(
    State(api): State<Api>,
    Path((group, name)): Path<(String, String)>,
    Query(query): Query<WriteQuery>,
    Json(GroupSum { add }): Json<GroupSum>,
) -> Result<Json<GroupChange>, Problem> {
    submit(&api, &group, &query, &name, |name| Command::Add { name, add }).await
}

/// Queries a group's registry. Fails while the registry is being restored.
pub(super) async fn read_state<T: Send + 'static>(
    api: &Api,
    group: &str,
    local: bool,
    deadline: Option<f64>,
    ask: impl FnOnce(&Registry, &View<'_>) -> T + Send + 'static,
) -> Result<T, Problem> {
    let joined = api.groups.get(group).await.map_err(group_problem)?;
    let group = joined.registry().map_err(group_problem)?;
    let ask = |registry: &Registry, view: &View<'_>| {
        registry.next_part(view).is_none().then(|| ask(registry, view))
    };
    let answer = match local {
        true => group.query_local(ask).await.map_err(submit_problem)?,
        false => with_deadline(deadline, group.query(ask)).await?,
    };
    answer.ok_or_else(|| refusal_problem(&Refused::Restoring))
}

pub(crate) async fn with_deadline<T>(
    deadline: Option<f64>,
    answer: impl Future<Output = Result<T, SubmitError>>,
) -> Result<T, Problem> {
    let deadline = deadline.map_or(DEADLINE, params::deadline);
    let answered = tokio::time::timeout(deadline, answer).await;
    answered.unwrap_or(Err(SubmitError::Expired)).map_err(submit_problem)
}

async fn submit(
    api: &Api,
    group: &str,
    query: &WriteQuery,
    name: &str,
    command: impl FnOnce(String) -> Command,
) -> Result<Json<GroupChange>, Problem> {
    let joined = api.groups.get(group).await.map_err(group_problem)?;
    let group = joined.registry().map_err(group_problem)?;
    let command = command(name.to_owned());
    let applied = with_deadline(query.deadline_seconds, group.submit(&command)).await?;
    let Applied { height, index, reply, .. } = applied;
    let (is_done, before, after) = match reply {
        Ok(Change { before, after, .. }) => (true, before, after),
        Err(Refused::Differs { found }) => (false, found.clone(), found),
        Err(refused) => return Err(refusal_problem(&refused)),
    };
    let convert = |entry| api_entry(name.to_owned(), entry);
    let before = before.map(convert);
    let after = after.map(convert);
    Ok(Json(GroupChange { is_done, before, after, height, index }))
}

pub(super) fn refusal_problem(refused: &Refused) -> Problem {
    let status = match refused {
        Refused::Full => StatusCode::INSUFFICIENT_STORAGE,
        Refused::Restoring => StatusCode::SERVICE_UNAVAILABLE,
        Refused::NoInteger { .. } | Refused::Overflow { .. } | Refused::Ballot(_) => {
            StatusCode::CONFLICT
        }
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Problem::new(status, refused)
}

fn api_entry(name: String, entry: Entry) -> GroupEntry {
    let Entry { version, height, value, .. } = entry;
    GroupEntry { name, value: json(value), version, height }
}

/// Parses a stored value. Invalid JSON, which only a Byzantine member would submit, is returned as
/// a string.
pub(super) fn json(text: String) -> Value {
    exact_json::value(text.as_bytes()).unwrap_or(Value::String(text))
}
