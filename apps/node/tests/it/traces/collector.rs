//! A collector on loopback, which decodes OTLP with declarations of its own.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU16, AtomicUsize, Ordering::SeqCst},
};

use aether_mesh::traces::{FinishedSpan, SpanKind};
use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode},
    response::{Html, IntoResponse as _, Response},
    routing::post,
};
use bytes::Bytes;
use prost::Message;
use tokio::{net::TcpListener, task::JoinSet};

/// The header that the collector demands, as `traces.headers` names it.
pub(super) const KEY: &str = "x-api-key=open-sesame";

#[derive(Message)]
#[rustfmt::skip]
struct Export {
    #[prost(message, repeated, tag = "1")] resources: Vec<ResourceSpans>,
}

#[derive(Message)]
#[rustfmt::skip]
struct ResourceSpans {
    #[prost(message, repeated, tag = "2")] scopes: Vec<ScopeSpans>,
}

#[derive(Message)]
#[rustfmt::skip]
struct ScopeSpans {
    #[prost(message, repeated, tag = "2")] spans: Vec<Span>,
}

#[derive(Clone, Message)]
#[rustfmt::skip]
pub(super) struct Span {
    #[prost(bytes, tag = "1")] pub(super) trace: Vec<u8>,
    #[prost(bytes, tag = "2")] pub(super) id: Vec<u8>,
    #[prost(bytes, tag = "4")] pub(super) parent: Vec<u8>,
    #[prost(string, tag = "5")] pub(super) name: String,
    #[prost(int32, tag = "6")] kind: i32,
    #[prost(message, tag = "15")] pub(super) status: Option<Status>,
}

#[derive(Clone, Message)]
#[rustfmt::skip]
pub(super) struct Status {
    #[prost(string, tag = "2")] pub(super) message: String,
}

impl Span {
    /// Returns the span's kind and name, such as `server edge GET`.
    fn title(&self) -> String {
        let kinds = ["unspecified", "internal", "server", "client", "producer", "consumer"];
        format!("{} {}", kinds[self.kind as usize], self.name)
    }
}

#[derive(Default)]
pub(super) struct Received {
    spans: Mutex<Vec<Span>>,
    /// The status with which requests are refused, or 0.
    pub(super) refusal: AtomicU16,
    pub(super) refused: AtomicUsize,
}

pub(super) struct Collector {
    pub(super) url: String,
    pub(super) received: Arc<Received>,
    _task: JoinSet<()>,
}

async fn export(State(all): State<Arc<Received>>, headers: HeaderMap, body: Bytes) -> Response {
    if let Ok(status) = StatusCode::from_u16(all.refusal.load(SeqCst)) {
        all.refused.fetch_add(1, SeqCst);
        return (status, Html("<h1>Not now</h1>")).into_response();
    }
    assert_eq!(headers["x-api-key"], "open-sesame");
    assert_eq!(headers["content-type"], "application/x-protobuf");
    let resources = Export::decode(body).expect("the body is OTLP").resources;
    let scopes = resources.into_iter().flat_map(|resource| resource.scopes);
    all.spans.lock().expect("nobody panics with it").extend(scopes.flat_map(|scope| scope.spans));
    StatusCode::OK.into_response()
}

impl Collector {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("it listens"));
        let received = Arc::<Received>::default();
        let router = Router::new().route("/v1/traces", post(export)).with_state(received.clone());
        let mut _task = JoinSet::new();
        _task.spawn(async move { drop(axum::serve(listener, router).await) });
        Self { url, received, _task }
    }

    /// Adds the spans of nodes that are embedded in the test.
    pub(super) fn add(&self, spans: Vec<FinishedSpan>) {
        let kinds = [SpanKind::Server, SpanKind::Client, SpanKind::Producer, SpanKind::Consumer];
        let convert = |span: FinishedSpan| Span {
            trace: span.context.trace.into(),
            id: span.context.span.into(),
            parent: span.parent.map(Vec::from).unwrap_or_default(),
            kind: kinds.iter().position(|kind| *kind == span.kind).map_or(1, |at| at as i32 + 2),
            name: span.name,
            status: span.error.map(|message| Status { message }),
        };
        let mut all = self.received.spans.lock().expect("nobody panics with it");
        all.extend(spans.into_iter().map(convert));
    }

    /// Returns the spans of one trace.
    pub(super) fn spans(&self, trace: [u8; 16]) -> Vec<Span> {
        let all = self.received.spans.lock().expect("nobody panics with it");
        all.iter().filter(|span| span.trace == trace).cloned().collect()
    }

    /// Draws the spans below `parent`, each on a line and indented by its depth.
    pub(super) fn tree(&self, trace: [u8; 16], parent: [u8; 8]) -> String {
        draw(&self.spans(trace), &parent, 0)
    }
}

fn draw(spans: &[Span], parent: &[u8], depth: usize) -> String {
    let children = spans.iter().filter(|span| span.parent == parent);
    let draw_child = |span: &Span| {
        format!("{:depth$}{}\n{}", "", span.title(), draw(spans, &span.id, depth + 1))
    };
    let mut drawn: Vec<String> = children.map(draw_child).collect();
    drawn.sort();
    drawn.concat()
}
