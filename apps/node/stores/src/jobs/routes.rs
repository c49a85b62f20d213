//! Job routes. A role lets a client ask, but only a job's signature makes a worker run it.

use aether_jobs::{Consent, Error, JobOutput, SignedJob};
use aether_mesh::access::Role;
use aether_node_api::{
    jobs::{Job, JobBlob, JobDraft, JobNode, NewJob, NewJobDraft, texts},
    problem::Problem,
};
use aether_node_frame::{
    server::{
        Binary, Input, Routes, Tag, When, binary, body::BodyReader, chunks, params::deadline,
        parse_peer,
    },
    typed,
};
use axum::{
    Json,
    body::Body,
    extract::{Path, Query, State},
    http::StatusCode,
};
use data_encoding::BASE64;
use serde::Deserialize;
use tokio::{sync::OwnedSemaphorePermit, time::sleep};
use utoipa_axum::routes;

use super::{Api, cli::job_id};
use crate::queues::routes::consistency::{Consistency, Read};

const TAG: Tag = Tag {
    name: "jobs",
    description: "MapReduce jobs. They need a broker in the mesh, but not on this node.",
    errors: &[
        (When::Always, "403", "The token's role or the job's key isn't allowed."),
        (When::Always, "404", "Not found."),
        (When::Always, "409", "The request doesn't fit the state of the job or of the mesh."),
        (When::Always, "422", "The request is invalid."),
        (When::Always, "503", "No broker answers. A write may have taken effect."),
        (When::Always, "507", "A disk or the broker is full."),
    ],
};

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(status))
        .reader(routes!(result))
        .reader(routes!(part))
        .reader(routes!(nodes))
        .with(Role::Writer, Input::LARGE, routes!(prepare))
        .with(Role::Writer, Input::STREAMED, routes!(stage))
        .with(Role::Writer, Input::LARGE, routes!(submit))
        .writer(routes!(cancel))
        .writer(routes!(delete))
        .admin(routes!(forget))
}

fn decode(field: &str, text: &str) -> Result<Vec<u8>, Error> {
    let invalid = |error| Error::Invalid(format!("invalid base64 in `{field}`: {error}"));
    BASE64.decode(text.as_bytes()).map_err(invalid)
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Path)]
struct JobPath {
    /// The job's id.
    job: String,
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct WaitQuery {
    /// Answer when the job has ended, or else after this many seconds.
    wait_seconds: Option<f64>,
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct ConsentQuery {
    /// The signed consent of the job's owner, in base64. A member of the broker needs none.
    consent: Option<String>,
}

impl ConsentQuery {
    fn parse(self) -> Result<Option<Consent>, Error> {
        self.consent.map(|text| Consent::from_bytes(&decode("consent", &text)?)).transpose()
    }
}

/// Lists the newest 500 jobs. It has every job that was accepted before this request, unless
/// `stale` is set, which only a member of the broker can answer.
#[utoipa::path(get, path = "/v1/jobs", params(Consistency),
    responses((status = 200, body = Vec<Job>)))]
async fn list(State(api): State<Api>, Query(reads): Query<Consistency>) -> Read<Vec<Job>> {
    let jobs = if reads.is_stale() { api.jobs.list_local().await } else { api.jobs.list().await };
    Ok((reads, Json(jobs?.into_iter().map(Job::from).collect())))
}

/// Returns a job's progress or outcome. The state is linearizable.
#[utoipa::path(get, path = "/v1/jobs/{job}", params(JobPath, WaitQuery),
    responses((status = 200, body = Job)))]
async fn status(
    State(api): State<Api>,
    Path(JobPath { job }): Path<JobPath>,
    Query(WaitQuery { wait_seconds }): Query<WaitQuery>,
) -> Result<Json<Job>, Problem> {
    let id = job_id(&job)?;
    if let Some(wait) = wait_seconds.map(deadline).filter(|wait| !wait.is_zero()) {
        let mut shutdown = api.shutdown();
        tokio::select! {
            status = api.jobs.finished(id) => return Ok(Json(status?.into())),
            () = sleep(wait) => {}
            () = shutdown.wait() => {}
        }
    }
    Ok(Json(api.jobs.status(id).await?.into()))
}

/// Returns a job's result as one text, which never changes. If the node can't send all of it, it
/// aborts the response.
#[utoipa::path(get, path = "/v1/jobs/{job}/result", params(JobPath),
    responses((status = 200, content_type = "application/octet-stream", body = Vec<u8>)))]
async fn result(
    State(api): State<Api>,
    Path(JobPath { job }): Path<JobPath>,
) -> Result<Binary<Body>, Problem> {
    let permit = api.transfer_permit().await?;
    Ok(text(api.jobs.output(job_id(&job)?).await?, permit))
}

