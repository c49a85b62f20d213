//! The spans of requests to the HTTP API.

use aether_mesh::traces::{self, Span, SpanKind, Trace};
use axum::{
    Router,
    extract::{MatchedPath, Request},
    http::Method,
    middleware::{Next, from_fn},
    response::Response,
};
use percent_encoding::percent_decode_str;

const PUBLISH: &str = "/v1/topics/{name}/messages";

/// Runs each request to a router in the trace that it names.
pub(super) fn wrap(router: Router) -> Router {
    router.layer(from_fn(trace))
}

/// Runs a request in a span that is named by its route. The span ends when the response begins.
async fn trace(request: Request, next: Next) -> Response {
    // Probes, scrapes and the files of pages aren't worth a trace.
    if !request.uri().path().starts_with("/v1/") {
        return next.run(request).await;
    }
    let parent = request.headers().get(Trace::HEADER).and_then(Trace::parse);
    if !traces::is_installed() {
        return traces::scope(parent, next.run(request)).await;
    }
    let method = request.method().clone();
    // The path itself is left out: it holds the keys of stores and maps.
    let matched = request.extensions().get::<MatchedPath>().cloned();
    let route = matched.as_ref().map(MatchedPath::as_str);
    let mut span = match route {
        Some(route) => Span::remote(parent, SpanKind::Server, format_args!("{method} {route}")),
        None => Span::remote(parent, SpanKind::Server, &method),
    };
    span.set("http.request.method", &method);
    if let Some(route) = route {
        span.set("http.route", route);
    }
    let response = if method == Method::POST && route == Some(PUBLISH) {
        span.scope(publish(request, next)).await
    } else {
        span.scope(next.run(request)).await
    };
    span.set_number("http.response.status_code", response.status().as_u16());
    if response.status().is_server_error() {
        span.fail(response.status());
    }
    response
}

/// Runs a publish in a producer's span.
async fn publish(request: Request, next: Next) -> Response {
    let topic = request.uri().path().split('/').nth(3).unwrap_or_default();
    let topic = percent_decode_str(topic).decode_utf8_lossy();
    let mut span = Span::child(SpanKind::Producer, format_args!("publish {topic}"));
    span.set("messaging.system", "aether");
    span.set("messaging.destination.name", topic);
    let response = span.scope(next.run(request)).await;
    if !response.status().is_success() {
        span.fail(response.status());
    }
    response
}
