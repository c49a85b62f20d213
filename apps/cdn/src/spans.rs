//! The spans of a client's request, and of the requests that it causes.
//!
//! The context travels in a request extension, because the cache continues fetches in other tasks.
//! It becomes a header only behind the cache, so it never affects what is stored or found.

use aether_mesh::traces::{self, Span, SpanKind, Trace};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, request::Parts};

use crate::{
    body::{Body, Failure},
    rules::status::CACHE_STATUS,
};

const TRACEPARENT: HeaderName = HeaderName::from_static(Trace::HEADER);
/// The header with the context of a request to another edge. `traceparent` stays as the client sent
/// it, since that edge matches the client's headers against `Vary`.
const BETWEEN_EDGES: HeaderName = HeaderName::from_static("aether-traceparent");
const STATUS: &str = "http.response.status_code";

/// The request extension with the context of the client's request.
#[derive(Clone, Copy)]
struct Parent(Trace);

/// Begins the span of a client's request.
pub(crate) fn server(request: &mut Request<Body>) -> Span {
    let method = request.method();
    let name = format_args!("edge {method}");
    let mut span = match traces::current() {
        // The cache is a layer in a program that has begun the trace itself.
        Some(_) => Span::child(SpanKind::Internal, name),
        None => Span::visitor(read(request.headers(), &TRACEPARENT), SpanKind::Server, name),
    };
    span.set("http.request.method", request.method());
    // The query is left out: it often holds secrets.
    span.set("url.path", request.uri().path());
    if let Some(context) = span.context() {
        request.extensions_mut().insert(Parent(context));
    }
    span
}

/// Ends the span of a client's request.
pub(crate) fn served(mut span: Span, response: &Response<Body>) {
    if !span.is_recording() {
        return;
    }
    let own = response.headers().get_all(CACHE_STATUS).iter().next_back();
    if let Some(status) = own.and_then(|status| status.to_str().ok()) {
        span.set("aether.cache_status", status);
    }
    set_status(&mut span, response);
}

/// Runs the work for a cache miss in the trace of the client's request.
pub(crate) fn resume<F: Future>(
    request: Request<Body>,
    work: impl FnOnce(Request<Body>) -> F,
) -> impl Future<Output = F::Output> {
    let parent = request.extensions().get().map(|Parent(context)| *context);
    traces::scope(parent, work(request))
}

/// Begins the span of a request to the origin, and names it in the request's `traceparent`.
pub(crate) fn to_origin(request: &mut Parts) -> Span {
    let mut span = Span::child(SpanKind::Client, format_args!("origin {}", request.method));
    span.set("http.request.method", &request.method);
    if let Some(context) = span.context() {
        // `tracestate` belongs to the trace that the client named.
        if read(&request.headers, &TRACEPARENT).is_none_or(|sent| sent.trace != context.trace) {
            request.headers.remove("tracestate");
        }
        write(&mut request.headers, TRACEPARENT, context);
    }
    span
}

/// Ends the span of a request to the origin.
pub(crate) fn fetched(mut span: Span, result: &Result<Response<Body>, Failure>) {
    match result {
        Ok(response) => set_status(&mut span, response),
        Err(error) => span.fail(error),
    }
}

/// Begins the span of a request to another edge, and names it in the request's headers.
pub(crate) fn to_edge(headers: &mut HeaderMap) -> Span {
    let span = Span::child(SpanKind::Client, "edge lookup");
    // The other edge trusts this header, so a client's own must not reach it.
    headers.remove(BETWEEN_EDGES);
    if let Some(context) = span.context().filter(Trace::is_sampled) {
        write(headers, BETWEEN_EDGES, context);
    }
    span
}

/// Begins the span of a request from another edge, if that edge records the trace.
pub(crate) fn from_edge(headers: &HeaderMap) -> Span {
    let begin = |parent| Span::remote(Some(parent), SpanKind::Server, "edge lookup");
    read(headers, &BETWEEN_EDGES).map(begin).unwrap_or_default()
}

fn set_status(span: &mut Span, response: &Response<Body>) {
    span.set_number(STATUS, response.status().as_u16());
    if response.status().is_server_error() {
        span.fail(response.status());
    }
}

fn read(headers: &HeaderMap, name: &HeaderName) -> Option<Trace> {
    Trace::parse(headers.get(name)?)
}

fn write(headers: &mut HeaderMap, name: HeaderName, context: Trace) {
    let value = HeaderValue::try_from(context.to_string());
    headers.insert(name, value.expect("a context is a valid header value"));
}
