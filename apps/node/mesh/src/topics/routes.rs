//! Topic routes. Messages are text: a CBOR text string on the wire, a `Topic<String>` in Rust.

pub(crate) mod cache;
mod events;
mod inspection;
mod lines;

use std::{pin::pin, time::Duration};

use aether_mesh::{MAX_MESSAGE, PublishError, Topic, TopicError, access::Role, traces};
use aether_node_api::{
    problem::Problem,
    topics::{Published, TopicEvent, Topics},
};
use aether_node_frame::server::{
    Input, Routes, Shutdown, Tag,
    limiter::{self, Limiter},
    media,
};
use axum::{
    Json,
    body::{Body, to_bytes},
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode, header},
    middleware,
    response::sse::{Event, Sse},
};
use futures::Stream;
use serde::Deserialize;
use utoipa_axum::{router::UtoipaMethodRouterExt as _, routes};

use self::lines::{LineError, Lines};
use super::Api;

/// Maximum wait for neighbours that a client may request.
const MAX_WAIT: Duration = Duration::from_secs(3600);

/// Minimum wait for outbox capacity.
const MIN_WAIT: Duration = Duration::from_secs(1);

/// Maximum length of a client id, in bytes.
const MAX_CLIENT_ID: usize = 255;

/// Maximum concurrent publish requests; further ones wait.
const MAX_PUBLISHING: usize = 64;

const TAG: Tag = Tag::new("topics", "Publish/subscribe messaging.");

pub(super) fn table() -> Routes {
    // Publish requests have their own limiter, so that a burst of single-message requests queues
    // there.
    let publishing = routes!(publish)
        .layer(middleware::map_request(media::json_as_ndjson))
        .layer(middleware::from_fn_with_state(Limiter::new(MAX_PUBLISHING), limiter::limit));
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(subscribe))
        .reader(routes!(inspection::status))
        .reader(routes!(inspection::arrivals))
        .with(Role::Writer, Input::STREAMED, publishing)
}

/// Lists the topics that the node has joined.
#[utoipa::path(get, path = "/v1/topics", responses(
    (status = 200, body = Topics),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn list(State(api): State<Api>) -> Result<Json<Topics>, Problem> {
    Ok(Json(Topics { topics: api.node().topics_joined().await? }))
}

/// Query parameters for publishing.
#[derive(Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PublishQuery {
    wait_neighbours: usize,
    timeout_seconds: f64,
    client_id: Option<String>,
}

impl Default for PublishQuery {
    fn default() -> Self {
        Self { wait_neighbours: 0, timeout_seconds: 30.0, client_id: None }
    }
}

impl PublishQuery {
    fn timeout(&self) -> Duration {
        // An invalid duration counts as zero.
        Duration::try_from_secs_f64(self.timeout_seconds).unwrap_or_default().min(MAX_WAIT)
    }
}

/// Query parameters that filter locally published messages.
#[derive(Debug, Deserialize)]
#[serde(default)]
pub(super) struct SubscribeQuery {
    client_id: Option<String>,
    echo: bool,
}

impl Default for SubscribeQuery {
    fn default() -> Self {
        Self { client_id: None, echo: true }
    }
}

/// Opens a topic on behalf of the client with the given id.
async fn open(api: &Api, name: &str, client: Option<&str>) -> Result<Topic<String>, Problem> {
    if let Some(id) = client.filter(|id| id.is_empty() || id.len() > MAX_CLIENT_ID) {
        let detail =
            format!("invalid client_id: {} bytes, expected 1 to {MAX_CLIENT_ID}", id.len());
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail));
    }
    let topic = api.topics.open(api.node(), name).await.map_err(topic_problem)?;
    Ok(match client {
        Some(id) => topic.client_id(id),
        None => topic,
    })
}

