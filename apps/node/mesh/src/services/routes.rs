//! Service routes. Arguments and replies are JSON in the API, and CBOR between nodes.

mod callers;

use aether_mesh::{
    Announced, CallBuilder, CallFailed, Hedge,
    access::Role,
    services::{Code, Replies},
};
use aether_node_api::{
    problem::Problem,
    services::{Instance, Item, NodeReply, Services},
};
use aether_node_frame::server::{
    Input, Routes, Tag,
    json::{self, ExactJson},
    params::deadline,
};
use axum::{
    Extension, Json,
    extract::{Path, Query, State},
    http::StatusCode,
    response::sse::{Event, Sse},
};
use ciborium::Value;
use futures::{Stream, stream};
use serde::Deserialize;
use utoipa_axum::{router::UtoipaMethodRouterExt as _, routes};

use self::callers::Callers;
use super::Api;

const TAG: Tag = Tag::new("services", "Calls to other nodes.");

pub(super) fn table() -> Routes {
    let callers = Extension(Callers::default());
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(callers::calls).layer(callers.clone()))
        .with(Role::Writer, Input::LARGE, routes!(call).layer(callers.clone()))
        .with(Role::Writer, Input::LARGE, routes!(every).layer(callers.clone()))
        .with(Role::Writer, Input::LARGE, routes!(items).layer(callers))
}

/// Lists the known service instances, both local and remote.
#[utoipa::path(get, path = "/v1/services", responses(
    (status = 200, body = Services),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn list(State(api): State<Api>) -> Result<Json<Services>, Problem> {
    let mut instances: Vec<Instance> =
        api.node().services().await?.into_iter().map(instance).collect();
    instances.sort_by(|a, b| (&a.service, a.peer).cmp(&(&b.service, b.peer)));
    Ok(Json(Services { instances }))
}

fn instance(announced: Announced) -> Instance {
    let Announced { service, peer, version, endpoints, health, in_flight, capacity } = announced;
    Instance { service, peer, version, endpoints, health, in_flight, capacity }
}

/// Query parameters of a call.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct CallQuery {
    deadline_seconds: Option<f64>,
    idempotent: bool,
    hedge: bool,
    owner: Option<String>,
}

impl CallQuery {
    fn apply<R>(&self, mut call: CallBuilder<R>) -> CallBuilder<R> {
        if let Some(seconds) = self.deadline_seconds {
            call = call.deadline(deadline(seconds));
        }
        if self.idempotent {
            call = call.idempotent();
        }
        if self.hedge {
            call = call.hedge(Hedge::P95);
        }
        match &self.owner {
            Some(key) => call.owner(key),
            None => call,
        }
    }
}

/// Calls any one instance of a service, and returns its reply as the response body.
///
/// 503 and 504 are failures that a retry may fix. 502 means that the instance was lost or failed
/// internally, and 422 that the service returned an error.
#[utoipa::path(post, path = "/v1/services/{service}/{endpoint}", operation_id = "callService",
    params(
        ("service" = String, Path, description = "The service's name."),
        ("endpoint" = String, Path, description = "The endpoint's name."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
        ("idempotent" = Option<bool>, Query,
            description = "The call is safe to repeat."),
        ("hedge" = Option<bool>, Query,
            description = "Call a second instance if the first is slower than most calls. \
                Requires `idempotent`."),
        ("owner" = Option<String>, Query, description = "Call the instance that owns this key."),
    ),
    request_body = serde_json::Value,
    responses(
        (status = 200, body = serde_json::Value),
        (status = 404, description = "No such service or endpoint was found.", body = Problem),
        (status = 413, description = "The arguments are too large.", body = Problem),
        (status = 422, description = "The service rejected the call, or can't decode the \
                                      arguments.",
            body = Problem),
        (status = 502, description = "The instance failed or is unreachable.", body = Problem),
        (status = 503, description = "All instances are busy or failed recently.", body = Problem),
        (status = 504, description = "The deadline passed.", body = Problem),
    ))]
