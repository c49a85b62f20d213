//! Distributed traces: W3C trace contexts, and spans in OpenTelemetry's data model.
//!
//! Each task has a [current] context. A [`Span`] begins below it, and [`Span::scope`] makes the
//! span the parent of whatever a future does: service calls, store operations, tasks, or more
//! spans. Nothing is recorded until the program [installs](install) a sink.
//!
//! ```
//! # #[cfg(feature = "net")]
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use aether_mesh::traces::{self, Options, Span, SpanKind};
//!
//! let sink = traces::install(Options::sampling(1.0))?;
//!
//! let mut checkout = Span::start(SpanKind::Internal, "checkout");
//! checkout.set_number("items", 3);
//! checkout.scope(async { drop(Span::child(SpanKind::Client, "charge")) }).await;
//! drop(checkout);
//!
//! let spans = sink.take(10);
//! assert_eq!(spans[0].name, "charge");
//! assert_eq!(spans[0].parent, Some(spans[1].context.span));
//! # Ok(())
//! # }
//! # #[cfg(not(feature = "net"))]
//! # fn main() {}
//! ```
//!
//! **Sampling.** A span is recorded if its parent is. A span without a parent is recorded with the
//! probability [`Options::ratio`]. The libraries begin a trace only for a request that comes from
//! outside and for a task, so their own background work leaves no spans.
//!
//! **Cost.** A span that isn't recorded allocates nothing, reads no clock and formats no value. It
//! still passes its parent's context on.
//!
//! **Logs.** The scope of a recorded trace is also a `tracing` span, with the field `trace_id`.
//!
//! **Passing a context on.**
//!
//! - To continue a request's trace, use `Span::remote(Trace::parse(header), kind, name)`, or
//!   `Span::visitor` if anybody can send the header.
//! - `traces::current()` formats as a `traceparent` header.
//! - `traces::scope(traces::current(), work)` keeps the context in a spawned task.
//! - With another tracing library and no sink, use `traces::scope(Trace::parse(header), work)`
//!   going in, and `traces::current()` in handlers.
//! - `Topic::traced` passes the context to subscribers, who call `Subscription::trace`. It takes 36
//!   bytes of CBOR tags before the value, which a `Topic<String>` skips. It is left out if it would
//!   push the message over 64 KiB or 16 MiB.
//! - `Task::trace` and `Message::trace` give the trace of a task or a stream's message.

pub(crate) mod proto;

#[cfg(feature = "net")]
mod sink;
#[cfg(feature = "net")]
mod span;

pub use self::proto::Trace;
#[cfg(feature = "net")]
pub use self::{
    sink::{
        AlreadyInstalled, Dropped, FinishedSpan, Options, Sink, SpanKind, Value, install,
        is_installed,
    },
    span::{Span, current, scope},
};