/// Publishes messages.
///
/// The body is one message as `text/plain`, or any number as `application/x-ndjson`, with one JSON
/// string per line. Lines are published as they arrive, with backpressure from the topic's outbox,
/// so a request can stay open indefinitely while the topic has a subscriber. Until another node
/// subscribes, messages wait in the outbox, which holds 4 MiB. Subscribers on this node receive
/// them immediately and aren't counted in `neighbours`.
///
/// Publishing joins the topic. The 32 topics most recently used through the API stay joined.
#[utoipa::path(post, path = "/v1/topics/{name}/messages", operation_id = "publishTopicMessages",
    params(
        ("name" = String, Path, description = "The topic's name, 1 to 255 bytes."),
        ("wait_neighbours" = Option<usize>, Query,
            description = "Wait until this many connected nodes subscribe to the topic; 0 by \
                default."),
        ("timeout_seconds" = Option<f64>, Query,
            description = "Seconds to wait for neighbours, and for outbox capacity for each \
                message while no other node subscribes: 30 by default, 3600 at most."),
        ("client_id" = Option<String>, Query,
            description = "The publisher's id, 1 to 255 bytes. Subscribers on this node with the \
                same id don't receive the messages."),
    ),
    request_body(
        description = "One message as a JSON string or as text, or a JSON string on each line.",
        content(
            (String = "application/json"),
            (String = "text/plain"),
            (String = "application/x-ndjson"),
        ),
    ),
    responses(
        (status = 200, body = Published),
        (status = 413, description = "A message exceeds 16 MiB, or a line exceeds 393,218 bytes.",
            body = Problem),
        (status = 415, description = "Unsupported content type.", body = Problem),
        (status = 422, description = "Invalid name, or a line isn't a JSON string.",
            body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 504, description = "Timed out waiting for neighbours or outbox capacity.",
            body = Problem),
    ))]
async fn publish(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(query): Query<PublishQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Published>, Problem> {
    let kind = BodyKind::from_headers(&headers)?;
    let topic = open(&api, &name, query.client_id.as_deref()).await?;
    // A trace's context makes each message larger, so the operator decides.
    let topic = if traces::is_installed() { topic.traced() } else { topic };
    let mut shutdown = api.shutdown();
    wait(&topic, &query, &mut shutdown).await?;
    let published = match kind {
        BodyKind::One => publish_one(&topic, body, query.timeout(), &mut shutdown).await?,
        BodyKind::Lines => publish_lines(&topic, body, query.timeout(), &mut shutdown).await?,
    };
    Ok(Json(Published { published, neighbours: topic.neighbours() }))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyKind {
    One,
    Lines,
}

impl BodyKind {
    fn from_headers(headers: &HeaderMap) -> Result<Self, Problem> {
        let value = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        match value.and_then(|value| value.split(';').next()).map(str::trim) {
            Some("text/plain") => Ok(Self::One),
            Some("application/x-ndjson") => Ok(Self::Lines),
            _ => Err(Problem::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "unsupported Content-Type: use text/plain for one message, or application/x-ndjson \
                 for one JSON string per line",
            )),
        }
    }
}

fn shutting_down() -> Problem {
    aether_mesh::Closed.into()
}

fn topic_problem(error: TopicError) -> Problem {
    match error {
        TopicError::Name { .. } | TopicError::Reserved => {
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error)
        }
        _ => Problem::busy(error),
    }
}

fn publish_problem(error: PublishError) -> Problem {
    match error {
        PublishError::TooLarge { .. } => Problem::new(StatusCode::PAYLOAD_TOO_LARGE, error),
        PublishError::Store(_) => Problem::new(StatusCode::INSUFFICIENT_STORAGE, error),
        _ => Problem::busy(error),
    }
}

async fn wait(
    topic: &Topic<String>,
    query: &PublishQuery,
    shutdown: &mut Shutdown,
) -> Result<(), Problem> {
    let limit = query.timeout();
    let enough = tokio::time::timeout(limit, topic.wait_for_neighbours(query.wait_neighbours));
    let waited = tokio::select! {
        () = shutdown.wait() => return Err(shutting_down()),
        waited = enough => waited,
    };
    waited.map_err(|_| {
        let wanted = query.wait_neighbours;
        let found = topic.neighbours();
        let detail = format!(
            "timed out after {limit:?} waiting for subscribers: {found} of {wanted} nodes \
             connected"
        );
        Problem::new(StatusCode::GATEWAY_TIMEOUT, detail).published(0)
    })
}

