//! The spans of calls, named and described by OpenTelemetry's conventions for RPC.

use libp2p::PeerId;

use super::proto::frame::Request;
use crate::traces::{Span, SpanKind, Trace};

/// The attribute that names the node at the other end.
pub(super) const PEER: &str = "aether.peer";

/// Begins the span of a call that this node makes, and returns it with the context to send.
pub(super) fn client(service: &str, endpoint: &str) -> (Span, Trace) {
    let mut span = Span::child(SpanKind::Client, format_args!("{service}/{endpoint}"));
    describe(&mut span, service, endpoint);
    // Every call has a context, which the logs of both nodes show. A sampled one must name a span
    // that is recorded; any other gets an id of its own.
    let context = span.context();
    (span, context.filter(Trace::is_sampled).unwrap_or_else(|| Trace::below(context)))
}

/// Begins the span of a call that this node handles.
pub(super) fn server(caller: PeerId, request: &Request) -> Span {
    let Request { service, endpoint, trace, .. } = request;
    let mut span = Span::remote(*trace, SpanKind::Server, format_args!("{service}/{endpoint}"));
    describe(&mut span, service, endpoint);
    span.set(PEER, caller);
    span
}

fn describe(span: &mut Span, service: &str, endpoint: &str) {
    span.set("rpc.system", "aether");
    span.set("rpc.service", service);
    span.set("rpc.method", endpoint);
}
