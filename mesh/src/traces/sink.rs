//! The process's sink: it decides which traces are sampled, and queues their finished spans.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use tokio::sync::Notify;

use super::Trace;
use crate::common::clock::Clock;

static RECORDER: OnceLock<Arc<Recorder>> = OnceLock::new();

/// Which spans are recorded, and how many may wait for the program.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Options {
    /// The probability, from 0 to 1, that a trace which begins in this process is sampled.
    pub ratio: f64,
    /// The maximum number of finished spans in the queue. Further ones are dropped. Default: 8,192.
    pub capacity: usize,
    /// The maximum number of requests per second that are recorded because their sender asks for
    /// it. Further ones continue unsampled. Default: 2,000.
    pub remote_rate: u32,
    /// Whether [anonymous visitors](super::Span::visitor) may ask for sampling. Default: no.
    pub trusts_visitors: bool,
}

impl Options {
    /// Returns the default options with this [ratio](Self::ratio).
    pub const fn sampling(ratio: f64) -> Self {
        Self { ratio, capacity: 8192, remote_rate: 2000, trusts_visitors: false }
    }
}

/// A span's part in an exchange between processes, as OpenTelemetry defines it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SpanKind {
    /// Work within the process.
    Internal,
    /// Handling a request.
    Server,
    /// Making a request, and waiting for its response.
    Client,
    /// Sending a message or a task.
    Producer,
    /// Processing a message or a task.
    Consumer,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Value {
    /// A text of at most 256 bytes.
    Text(String),
    /// An integer.
    Number(i64),
}

/// A recorded span.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FinishedSpan {
    /// The trace's id and the span's own.
    pub context: Trace,
    /// The id of the parent span, unless the trace begins here.
    pub parent: Option<[u8; 8]>,
    /// The span's kind.
    pub kind: SpanKind,
    /// The operation's name, at most 256 bytes.
    pub name: String,
    /// When the span began.
    pub start: SystemTime,
    /// How long it lasted, by the monotonic clock.
    pub duration: Duration,
    /// At most 16 attributes.
    pub attributes: Vec<(&'static str, Value)>,
    /// The error's message, if the operation failed.
    pub error: Option<String>,
}

/// The numbers of spans lost since the sink was installed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Dropped {
    /// Spans that found the queue full.
    pub queue_full: u64,
    /// Requests that weren't recorded because of [`Options::remote_rate`].
    pub remote_rate: u64,
}

/// The error of [`install`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a sink for traces is already installed: a process has only one")]
#[non_exhaustive]
pub struct AlreadyInstalled;

/// Starts recording spans, for all nodes in the process and for the rest of its life.
///
/// # Errors
/// A sink was installed before.
pub fn install(options: Options) -> Result<Sink, AlreadyInstalled> {
    let recorder = Arc::new(Recorder::new(options));
    RECORDER.set(Arc::clone(&recorder)).map_err(|_| AlreadyInstalled)?;
    Ok(Sink(recorder))
}

/// Whether the program has installed a sink.
pub fn is_installed() -> bool {
    recorder().is_some()
}

pub(super) fn recorder() -> Option<&'static Recorder> {
    RECORDER.get().map(|recorder| &**recorder)
}

/// The queue of finished spans, from which the program exports them. No span ever waits for it.
/// Clones share the queue.
#[derive(Clone, Debug)]
pub struct Sink(Arc<Recorder>);

impl Sink {
    /// Removes and returns up to `most` spans, in the order in which they ended.
    pub fn take(&self, most: usize) -> Vec<FinishedSpan> {
        self.0.take(most)
    }

    /// Waits until the queue holds `count` spans, or is full. Only one task may wait at a time.
    /// Cancel safe.
    pub async fn wait_for(&self, count: usize) {
        let count = count.min(self.0.options.capacity);
        while !self.0.holds(count) {
            self.0.filled.notified().await;
        }
    }

    /// Returns how many spans were lost.
    pub fn dropped(&self) -> Dropped {
        let Recorder { queue_full, over_rate, .. } = &*self.0;
        Dropped { queue_full: queue_full.load(Relaxed), remote_rate: over_rate.load(Relaxed) }
    }
}

