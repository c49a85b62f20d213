//! Spans, and the current context of a task.

use std::{
    fmt::{self, Display, Write as _},
    num::{NonZeroU64, NonZeroU128},
    time::{Duration, Instant, SystemTime},
};

use data_encoding::HEXLOWER;
use tracing::Instrument as _;

use super::{
    Trace,
    sink::{FinishedSpan, Recorder, SpanKind, Value, recorder},
};

/// The maximum length of a name, an attribute's value or an error, in bytes. Remote parties choose
/// many of them.
const MAX_TEXT: usize = 256;
const MAX_ATTRIBUTES: usize = 16;

tokio::task_local! {
    static CURRENT: Option<Trace>;
}

/// Returns the context that this task runs in, if any.
pub fn current() -> Option<Trace> {
    CURRENT.try_with(|context| *context).ok().flatten()
}

/// Runs a future in a context. Work that moves to another task keeps its trace with
/// `scope(current(), work)`.
pub fn scope<F: Future>(context: Option<Trace>, future: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(context, future)
}

/// An operation in a trace. It ends when it is dropped.
#[derive(Debug, Default)]
#[must_use = "a span ends when it is dropped"]
pub struct Span {
    context: Option<Trace>,
    recording: Option<Box<Recording>>,
}

#[derive(Debug)]
struct Recording {
    span: FinishedSpan,
    started: Instant,
    recorder: &'static Recorder,
    /// Whether the trace begins or enters the process with this span.
    is_entry: bool,
}

/// Where a span's parent comes from, which decides whether the span is sampled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Local,
    Remote,
    Visitor,
}

impl Span {
    /// Begins a span below the [current] context, or else a new trace.
    pub fn start(kind: SpanKind, name: impl Display) -> Self {
        Self::begin(recorder(), current(), Source::Local, kind, &name)
    }

    /// Begins a span below the [current] context. Outside a trace, the span does nothing.
    pub fn child(kind: SpanKind, name: impl Display) -> Self {
        match current() {
            None => Self::default(),
            parent => Self::begin(recorder(), parent, Source::Local, kind, &name),
        }
    }

    /// Begins a span below a context that another process sent, or else a new trace. The sender
    /// decides about sampling, up to [`remote_rate`](super::Options::remote_rate).
    pub fn remote(parent: Option<Trace>, kind: SpanKind, name: impl Display) -> Self {
        Self::begin(recorder(), parent, Source::Remote, kind, &name)
    }

    /// Like [`remote`](Self::remote), for a sender that anybody can be. The span joins the sender's
    /// trace, but is sampled by the [ratio](super::Options::ratio), unless visitors are
    /// [trusted](super::Options::trusts_visitors). Without a sink, it has no context.
    pub fn visitor(parent: Option<Trace>, kind: SpanKind, name: impl Display) -> Self {
        Self::begin(recorder(), parent, Source::Visitor, kind, &name)
    }

    #[expect(clippy::disallowed_methods, reason = "spans are timed here")]
    fn begin(
        recorder: Option<&'static Recorder>,
        parent: Option<Trace>,
        source: Source,
        kind: SpanKind,
        name: &dyn Display,
    ) -> Self {
        let Some(recorder) = recorder else {
            return Self { context: parent.filter(|_| source != Source::Visitor), recording: None };
        };
        let is_sampled = match (parent, source) {
            (None, _) => recorder.draw(),
            (Some(parent), Source::Local) => parent.is_sampled(),
            (Some(_), Source::Visitor) if !recorder.options.trusts_visitors => recorder.draw(),
            (Some(parent), _) => parent.is_sampled() && recorder.admit_remote(),
        };
        if !is_sampled {
            let context = parent.unwrap_or_else(|| Trace::below(None)).with_sampled(false);
            return Self { context: Some(context), recording: None };
        }
        let context = Trace::below(parent).with_sampled(true);
        let span = FinishedSpan {
            context,
            parent: parent.map(|parent| parent.span),
            kind,
            name: bounded(name),
            start: SystemTime::now(),
            duration: Duration::ZERO,
            attributes: Vec::new(),
            error: None,
        };
        let is_entry = parent.is_none() || source != Source::Local;
        let recording = Recording { span, started: Instant::now(), recorder, is_entry };
        Self { context: Some(context), recording: Some(Box::new(recording)) }
    }

    /// Returns the context to send along with the span's requests. It is the parent's if the span
    /// isn't recorded, so that a process without a sink leaves no gap in a trace.
    pub const fn context(&self) -> Option<Trace> {
        self.context
    }

    /// Whether the span is recorded. Check it before computing a costly attribute.
    pub const fn is_recording(&self) -> bool {
        self.recording.is_some()
    }

    /// Sets an attribute to a text, of which 256 bytes are kept. A span keeps 16 attributes.
    pub fn set(&mut self, key: &'static str, value: impl Display) {
        if let Some(recording) = &mut self.recording {
            recording.set(key, Value::Text(bounded(&value)));
        }
    }

    /// Sets an attribute to an integer. One that doesn't fit in an `i64` is left out.
    pub fn set_number(&mut self, key: &'static str, value: impl TryInto<i64>) {
        if let Some(recording) = &mut self.recording
            && let Ok(value) = value.try_into()
        {
            recording.set(key, Value::Number(value));
        }
    }

    /// Marks the operation as failed.
    pub fn fail(&mut self, error: impl Display) {
        if let Some(recording) = &mut self.recording {
            recording.span.error = Some(bounded(&error));
        }
    }

    /// Ends the span, as failed if the result is an error, and returns the result.
    pub fn finish<T, E: Display>(mut self, result: Result<T, E>) -> Result<T, E> {
        result.inspect_err(|error| self.fail(error))
    }

