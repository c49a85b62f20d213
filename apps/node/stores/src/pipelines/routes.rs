//! Pipeline routes. A role lets a client ask, but only a signature makes a member run a pipeline.

use aether_jobs::{
    Error,
    pipelines::{Output, SignedPipeline},
};
use aether_mesh::{access::Role, memory::Reservation};
use aether_node_api::problem::Problem;
use aether_node_frame::server::{Input, Routes, Tag, When, params::last_event_id};
use aether_queue::streams::Start;
use axum::{
    Json,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode},
    response::{IntoResponse as _, Response},
};
use data_encoding::BASE64;
use futures::{StreamExt as _, stream};
use serde::Deserialize;
use utoipa_axum::routes;

use super::{
    Api,
    types::{NewPipeline, Pipeline, PipelineDraft, PipelineMessage},
};
use crate::queues::routes::consistency::{Consistency, Read};

const TAG: Tag = Tag {
    name: "pipelines",
    description: "Filters and windows over streams, on a member of the broker. A request sees all \
                  that was committed before it, except with `stale`.",
    errors: &[
        (When::Always, "403", "The token's role or the pipeline's key isn't allowed."),
        (When::Always, "404", "No such pipeline, or the node isn't a member of a broker."),
        (When::Always, "409", "The name or the subject is taken."),
        (When::Always, "422", "The request is invalid."),
        (When::Always, "503", "The broker doesn't answer. A write may have taken effect."),
        (When::Always, "507", "The broker is full."),
    ],
};

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(status))
        .reader(routes!(results))
        .reader(routes!(rejected))
        .writer(routes!(prepare))
        .with(Role::Writer, Input::LARGE, routes!(create))
        .writer(routes!(delete))
}

/// Lists the pipelines, ordered by name.
#[utoipa::path(get, path = "/v1/pipelines", params(Consistency),
    responses((status = 200, body = Vec<Pipeline>)))]
async fn list(State(api): State<Api>, Query(reads): Query<Consistency>) -> Read<Vec<Pipeline>> {
    let _permit = api.work_permit().await?;
    let pipelines = &api.pipelines;
    let all = if reads.is_stale() { pipelines.list_local().await } else { pipelines.list().await };
    Ok((reads, Json(all?.into_iter().map(Pipeline::from).collect())))
}

/// Returns a pipeline's progress. A member that has died is shown until its lease ends.
#[utoipa::path(get, path = "/v1/pipelines/{pipeline}", params(("pipeline" = String, Path)),
    responses((status = 200, body = Pipeline)))]
async fn status(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<Pipeline>, Problem> {
    Ok(Json(api.pipelines.status(&name).await?.into()))
}

/// Returns an id to sign a pipeline for.
#[utoipa::path(post, path = "/v1/drafts/pipelines", operation_id = "preparePipeline",
    responses((status = 200, body = PipelineDraft)))]
async fn prepare(State(api): State<Api>) -> Json<PipelineDraft> {
    Json(PipelineDraft { id: api.pipelines.prepare().await.to_string() })
}

/// Creates a pipeline, unless the same key has already created it with the same settings.
#[utoipa::path(post, path = "/v1/pipelines", request_body = NewPipeline,
    responses((status = 200, body = Pipeline)))]
async fn create(
    State(api): State<Api>,
    Json(new): Json<NewPipeline>,
) -> Result<Json<Pipeline>, Problem> {
    let invalid = |error| Error::Invalid(format!("invalid base64 in `signed`: {error}"));
    let bytes = BASE64.decode(new.signed.as_bytes()).map_err(invalid)?;
    Ok(Json(api.pipelines.submit(&SignedPipeline::from_bytes(&bytes)?).await?.into()))
}

/// Deletes a pipeline with its open windows and its results.
#[utoipa::path(delete, path = "/v1/pipelines/{pipeline}", params(("pipeline" = String, Path)),
    responses((status = 204)))]
async fn delete(State(api): State<Api>, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    api.pipelines.delete(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct After {
    /// The sequence number after which to start, unless `Last-Event-ID` has one. 0 gives all
    /// stored messages. Default: -1, which starts with the newest.
    after: Option<i64>,
}

impl After {
    fn start(&self, headers: &HeaderMap) -> Result<Start, Problem> {
        let after = last_event_id(headers)?.or_else(|| self.after?.try_into().ok());
        Ok(after.map_or(Start::Last, |after| Start::Sequence(after.saturating_add(1))))
    }
}

/// Streams the results as server-sent events, each once, until the pipeline is deleted. An event's
/// id is its sequence number, which is the same on every member.
#[utoipa::path(get, path = "/v1/pipelines/{pipeline}/results",
    params(("pipeline" = String, Path), After),
    responses((status = 200, content_type = "text/event-stream", body = PipelineMessage)))]
async fn results(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(after): Query<After>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    follow(&api, &name, Output::Results, after.start(&headers)?).await
}

/// Streams the events that were set aside, and the gaps in the source, like the results.
#[utoipa::path(get, path = "/v1/pipelines/{pipeline}/rejected",
    params(("pipeline" = String, Path), After),
    responses((status = 200, content_type = "text/event-stream", body = PipelineMessage)))]
async fn rejected(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(after): Query<After>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    follow(&api, &name, Output::Rejected, after.start(&headers)?).await
}

async fn follow(api: &Api, name: &str, output: Output, start: Start) -> Result<Response, Problem> {
    let permit = api.stream_permit()?;
    let reader = api.pipelines.follow(name, output, start).await?;
    let batches = stream::unfold(reader, |mut reader| async move {
        let batch = reader.next().await.ok()?;
        // Slow clients hold their batches. Without room the response ends, and the client resumes.
        let mut memory = Reservation::default();
        memory.grow(batch.iter().map(|message| 2 * message.payload.len()).sum()).ok()?;
        let holds_memory = move |_: &_| _ = &memory;
        Some((stream::iter(batch).inspect(holds_memory), reader))
    });
    let messages = batches.flatten().map(PipelineMessage::from);
    let events = messages.map(|message| (Some(message.sequence), "message", message));
    Ok(api.events_with_ids(permit, None, events).into_response())
}
