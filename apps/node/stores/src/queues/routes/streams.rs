//! Routes for operators to inspect and manage streams. Applications use streams through the NATS
//! listener.

use aether_node_api::{
    problem::Problem,
    queues::{
        MessageStream, StreamConsumer,
        convert::seconds,
        streams::{StreamDetails, StreamLimits, StreamMessage, StreamPurged},
    },
};
use aether_queue::streams::{ConsumerStatus, Discard, Keep, Retention, StreamStatus};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::{all, broker::open};
use crate::queues::{
    Api,
    routes::consistency::{Consistency, Read},
};

/// The pattern that matches every subject.
const EVERY_SUBJECT: &str = ">";

fn consumer(status: ConsumerStatus) -> StreamConsumer {
    let ConsumerStatus { name, pending, unacked, dead, active, stall, .. } = status;
    let stall = stall.map(|stall| stall.to_string());
    StreamConsumer { name, pending, unacked, dead, active, stall }
}

/// Lists the streams with their consumers.
#[utoipa::path(get, path = "/v1/streams", params(Consistency),
    responses((status = 200, body = Vec<MessageStream>)))]
pub(super) async fn list(
    State(api): State<Api>,
    Query(reads): Query<Consistency>,
) -> Read<Vec<MessageStream>> {
    let _permit = api.work_permit().await?;
    let streams = reads.open(&api)?.streams().await?.into_iter().map(|(stream, consumers)| {
        let StreamStatus { name, config, messages, bytes, .. } = stream;
        let consumers = consumers.into_iter().map(consumer).collect();
        MessageStream { name, subjects: config.subjects, messages, bytes, consumers }
    });
    Ok((reads, Json(streams.collect())))
}

/// Returns a stream with its settings and consumers.
#[utoipa::path(get, path = "/v1/streams/{stream}", params(("stream" = String, Path), Consistency),
    responses((status = 200, body = StreamDetails)))]
pub(super) async fn show(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(reads): Query<Consistency>,
) -> Read<StreamDetails> {
    let _permit = api.work_permit().await?;
    let stream = reads.open(&api)?.stream(&name);
    let StreamStatus { config, messages, bytes, first, last, .. } = stream.status().await?;
    let retention = match config.retention {
        Retention::Limits => "limits",
        Retention::Interest => "interest",
        Retention::WorkQueue => "workqueue",
    };
    let details = StreamDetails {
        name,
        subjects: config.subjects,
        retention: retention.to_owned(),
        refuses_when_full: config.discard != Discard::Old,
        limits: StreamLimits {
            max_messages: config.max_messages,
            max_bytes: config.max_bytes,
            max_per_subject: config.max_per_subject,
            max_age_seconds: config.max_age.map(|age| age.as_secs_f64()),
        },
        messages,
        bytes,
        first,
        last,
        consumers: stream.consumers().await?.into_iter().map(consumer).collect(),
    };
    Ok((reads, Json(details)))
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Page {
    /// Only messages whose subject matches this pattern. Default: `>`, which matches all subjects.
    subject: Option<String>,
    /// The sequence number to start from. Default: 0.
    from: Option<u64>,
    /// Maximum number of messages to return. Default: 100.
    limit: Option<u32>,
}

/// Lists a stream's messages in order, up to `limit` messages or about 4 MiB. Consumers are not
/// affected.
#[utoipa::path(get, path = "/v1/streams/{stream}/messages",
    params(("stream" = String, Path), Page, Consistency),
    responses((status = 200, body = Vec<StreamMessage>)))]
pub(super) async fn messages(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Page { subject, from, limit }): Query<Page>,
    Query(reads): Query<Consistency>,
) -> Read<Vec<StreamMessage>> {
    let _permit = api.work_permit().await?;
    let stream = reads.open(&api)?.stream(&name);
    let pattern = subject.as_deref().unwrap_or(EVERY_SUBJECT);
    let limit = limit.unwrap_or(100) as usize;
    Ok((reads, all(stream.messages(pattern, from.unwrap_or(0), limit).await?)))
}

/// Replaces a stream's limits, and removes the messages that exceed them. The stream's other
/// settings are read and then written back, so the update is not atomic.
#[utoipa::path(put, path = "/v1/streams/{stream}/limits", operation_id = "setStreamLimits",
    params(("stream" = String, Path)), request_body = StreamLimits, responses((status = 204)))]
pub(super) async fn set_limits(
    State(api): State<Api>,
    Path(name): Path<String>,
    Json(limits): Json<StreamLimits>,
) -> Result<StatusCode, Problem> {
    let stream = open(&api)?.stream(&name);
    let mut config = stream.status().await?.config;
    config.max_messages = limits.max_messages;
    config.max_bytes = limits.max_bytes;
    config.max_per_subject = limits.max_per_subject;
    config.max_age = seconds(limits.max_age_seconds)?;
    if let Some(age) = config.max_age {
        // JetStream rejects a duplicate window longer than the maximum age. Shorten the window, or
        // JetStream clients could no longer update the stream.
        config.duplicate_window = config.duplicate_window.min(age);
    }
    stream.update(config).await?;
    Ok(StatusCode::NO_CONTENT)
}

// Reject unknown parameters, so that a misspelt one doesn't widen a purge to the whole stream.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Purge {
    /// Only messages whose subject matches this pattern. Default: `>`, which matches all subjects.
    subject: Option<String>,
    /// Keep this many of the newest matching messages. Default: 0.
    keep: Option<u64>,
}

/// Removes a stream's messages. A partial purge is done in batches, not atomically.
#[utoipa::path(delete, path = "/v1/streams/{stream}/messages", operation_id = "purgeStream",
    params(("stream" = String, Path), Purge), responses((status = 200, body = StreamPurged)))]
pub(super) async fn purge(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Purge { subject, keep }): Query<Purge>,
) -> Result<Json<StreamPurged>, Problem> {
    let pattern = subject.as_deref().unwrap_or(EVERY_SUBJECT);
    let keep = keep.filter(|keep| *keep > 0).map_or(Keep::Nothing, Keep::Last);
    Ok(Json(StreamPurged { messages: open(&api)?.stream(&name).purge(pattern, keep).await? }))
}

/// Deletes a stream, with its messages and consumers.
#[utoipa::path(delete, path = "/v1/streams/{stream}", params(("stream" = String, Path)),
    responses((status = 204)))]
pub(super) async fn delete(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    open(&api)?.stream(&name).delete().await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a consumer.
#[utoipa::path(delete, path = "/v1/streams/{stream}/consumers/{consumer}",
    params(("stream" = String, Path), ("consumer" = String, Path)), responses((status = 204)))]
pub(super) async fn delete_consumer(
    State(api): State<Api>,
    Path((stream, consumer)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    open(&api)?.stream(&stream).consumer(&consumer).delete().await?;
    Ok(StatusCode::NO_CONTENT)
}