async fn call(
    State(api): State<Api>,
    Extension(callers): Extension<Callers>,
    Path((service, endpoint)): Path<(String, String)>,
    Query(query): Query<CallQuery>,
    ExactJson(arguments): ExactJson<serde_json::Value>,
) -> Result<Json<serde_json::Value>, Problem> {
    let call = callers.client(api.node(), &service).call::<Value>(&endpoint, &arguments);
    let reply = query.apply(call).await.map_err(problem)?;
    Ok(Json(json::from_cbor(reply)))
}

/// Calls every instance of a service that isn't draining, and waits for all of them.
#[utoipa::path(post, path = "/v1/services/{service}/{endpoint}/every",
    operation_id = "callEveryInstance",
    params(
        ("service" = String, Path, description = "The service's name."),
        ("endpoint" = String, Path, description = "The endpoint's name."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    request_body = serde_json::Value,
    responses(
        (status = 200, body = Vec<NodeReply>),
        (status = 404, description = "No instance was found.", body = Problem),
        (status = 504, description = "The deadline passed.", body = Problem),
    ))]
async fn every(
    State(api): State<Api>,
    Extension(callers): Extension<Callers>,
    Path((service, endpoint)): Path<(String, String)>,
    Query(query): Query<CallQuery>,
    ExactJson(arguments): ExactJson<serde_json::Value>,
) -> Result<Json<Vec<NodeReply>>, Problem> {
    let call = callers.client(api.node(), &service).call::<Value>(&endpoint, &arguments);
    let answers = query.apply(call).every().await.map_err(problem)?;
    let each = answers.into_iter().map(|answer| match answer.result {
        Ok(reply) => {
            NodeReply { peer: answer.peer, reply: Some(json::from_cbor(reply)), error: None }
        }
        Err(error) => NodeReply { peer: answer.peer, reply: None, error: Some(error.to_string()) },
    });
    Ok(Json(each.collect()))
}

/// Calls a streaming endpoint and forwards its items as server-sent events named `item`, followed
/// by `end` or `failed`. Closing the connection cancels the call.
#[utoipa::path(post, path = "/v1/services/{service}/{endpoint}/items",
    operation_id = "streamFromService",
    params(
        ("service" = String, Path, description = "The service's name."),
        ("endpoint" = String, Path, description = "The endpoint's name."),
        ("deadline_seconds" = Option<f64>, Query, description = "At most a day, the default."),
        ("owner" = Option<String>, Query, description = "Call the instance that owns this key."),
    ),
    request_body = serde_json::Value,
    responses(
        (status = 200, content_type = "text/event-stream", body = Item),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
async fn items(
    State(api): State<Api>,
    Extension(callers): Extension<Callers>,
    Path((service, endpoint)): Path<(String, String)>,
    Query(query): Query<CallQuery>,
    ExactJson(arguments): ExactJson<serde_json::Value>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let call = callers.client(api.node(), &service).call::<Value>(&endpoint, &arguments);
    let replies = query.apply(call).items().await.map_err(problem)?;
    Ok(api.events(permit, stream::unfold(Some(replies), next)))
}

type NamedItem = (&'static str, Item);

async fn next(from: Option<Replies<Value>>) -> Option<(NamedItem, Option<Replies<Value>>)> {
    let mut replies = from?;
    Some(match replies.next().await {
        Some(Ok(item)) => (("item", Item::Item { value: json::from_cbor(item) }), Some(replies)),
        Some(Err(error)) => (("failed", Item::Failed { error: error.to_string() }), None),
        None => (("end", Item::End), None),
    })
}

fn problem(failed: CallFailed) -> Problem {
    let status = match &failed {
        CallFailed::NoInstance { .. } => StatusCode::NOT_FOUND,
        CallFailed::Refused(error) => match error.code {
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::Malformed | Code::Refused => StatusCode::UNPROCESSABLE_ENTITY,
            _ => StatusCode::BAD_GATEWAY,
        },
        CallFailed::Service(_) | CallFailed::Name { .. } | CallFailed::Encode { .. } => {
            StatusCode::UNPROCESSABLE_ENTITY
        }
        CallFailed::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
        CallFailed::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        CallFailed::Lost | CallFailed::Unreachable { .. } | CallFailed::Decode { .. } => {
            StatusCode::BAD_GATEWAY
        }
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    Problem::new(status, failed)
}