/// Returns one part of a job's result as text: the output of a reduce, or else of a map.
#[utoipa::path(get, path = "/v1/jobs/{job}/parts/{part}", operation_id = "getJobPart",
    params(JobPath, ("part" = u32, Path, description = "The part's number, from 0.")),
    responses((status = 200, content_type = "application/octet-stream", body = Vec<u8>)))]
async fn part(
    State(api): State<Api>,
    Path((job, part)): Path<(String, u32)>,
) -> Result<Binary<Body>, Problem> {
    let permit = api.transfer_permit().await?;
    Ok(text(api.jobs.output_part(job_id(&job)?, part).await?, permit))
}

fn text(output: JobOutput, permit: OwnedSemaphorePermit) -> Binary<Body> {
    binary(Body::from_stream(chunks::written_by(move |out| {
        let _permit = permit;
        output.write_to(out)
    })))
}

/// Checks that a job could run, and gives it an id. Nothing is stored.
#[utoipa::path(post, path = "/v1/jobs/drafts", request_body = NewJobDraft,
    responses((status = 200, body = JobDraft)))]
async fn prepare(
    State(api): State<Api>,
    Json(NewJobDraft { job, key }): Json<NewJobDraft>,
) -> Result<Json<JobDraft>, Problem> {
    let job = aether_jobs::Job::from_bytes(&decode("job", &job)?)?;
    let draft = api.jobs.prepare(&job, typed::hex_id(&key).parse()?).await?;
    Ok(Json(JobDraft { id: draft.id.to_string(), coordinators: texts(draft.coordinators) }))
}

/// Stores a packed split or a file on this node, for a job that will be submitted here.
#[utoipa::path(post, path = "/v1/jobs/{job}/blobs", params(JobPath),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 200, body = JobBlob)))]
async fn stage(
    State(api): State<Api>,
    Path(JobPath { job }): Path<JobPath>,
    body: Body,
) -> Result<Json<JobBlob>, Problem> {
    let id = job_id(&job)?;
    let _permit = api.transfer_permit().await?;
    let mut body = body.into_data_stream();
    let (reader, feeding) = BodyReader::new(&mut body);
    let (fed, staged) = tokio::join!(feeding, api.jobs.stage(id, reader));
    fed?;
    let blob = staged?;
    Ok(Json(JobBlob { id: blob.id().to_string(), size: blob.size() }))
}

/// Submits a signed job. Responds once a majority of the broker has synced it. Submitting it again
/// has no effect.
#[utoipa::path(post, path = "/v1/jobs", request_body = NewJob,
    responses((status = 200, body = Job)))]
async fn submit(State(api): State<Api>, Json(job): Json<NewJob>) -> Result<Json<Job>, Problem> {
    let signed = SignedJob::from_bytes(&decode("signed", &job.signed)?)?;
    Ok(Json(api.jobs.submit(&signed).await?.into()))
}

/// Cancels a job, unless it has ended. Linearizable: the response says how the job ended.
#[utoipa::path(post, path = "/v1/jobs/{job}/cancel", params(JobPath, ConsentQuery),
    responses((status = 200, body = Job)))]
async fn cancel(
    State(api): State<Api>,
    Path(JobPath { job }): Path<JobPath>,
    Query(consent): Query<ConsentQuery>,
) -> Result<Json<Job>, Problem> {
    Ok(Json(api.jobs.cancel(job_id(&job)?, consent.parse()?).await?.into()))
}

/// Deletes the result of a job that has ended. Linearizable; the nodes remove their copies
/// afterwards.
#[utoipa::path(delete, path = "/v1/jobs/{job}/result", params(JobPath, ConsentQuery),
    responses((status = 200, body = Job)))]
async fn delete(
    State(api): State<Api>,
    Path(JobPath { job }): Path<JobPath>,
    Query(consent): Query<ConsentQuery>,
) -> Result<Json<Job>, Problem> {
    Ok(Json(api.jobs.delete(job_id(&job)?, consent.parse()?).await?.into()))
}

/// Lists the workers that answer now, and the absent nodes that have shared a folder.
#[utoipa::path(get, path = "/v1/jobs/nodes", responses((status = 200, body = Vec<JobNode>)))]
async fn nodes(State(api): State<Api>) -> Result<Json<Vec<JobNode>>, Problem> {
    let nodes = api.jobs.nodes().await?.into_iter();
    Ok(Json(nodes.map(|(node, offer)| JobNode::new(node, offer)).collect()))
}

/// Forgets an absent node's shared folders, so that later jobs don't wait for it. Linearizable.
/// Only a member of the broker does this.
#[utoipa::path(delete, path = "/v1/jobs/nodes/{node}",
    params(("node" = String, Path, description = "The node's peer id.")),
    responses((status = 204)))]
async fn forget(State(api): State<Api>, Path(node): Path<String>) -> Result<StatusCode, Problem> {
    api.jobs.forget(parse_peer(&node)?.into()).await?;
    Ok(StatusCode::NO_CONTENT)
}
