//! Routes for editors that have their own Automerge, such as web pages: they lease a lane, submit
//! changes in it, and follow everybody's changes.

use aether_crdt::{
    ChangeBatch, ChangeError, Document, DocumentError, LaneError, Space,
    document::Template,
    proto::document::{VoidReason, body::Refused},
};
use aether_node_api::{errors::error_chain, problem::Problem};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
    response::sse::{Event, Sse},
};
use data_encoding::{BASE64, HEXLOWER};
use futures::{Stream, StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{change_problem, hex, parse_version, read_problem};
use crate::{
    documents::{Api, cache::templates_of},
    spaces::routes::{open, write_problem},
    users::Caller,
};

/// The size of changes at which an event is complete.
const EVENT_BYTES: usize = 256 << 10;
/// Maximum size of a template, which travels in URLs.
const MAX_TEMPLATE: usize = 4 << 10;

/// A request for a lane.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LaneRequest {
    /// A random name that the editor keeps to itself.
    holder: String,
    /// Whether the lane is to be the caller's for good.
    #[serde(default)]
    lasting: bool,
}

/// A leased lane.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct LaneLease {
    /// The node's feed and the actor slot in hexadecimal, from which actor ids are derived.
    lane: String,
    /// For a lasting lane: the proof that it is the caller's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pass: Option<String>,
}

/// Changes written in a lane.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LaneChanges {
    /// The name under which the lane was leased, unless it is a lasting one.
    holder: Option<String>,
    /// A lasting lane, leased or free.
    lane: Option<String>,
    /// The pass of a leased lasting lane.
    pass: Option<String>,
    /// In place of a lane: the receipts for changes that this node has lost, as by a restore. The
    /// changes keep their authors.
    receipts: Option<Vec<String>>,
    /// Uncompressed Automerge changes in base64, each after its dependencies.
    changes: Vec<String>,
}

/// Changes of a document, sent as the event `changes`.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct ChangesEvent {
    /// Automerge changes in base64, each after its dependencies.
    changes: Vec<String>,
    /// Receipts in base64, with which any writer can return these changes if the node loses them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    receipts: Option<Vec<String>>,
    /// In place of changes: the next part of the saved document, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    snapshot: Option<String>,
    /// The node's version after these changes, or null if the next event continues them.
    version: Option<Vec<String>>,
}

/// What the stream of changes sends.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Streamed {
    Changes(ChangesEvent),
    About {
        generation: u32,
        warning: Option<String>,
        dropped: Vec<String>,
        /// No changes, for clients that take every event for `changes`.
        #[serde(flatten)]
        nothing: ChangesEvent,
    },
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TemplateQuery {
    pub(super) template: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SinceQuery {
    template: Option<String>,
    since: Option<String>,
    #[serde(default)]
    snapshot: bool,
    #[serde(default)]
    receipts: bool,
}

/// Leases a lane, in which an editor with its own Automerge writes to the documents of a space.
/// Responds once the lease is durable on this node. A holder gets the same lane again until the
/// node starts a new feed, as after a restore, or the lease is the oldest of 128. A lasting lane
/// stays valid even then.
#[utoipa::path(post, path = "/v1/spaces/{space}/documents",
    operation_id = "leaseSpaceDocumentLane",
    params(("space" = String, Path, description = "The space's id, or its name.")),
    request_body = LaneRequest,
    responses(
        (status = 200, body = LaneLease),
        (status = 409, description = "No lasting lane is left.", body = Problem),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The lease can't be stored.", body = Problem),
    ))]
pub(super) async fn lease(
    State(api): State<Api>,
    Path(space): Path<String>,
    caller: Caller,
    Json(LaneRequest { holder, lasting }): Json<LaneRequest>,
) -> Result<Json<LaneLease>, Problem> {
    let space = open(&api.spaces, &space).await?;
    if !lasting {
        let lane = space.lease_lane(&holder).await.map_err(lane_problem)?;
        return Ok(Json(LaneLease { lane: HEXLOWER.encode(&lane.to_bytes()), pass: None }));
    }
    let (lane, pass) =
        space.lease_lasting_lane(&holder, caller.guest()).await.map_err(lane_problem)?;
    let pass = Some(HEXLOWER.encode(pass.as_ref()));
    Ok(Json(LaneLease { lane: HEXLOWER.encode(lane.as_bytes()), pass }))
}

