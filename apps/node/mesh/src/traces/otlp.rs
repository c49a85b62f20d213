//! The messages of OTLP's trace service, with the fields that this program uses.
//!
//! The tags are those of `opentelemetry/proto/{collector/trace,trace,resource,common}/v1`.

use std::time::{SystemTime, UNIX_EPOCH};

use aether_mesh::{
    PeerId,
    traces::{FinishedSpan, SpanKind, Value},
};
use prost::Message;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// `STATUS_CODE_ERROR`.
const ERROR: i32 = 2;

/// `ExportTraceServiceRequest`.
#[derive(Message)]
#[rustfmt::skip]
struct Export {
    #[prost(message, repeated, tag = "1")] resource_spans: Vec<ResourceSpans>,
}

/// `ExportTraceServiceResponse`.
#[derive(Message)]
#[rustfmt::skip]
struct Exported {
    #[prost(message, tag = "1")] partial_success: Option<PartialSuccess>,
}

/// The spans of a request that the collector didn't accept.
#[derive(Message)]
#[rustfmt::skip]
pub(super) struct PartialSuccess {
    #[prost(uint64, tag = "1")] pub(super) rejected_spans: u64,
    #[prost(string, tag = "2")] pub(super) error_message: String,
}

#[derive(Message)]
#[rustfmt::skip]
struct ResourceSpans {
    #[prost(message, tag = "1")] resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")] scope_spans: Vec<ScopeSpans>,
}

/// What the spans come from.
#[derive(Clone, Message)]
#[rustfmt::skip]
pub(super) struct Resource {
    #[prost(message, repeated, tag = "1")] attributes: Vec<KeyValue>,
}

#[derive(Message)]
#[rustfmt::skip]
struct ScopeSpans {
    #[prost(message, tag = "1")] scope: Option<Scope>,
    #[prost(message, repeated, tag = "2")] spans: Vec<Span>,
}

/// `InstrumentationScope`.
#[derive(Message)]
#[rustfmt::skip]
struct Scope {
    #[prost(string, tag = "1")] name: String,
    #[prost(string, tag = "2")] version: String,
}

#[derive(Message)]
#[rustfmt::skip]
struct Span {
    #[prost(bytes, tag = "1")] trace_id: Vec<u8>,
    #[prost(bytes, tag = "2")] span_id: Vec<u8>,
    #[prost(bytes, tag = "4")] parent_span_id: Vec<u8>,
    #[prost(string, tag = "5")] name: String,
    #[prost(int32, tag = "6")] kind: i32,
    #[prost(fixed64, tag = "7")] start_time_unix_nano: u64,
    #[prost(fixed64, tag = "8")] end_time_unix_nano: u64,
    #[prost(message, repeated, tag = "9")] attributes: Vec<KeyValue>,
    #[prost(message, tag = "15")] status: Option<Status>,
    #[prost(fixed32, tag = "16")] flags: u32,
}

#[derive(Message)]
#[rustfmt::skip]
struct Status {
    #[prost(string, tag = "2")] message: String,
    #[prost(int32, tag = "3")] code: i32,
}

#[derive(Clone, Message)]
#[rustfmt::skip]
struct KeyValue {
    #[prost(string, tag = "1")] key: String,
    #[prost(message, tag = "2")] value: Option<AnyValue>,
}

/// The fields are cases of a `oneof`, so one is sent even if it is empty or 0.
#[derive(Clone, Message)]
#[rustfmt::skip]
struct AnyValue {
    #[prost(string, optional, tag = "1")] string_value: Option<String>,
    #[prost(int64, optional, tag = "3")] int_value: Option<i64>,
}

/// Describes this node.
pub(super) fn resource(service: &str, peer: PeerId) -> Resource {
    let attributes = [
        ("service.name", service.to_owned()),
        ("service.version", VERSION.to_owned()),
        ("service.instance.id", peer.to_string()),
    ];
    Resource {
        attributes: attributes.map(|(key, text)| attribute((key, Value::Text(text)))).into(),
    }
}

/// Encodes the body of a request to a collector.
pub(super) fn encode(resource: &Resource, spans: Vec<FinishedSpan>) -> Vec<u8> {
    let scope = Some(Scope { name: "aether".to_owned(), version: VERSION.to_owned() });
    let scope_spans = vec![ScopeSpans { scope, spans: spans.into_iter().map(span).collect() }];
    let resource = Some(resource.clone());
    Export { resource_spans: vec![ResourceSpans { resource, scope_spans }] }.encode_to_vec()
}

/// Returns the rejections that the body of a successful response reports, if any.
pub(super) fn rejections(body: &[u8]) -> Option<PartialSuccess> {
    Exported::decode(body).ok()?.partial_success.filter(|partial| partial.rejected_spans > 0)
}

fn span(span: FinishedSpan) -> Span {
    Span {
        trace_id: span.context.trace.into(),
        span_id: span.context.span.into(),
        parent_span_id: span.parent.map(Vec::from).unwrap_or_default(),
        name: span.name,
        kind: match span.kind {
            SpanKind::Server => 2,
            SpanKind::Client => 3,
            SpanKind::Producer => 4,
            SpanKind::Consumer => 5,
            _ => 1,
        },
        start_time_unix_nano: nanos(span.start),
        end_time_unix_nano: nanos(span.start + span.duration),
        attributes: span.attributes.into_iter().map(attribute).collect(),
        status: span.error.map(|message| Status { message, code: ERROR }),
        flags: span.context.flags.into(),
    }
}

fn attribute((key, value): (&str, Value)) -> KeyValue {
    let value = match value {
        Value::Text(text) => Some(AnyValue { string_value: Some(text), int_value: None }),
        Value::Number(number) => Some(AnyValue { string_value: None, int_value: Some(number) }),
        _ => None,
    };
    KeyValue { key: key.to_owned(), value }
}

fn nanos(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}
