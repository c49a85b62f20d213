//! The span and the metrics of one call.

use std::sync::Arc;

use aether_core::Time;
use aether_mesh::{
    Clock, RequestSeries,
    traces::{Span, SpanKind, Trace},
};
use http::{HeaderMap, Response};
use tonic::{Code, Status, body::Body};

use crate::{
    metrics::{CANCELLED, outcome},
    store::Store,
};

/// A call that is being answered. It is recorded when dropped, so that calls whose clients give up
/// are counted too. For a streaming call, it ends when the stream is open.
pub(super) struct Observation {
    pub(super) span: Span,
    series: Arc<RequestSeries>,
    clock: Clock,
    /// The status of the response, once there is one.
    code: Option<Code>,
}

impl Observation {
    pub(super) fn begin(store: &Store, method: &'static str, headers: &HeaderMap) -> Self {
        let parent = headers.get(Trace::HEADER).and_then(Trace::parse);
        let mut span = Span::remote(parent, SpanKind::Server, format_args!("etcd {method}"));
        span.set("rpc.system", "grpc");
        span.set("rpc.method", method);
        Self { span, series: store.0.metrics.0.series(method), clock: Clock::start(), code: None }
    }

    pub(super) fn end(mut self, response: Response<Body>) -> Response<Body> {
        let status = response.extensions().get::<Status>();
        let code = status.map_or(Code::Ok, Status::code);
        self.code = Some(code);
        self.span.set_number("rpc.grpc.status_code", i32::from(code));
        // As in OpenTelemetry's conventions, a client's mistake isn't the server's error.
        if let Some(status) = status.filter(|_| outcome(code) != "rejected") {
            self.span.fail(status.message());
        }
        response
    }
}

impl Drop for Observation {
    fn drop(&mut self) {
        if self.code.is_none() {
            self.span.fail(CANCELLED);
        }
        let took = self.clock.now().since(Time::ZERO);
        self.series.record(self.code.map_or(CANCELLED, outcome), took);
    }
}