#[derive(Debug, Default)]
struct Queue {
    spans: VecDeque<FinishedSpan>,
    /// The length that the program waits for, so that it isn't woken for every span.
    awaited: usize,
}

/// The requests that were recorded at their senders' wish in one second.
#[derive(Debug, Default)]
struct Window {
    second: u64,
    count: u32,
}

#[derive(Debug)]
pub(super) struct Recorder {
    pub(super) options: Options,
    clock: Clock,
    queue: Mutex<Queue>,
    filled: Notify,
    window: Mutex<Window>,
    queue_full: AtomicU64,
    over_rate: AtomicU64,
}

impl Recorder {
    pub(super) fn new(options: Options) -> Self {
        Self {
            options,
            clock: Clock::start(),
            queue: Mutex::default(),
            filled: Notify::new(),
            window: Mutex::default(),
            queue_full: AtomicU64::new(0),
            over_rate: AtomicU64::new(0),
        }
    }

    /// Decides whether to sample a trace. The decision doesn't depend on the trace's id, which a
    /// visitor could choose.
    #[expect(clippy::disallowed_methods, reason = "sampling is drawn here")]
    pub(super) fn draw(&self) -> bool {
        rand::random::<f64>() < self.options.ratio
    }

    /// Decides whether to record a request whose sender asks for it.
    pub(super) fn admit_remote(&self) -> bool {
        self.admit_in(self.clock.now().as_micros() / 1_000_000)
    }

    fn admit_in(&self, second: u64) -> bool {
        let mut window = self.window.lock().unwrap_or_else(PoisonError::into_inner);
        if second > window.second {
            *window = Window { second, count: 0 };
        }
        if window.count >= self.options.remote_rate {
            self.over_rate.fetch_add(1, Relaxed);
            return false;
        }
        window.count += 1;
        true
    }

    pub(super) fn push(&self, span: FinishedSpan) {
        let mut queue = self.queue();
        if queue.spans.len() >= self.options.capacity {
            self.queue_full.fetch_add(1, Relaxed);
            return;
        }
        queue.spans.push_back(span);
        if queue.spans.len() == queue.awaited {
            self.filled.notify_one();
        }
    }

    pub(super) fn take(&self, most: usize) -> Vec<FinishedSpan> {
        let spans = &mut self.queue().spans;
        spans.drain(..most.min(spans.len())).collect()
    }

    /// Whether the queue holds `count` spans. If not, `filled` is notified once it does.
    fn holds(&self, count: usize) -> bool {
        let mut queue = self.queue();
        queue.awaited = count;
        queue.spans.len() >= count
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn span(name: &str) -> FinishedSpan {
        FinishedSpan {
            context: Trace { trace: [1; 16], span: [2; 8], flags: 1 },
            parent: None,
            kind: SpanKind::Internal,
            name: name.to_owned(),
            start: SystemTime::UNIX_EPOCH,
            duration: Duration::ZERO,
            attributes: Vec::new(),
            error: None,
        }
    }

    #[test]
    fn a_full_queue_wakes_the_program_and_counts_what_it_drops() {
        let sink = Sink(Arc::new(Recorder::new(Options { capacity: 2, ..Options::sampling(1.0) })));
        let mut filled = Box::pin(sink.wait_for(100));
        sink.0.push(span("a"));
        assert_eq!((&mut filled).now_or_never(), None);
        sink.0.push(span("b"));
        sink.0.push(span("c"));
        assert_eq!(filled.now_or_never(), Some(()));
        assert_eq!(sink.dropped(), Dropped { queue_full: 1, remote_rate: 0 });
        assert_eq!(sink.take(1), [span("a")]);
        assert_eq!(sink.take(5), [span("b")]);
    }

    #[test]
    fn senders_get_a_limited_number_of_samples_each_second() {
        let recorder = Recorder::new(Options { remote_rate: 2, ..Options::sampling(0.0) });
        let admitted = [7, 7, 7, 8].map(|second| recorder.admit_in(second));
        assert_eq!(admitted, [true, true, false, true]);
        assert_eq!(recorder.over_rate.load(Relaxed), 1);
    }
}