async fn publish_one(
    topic: &Topic<String>,
    body: Body,
    limit: Duration,
    shutdown: &mut Shutdown,
) -> Result<u64, Problem> {
    let bytes = to_bytes(body, MAX_MESSAGE).await.map_err(|error| {
        let detail = format!(
            "failed to read the message (the limit is {MAX_MESSAGE} bytes encoded): {error}"
        );
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail)
    })?;
    let text = String::from_utf8(bytes.into()).map_err(|_| {
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "the body is not valid UTF-8")
    })?;
    tokio::select! {
        () = shutdown.wait() => Err(shutting_down()),
        published = publish_within(topic, &text, limit) => published.map(|()| 1),
    }
}

/// Publishes a message. Times out if the outbox is full and no neighbour is draining it.
async fn publish_within(
    topic: &Topic<String>,
    text: &String,
    limit: Duration,
) -> Result<(), Problem> {
    let mut publishing = pin!(topic.publish(text));
    // A message that fits in the outbox must succeed, however short the timeout.
    let limit = limit.max(MIN_WAIT);
    loop {
        match tokio::time::timeout(limit, &mut publishing).await {
            Ok(published) => return published.map(drop).map_err(publish_problem),
            // There are neighbours, only slow ones: keep waiting.
            Err(_) if topic.neighbours() > 0 => {}
            Err(_) => {
                let detail = "the topic's outbox is full and the topic has no subscribers: \
                              subscribe on this node or another, then publish the remaining \
                              messages";
                return Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, detail).published(0));
            }
        }
    }
}

async fn publish_lines(
    topic: &Topic<String>,
    body: Body,
    limit: Duration,
    shutdown: &mut Shutdown,
) -> Result<u64, Problem> {
    let mut lines = Lines::new(body.into_data_stream());
    let mut published = 0;
    let publishing = async {
        while let Some(line) = lines.next().await.map_err(|error| bad_line(&error))? {
            let text: String = serde_json::from_slice(&line).map_err(|error| {
                let detail = format!("line {} is not a JSON string: {error}", lines.number());
                Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
            })?;
            publish_within(topic, &text, limit).await?;
            published += 1;
        }
        Ok(())
    };
    let result = tokio::select! {
        () = shutdown.wait() => Err(shutting_down()),
        result = publishing => result,
    };
    result.map(|()| published).map_err(|problem| problem.published(published))
}

fn bad_line(error: &LineError) -> Problem {
    let status = match error {
        LineError::TooLong { .. } => StatusCode::PAYLOAD_TOO_LARGE,
        LineError::Body(_) => StatusCode::BAD_REQUEST,
    };
    Problem::new(status, error)
}

/// Streams future messages as server-sent events named `message`, `missed`, `undecodable` and
/// `unpulled`. Comments keep an idle stream alive. Messages published on this node are included,
/// except those published with the subscriber's own `client_id`.
///
/// A message that was published in a sampled trace also has `traceparent`, its W3C trace context.
#[utoipa::path(get, path = "/v1/topics/{name}/messages",
    params(
        ("name" = String, Path, description = "The topic's name, 1 to 255 bytes."),
        ("client_id" = Option<String>, Query,
            description = "The subscriber's id, 1 to 255 bytes. Messages published on this node \
                with the same id are omitted."),
        ("echo" = Option<bool>, Query,
            description = "`false` omits all messages published on this node."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = TopicEvent),
        (status = 422, description = "Invalid topic name or client id.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
async fn subscribe(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(query): Query<SubscribeQuery>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let topic = open(&api, &name, query.client_id.as_deref()).await?;
    let mut subscription = topic.subscribe().await?;
    if query.echo {
        subscription = subscription.with_echo();
    }
    Ok(api.events(permit, events::of(name, subscription)))
}