    /// Runs a future with this span as the parent of what it does.
    pub fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        // The level is `error` so that the id is in the log's lines at every level of its filter.
        let logged = match self.recording.as_deref() {
            Some(Recording { is_entry: true, span, .. }) => {
                tracing::error_span!("trace", trace_id = %HEXLOWER.encode(&span.context.trace))
            }
            _ => tracing::Span::none(),
        };
        scope(self.context, future).instrument(logged)
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        if let Some(recording) = self.recording.take() {
            let Recording { span, started, recorder, .. } = *recording;
            recorder.push(FinishedSpan { duration: started.elapsed(), ..span });
        }
    }
}

impl Recording {
    fn set(&mut self, key: &'static str, value: Value) {
        let attributes = &mut self.span.attributes;
        attributes.retain(|(other, _)| *other != key);
        if attributes.len() < MAX_ATTRIBUTES {
            attributes.push((key, value));
        }
    }
}

impl Trace {
    /// Returns a context with a new span id, in the parent's trace or in a new, unsampled one.
    #[expect(clippy::disallowed_methods, reason = "ids of traces are drawn here")]
    pub(crate) fn below(parent: Option<Self>) -> Self {
        let span = rand::random::<NonZeroU64>().get().to_be_bytes();
        match parent {
            Some(parent) => Self { span, ..parent },
            None => {
                Self { trace: rand::random::<NonZeroU128>().get().to_be_bytes(), span, flags: 0 }
            }
        }
    }
}

/// Formats a value, and stops at [`MAX_TEXT`] bytes.
fn bounded(value: &dyn Display) -> String {
    struct Bounded(String);

    impl fmt::Write for Bounded {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            let room = MAX_TEXT - self.0.len();
            let kept = (0..=room.min(text.len())).rev().find_map(|end| text.get(..end));
            self.0.push_str(kept.unwrap_or_default());
            if text.len() > room { Err(fmt::Error) } else { Ok(()) }
        }
    }

    let mut text = Bounded(String::new());
    // An error only means that the text was cut.
    let _ = write!(text, "{value}");
    text.0
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::{super::Options, *};

    const SAMPLED: Trace = Trace { trace: [1; 16], span: [2; 8], flags: 1 };
    const UNSAMPLED: Trace = SAMPLED.with_sampled(false);

    fn leak(options: Options) -> Option<&'static Recorder> {
        Some(Box::leak(Box::new(Recorder::new(options))))
    }

    fn begin(recorder: Option<&'static Recorder>, parent: Option<Trace>, source: Source) -> Span {
        Span::begin(recorder, parent, source, SpanKind::Server, &"work")
    }

    #[test]
    fn the_ratio_decides_for_roots_and_the_parent_for_the_rest() {
        let never = leak(Options::sampling(0.0));
        let always = leak(Options::sampling(1.0));
        assert!(begin(always, None, Source::Local).is_recording());
        assert!(!begin(never, None, Source::Local).context().unwrap().is_sampled());
        for source in [Source::Local, Source::Remote] {
            assert!(begin(never, Some(SAMPLED), source).is_recording());
            assert_eq!(begin(always, Some(UNSAMPLED), source).context(), Some(UNSAMPLED));
        }
    }

    #[test]
    fn a_visitor_decides_only_if_trusted() {
        let wary = leak(Options::sampling(0.0));
        assert_eq!(begin(wary, Some(SAMPLED), Source::Visitor).context(), Some(UNSAMPLED));
        assert_eq!(begin(None, Some(SAMPLED), Source::Visitor).context(), None);
        let trusting = leak(Options { trusts_visitors: true, ..Options::sampling(0.0) });
        assert!(begin(trusting, Some(SAMPLED), Source::Visitor).is_recording());
    }

    #[test]
    fn a_request_over_the_remote_rate_continues_unsampled() {
        let closed = leak(Options { remote_rate: 0, ..Options::sampling(1.0) });
        assert_eq!(begin(closed, Some(SAMPLED), Source::Remote).context(), Some(UNSAMPLED));
        assert!(begin(closed, Some(SAMPLED), Source::Local).is_recording());
    }

    #[test]
    fn without_a_sink_the_context_is_passed_on_and_nothing_is_formatted() {
        struct Unformatted;

        impl Display for Unformatted {
            fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
                panic!("a value was formatted")
            }
        }

        let kind = SpanKind::Server;
        let mut span = Span::begin(None, Some(SAMPLED), Source::Remote, kind, &Unformatted);
        span.set("key", Unformatted);
        span.fail(Unformatted);
        assert_eq!(span.scope(async { current() }).now_or_never(), Some(Some(SAMPLED)));
        assert_eq!(current(), None);
    }

    #[test]
    fn a_span_keeps_its_parent_and_bounded_texts() {
        let recorder = leak(Options::sampling(0.0));
        let mut span = begin(recorder, Some(SAMPLED), Source::Remote);
        span.set_number("path", 1);
        span.set("path", format_args!("/{}", "é".repeat(1000)));
        assert_eq!(span.finish(Err::<(), _>("broken")), Err("broken"));
        let [span] = &recorder.unwrap().take(9)[..] else { panic!("expected one span") };
        assert_eq!((span.context.trace, span.parent), (SAMPLED.trace, Some(SAMPLED.span)));
        assert_ne!(span.context.span, SAMPLED.span);
        assert_eq!(span.attributes, [("path", Value::Text(format!("/{}", "é".repeat(127))))]);
        assert_eq!(span.error.as_deref(), Some("broken"));
    }
}
