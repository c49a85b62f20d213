//! The node's log.

use std::{
    io::{self, IsTerminal as _},
    sync::mpsc,
    thread,
    time::Duration,
};

use aether_node_frame::{
    settings::{LogFormat, log},
    system,
    terminal::output,
};
use aether_node_operations::diagnostics::{level, recent::RecentLines};
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::{
    EnvFilter, Layer as _, Registry, fmt::writer::MakeWriterExt as _, layer::SubscriberExt as _,
    reload, util::SubscriberInitExt as _,
};

use super::journal::Prioritized;

/// The maximum number of log lines waiting to be written. Further lines are dropped.
const MAX_BACKLOG: usize = 16_384;

/// The time limit for writing the queued log lines at exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The running log, which is flushed on drop. Lines are written by a thread of their own, so that a
/// reader that stops, such as a paused terminal, can't block the node.
pub(super) struct Log {
    guard: Option<WorkerGuard>,
}

impl Log {
    pub(super) fn start(settings: &log::Log) -> Self {
        let queue = NonBlockingBuilder::default().buffered_lines_limit(MAX_BACKLOG);
        let (writer, guard) = queue.thread_name("aether-log").finish(io::stderr());
        let writer = Prioritized { writer, is_journal: system::is_stderr_journal() };
        let lines = tracing_subscriber::fmt::layer()
            .with_writer(writer.and(|| RecentLines))
            .with_ansi(io::stderr().is_terminal() && !output::no_color());
        let lines = match settings.format {
            LogFormat::Human => lines.boxed(),
            LogFormat::Json => lines.json().boxed(),
        };
        let (layer, filter) = reload::Layer::new(EnvFilter::new(&settings.filter));
        Registry::default().with(layer).with(lines).init();
        // Reloading fails only if the subscriber was dropped, and the global one never is.
        level::install(&settings.filter, move |text| drop(filter.reload(EnvFilter::new(text))));
        Self { guard: Some(guard) }
    }
}

impl Drop for Log {
    /// Flushes the log, with a timeout in case its reader has stalled. The guard is dropped on
    /// another thread, because on a stall it prints to stdout, which may block too.
    fn drop(&mut self) {
        let guard = self.guard.take();
        let (flushing, flushed) = mpsc::channel::<()>();
        if thread::Builder::new().spawn(move || drop((guard, flushing))).is_ok() {
            let _ = flushed.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}