/// Adds Automerge changes that were written in a lane, in order, up to the first invalid one.
/// Responds once they are durable on this node. A change that is sent again counts once.
#[utoipa::path(post, path = "/v1/spaces/{space}/documents/{document}/changes",
    operation_id = "submitSpaceDocumentChanges",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
        ("template" = Option<String>, Query,
            description = "The document's first change in base64, or empty if it has no initial \
                content. By default an empty text."),
    ),
    request_body = LaneChanges,
    responses(
        (status = 204),
        (status = 404, description = "No such space.", body = Problem),
        (status = 409, description = "The lane is not the caller's.", body = Problem),
        (status = 424, description = "A lasting lane's change lacks a dependency.", body = Problem),
        (status = 422, description = "Invalid change or template.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The changes can't be stored.", body = Problem),
    ))]
pub(super) async fn submit(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
    Query(TemplateQuery { template }): Query<TemplateQuery>,
    caller: Caller,
    Json(LaneChanges { holder, lane, pass, receipts, changes }): Json<LaneChanges>,
) -> Result<StatusCode, Problem> {
    let template = parse_template(template.as_deref())?;
    let changes = changes.iter().map(|change| decode("change", change));
    let changes = changes.collect::<Result<Vec<_>, _>>()?;
    let space = open(&api.spaces, &space).await?;
    let document = api.documents.open_from(&space, &name, &template);
    caller.introduce(&space).await;
    match (holder, lane, receipts) {
        (Some(holder), None, None) => {
            document
                .for_guest(caller.guest())
                .submit(&holder, changes)
                .await
                .map_err(lane_problem)?;
        }
        (None, Some(lane), None) => {
            let [lane, pass] = [lane, pass.unwrap_or_default()]
                .map(|text| HEXLOWER.decode(text.as_bytes()).unwrap_or_default());
            let lane = space.lasting_lane(lane, &pass, caller.guest()).map_err(lane_problem)?;
            document.submit_in(lane, changes).await.map_err(lasting_problem)?;
        }
        (None, None, Some(receipts)) => {
            let receipts = receipts.iter().map(|receipt| decode("receipt", receipt));
            let receipts = receipts.collect::<Result<Vec<_>, _>>()?;
            document.take_back(receipts, changes).await.map_err(lasting_problem)?;
        }
        _ => return Err(invalid("expected either `holder`, `lane` or `receipts`".to_owned())),
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Streams a document's Automerge changes as server-sent events: first those that a version lacks,
/// then new ones. Each is valid, and durable on this node. The stream ends if the document is
/// deleted.
///
/// An event `about` comes first if there is something to say: its `generation` counts the deleted
/// documents that came before this one, and its `warning` says that the name is in use with another
/// template. With `snapshot`, its `dropped` has the changes of `since` that no longer count.
#[utoipa::path(get, path = "/v1/spaces/{space}/documents/{document}/changes",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
        ("template" = Option<String>, Query,
            description = "The document's first change in base64, or empty if it has no initial \
                content. By default an empty text."),
        ("since" = Option<String>, Query,
            description = "The client's version, as comma-separated change hashes. Unknown ones \
                are ignored."),
        ("snapshot" = Option<bool>, Query,
            description = "Begin with the saved document, if that is smaller than the changes."),
        ("receipts" = Option<bool>, Query,
            description = "Add receipts for the changes that this node has signed."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = ChangesEvent),
        (status = 404, description = "No such space.", body = Problem),
        (status = 422, description = "Invalid version or template.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
pub(super) async fn follow(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
    Query(SinceQuery { template, since, snapshot, receipts }): Query<SinceQuery>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let template = parse_template(template.as_deref())?;
    let since = since.as_deref().filter(|since| !since.is_empty());
    let since = since.map(parse_version).transpose()?.unwrap_or_default();
    let space = open(&api.spaces, &space).await?;
    let document = api.documents.open_from(&space, &name, &template);
    // The first batch may be the entire history.
    let _work = api.work_permit().await?;
    let mut batches = document.changes_since(since.clone()).await.map_err(read_problem)?;
    if snapshot {
        batches = batches.or_snapshot();
    }
    if receipts {
        batches = batches.with_receipts();
    }
    let first = batches.next().await.map_err(follow_problem)?;
    let later = stream::unfold(batches, |mut batches| async move {
        Some((batches.next().await.ok()?, batches))
    });
    let events = stream::iter([first]).chain(later).flat_map(|batch| stream::iter(split(batch)));
    let events = events.map(|event| ("changes", Streamed::Changes(event)));
    let dropped =
        document.dropped(if snapshot { since } else { Vec::new() }).await.map_err(read_problem)?;
    let about = about(&space, &document, hex(&dropped)).await.map(|event| ("about", event));
    Ok(api.events(permit, stream::iter(about).chain(events)))
}

/// A batch waits until other editors' changes are synced. If those are rolled back, as when the
/// node's role changes, the reader has done nothing wrong and should ask again.
fn follow_problem(error: ChangeError) -> Problem {
    match error {
        ChangeError::Write(_) | ChangeError::Refused(_) => {
            Problem::busy("edits of the document were just rolled back: try again")
        }
        error => change_problem(error),
    }
}

async fn about(space: &Space, document: &Document, dropped: Vec<String>) -> Option<Streamed> {
    let generation = document.generation();
    let name = document.name();
    let has_namesake = match templates_of(space, name).await {
        Ok(all) => all.iter().any(|other| other != document.template()),
        // A document of that name has no recorded template, and may be this one.
        Err(_) => {
            matches!(document.check_template().await, Err(DocumentError::OtherTemplate { .. }))
        }
    };
    let warning = has_namesake.then(|| {
        format!(
            "the name {name:?} also has a document with other initial content: to open that one, \
             keep its initial content, and add new fields by editing it"
        )
    });
    let nothing = ChangesEvent::default();
    (generation > 0 || warning.is_some() || !dropped.is_empty()).then_some(Streamed::About {
        dropped,
        generation,
        warning,
        nothing,
    })
}

fn split(batch: ChangeBatch) -> Vec<ChangesEvent> {
    let part = |bytes| ChangesEvent { snapshot: Some(BASE64.encode(bytes)), ..Default::default() };
    let saved = batch.snapshot.unwrap_or_default();
    let mut events: Vec<_> = saved.chunks(EVENT_BYTES).map(part).collect();
    let mut event = events.pop().unwrap_or_default();
    let mut bytes = 0;
    for change in batch.changes {
        if bytes >= EVENT_BYTES {
            events.push(std::mem::take(&mut event));
            bytes = 0;
        }
        bytes += change.bytes.len();
        event.changes.push(BASE64.encode(&change.bytes));
    }
    let receipts = batch.receipts.iter().map(|receipt| BASE64.encode(receipt));
    event.receipts = (!batch.receipts.is_empty()).then(|| receipts.collect());
    event.version = Some(hex(&batch.version));
    events.push(event);
    events
}

pub(super) fn parse_template(text: Option<&str>) -> Result<Template, Problem> {
    let Some(text) = text else { return Ok(Template::text()) };
    let change = decode("template", text)?;
    match change.len() {
        0 => Ok(Template::empty()),
        1..=MAX_TEMPLATE => Template::from_change(&change)
            .map_err(|error| invalid(format!("invalid template: {}", error_chain(&error)))),
        len => {
            Err(invalid(format!("template too large: {len} bytes, the limit is {MAX_TEMPLATE}")))
        }
    }
}

fn decode(what: &str, text: &str) -> Result<Vec<u8>, Problem> {
    let decoded = BASE64.decode(text.as_bytes());
    decoded.map_err(|error| invalid(format!("invalid {what}: expected base64: {error}")))
}

fn invalid(detail: String) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
}

fn lasting_problem(error: LaneError) -> Problem {
    match error {
        LaneError::Refused { source: Refused::Void(VoidReason::Dep(_)), .. } => {
            Problem::new(StatusCode::FAILED_DEPENDENCY, error_chain(&error))
        }
        error => lane_problem(error),
    }
}

fn lane_problem(error: LaneError) -> Problem {
    match error {
        LaneError::Lease(error) => write_problem(error),
        LaneError::Change(error) => change_problem(error),
        LaneError::NotLeased | LaneError::AllLeased | LaneError::Foreign => {
            Problem::new(StatusCode::CONFLICT, error.to_string())
        }
        error => invalid(error_chain(&error)),
    }
}

#[cfg(test)]
mod tests {
    use aether_crdt::WriteFailed;

    use super::*;

    #[test]
    fn a_reader_may_ask_again_after_another_editors_write_has_failed() {
        assert_eq!(follow_problem(ChangeError::Write(WriteFailed::Outrun)).status, 503);
    }
}
