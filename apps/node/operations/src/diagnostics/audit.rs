//! The audit log. [`requests`] decides what is recorded, and [`files`] keeps it.
//!
//! A thread of its own writes the entries, so that no request waits for the disk. An entry that
//! finds the queue full, or can't be written, is lost and counted.

pub(super) mod files;
pub(super) mod requests;

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use aether_mesh::Node;
use aether_node_api::{
    diagnosis::Finding,
    diagnostics::{AuditEntry, AuditKind, AuditLog},
};
use aether_node_frame::findings::{info, problem};
use prometheus_client::metrics::counter::Counter;
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use super::config::{AuditLevel, AuditSettings};

/// The most entries that wait to be written.
const MAX_BACKLOG: usize = 8192;

/// How long a read or the shutdown waits for the entries before it to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The most entries that one read returns.
pub(super) const MAX_ENTRIES: usize = 5000;

enum Message {
    Entry(Box<AuditEntry>),
    Flush(oneshot::Sender<()>),
}

/// A handle of the audit log. The thread ends when the last one is dropped.
#[derive(Clone)]
pub(super) struct Audit(Arc<Inner>);

struct Inner {
    level: AuditLevel,
    data: PathBuf,
    queue: mpsc::Sender<Message>,
    lost: Counter,
    /// Whether the last entry could not be written.
    is_failing: Arc<AtomicBool>,
}

impl Audit {
    pub(super) fn start(data: &Path, settings: &AuditSettings) -> io::Result<Self> {
        let (queue, messages) = mpsc::channel(MAX_BACKLOG);
        let lost: Counter = Counter::default();
        let is_failing = Arc::<AtomicBool>::default();
        let writer = Writer {
            data: data.to_path_buf(),
            max_size: settings.max_size(),
            lost: lost.clone(),
            reported: 0,
            is_failing: Arc::clone(&is_failing),
        };
        thread::Builder::new().name("aether-audit".to_owned()).spawn(|| writer.run(messages))?;
        let data = data.to_path_buf();
        Ok(Self(Arc::new(Inner { level: settings.level, data, queue, lost, is_failing })))
    }

    pub(super) fn register_metrics(&self, node: &Node) {
        let help = "Entries that the audit log has lost";
        node.metrics().lock().register("aether_audit_entries_lost", help, self.0.lost.clone());
    }

    /// Tells of lost entries. Only a log that still fails is a problem: a gap may be long past.
    pub(super) fn finding(&self) -> Option<Finding> {
        let lost = self.0.lost.get();
        let entries = if lost == 1 { "entry" } else { "entries" };
        let says = format!("the audit log has lost {lost} {entries} since the node started");
        if self.0.is_failing.load(Relaxed) {
            let advice = "free up space, or make `audit` in the data folder a folder that the node \
                          can write to; the next entry that is written ends this";
            return Some(problem("audit", &format!("{says}, and can't be written"), Some(advice)));
        }
        (lost > 0).then(|| info("audit", &says, Some("`aether debug audit` shows the gaps")))
    }

    /// Queues an entry. Half the queue is kept for changes, so that a flood can't crowd them out.
    fn push(&self, entry: AuditEntry) {
        let Inner { queue, lost, .. } = &*self.0;
        let has_room = entry.kind == AuditKind::Change || queue.capacity() > MAX_BACKLOG / 2;
        if !has_room || queue.try_send(Message::Entry(Box::new(entry))).is_err() {
            lost.inc();
        }
    }

    /// Waits until the queued entries are written or lost, unless the disk hangs.
    pub(super) async fn flush(&self) {
        let (done, flushed) = oneshot::channel();
        let flush = async {
            let _ = self.0.queue.send(Message::Flush(done)).await;
            flushed.await
        };
        let _ = timeout(FLUSH_TIMEOUT, flush).await;
    }

    pub(super) async fn read(&self, kind: Option<AuditKind>, limit: usize) -> io::Result<AuditLog> {
        self.flush().await;
        let data = self.0.data.clone();
        let entries =
            aether_task::spawn_blocking(move || files::read(&data, kind, limit)).await??;
        Ok(AuditLog { entries, lost: self.0.lost.get() })
    }
}

struct Writer {
    data: PathBuf,
    max_size: u64,
    lost: Counter,
    /// How many of the lost entries the files tell of.
    reported: u64,
    is_failing: Arc<AtomicBool>,
}

impl Writer {
    fn run(mut self, mut messages: mpsc::Receiver<Message>) {
        while let Some(message) = messages.blocking_recv() {
            match message {
                Message::Entry(entry) => self.write(*entry),
                Message::Flush(done) => drop(done),
            }
        }
    }

    fn write(&mut self, mut entry: AuditEntry) {
        let lost = self.lost.get();
        entry.lost_before = (lost > self.reported).then(|| lost - self.reported);
        let written = files::append(&self.data, &entry, self.max_size);
        let was_failing = self.is_failing.swap(written.is_err(), Relaxed);
        match written {
            Ok(()) => {
                // Under a flood most entries follow a gap, and the log needn't hear of each.
                if was_failing || lost.checked_ilog2() > self.reported.checked_ilog2() {
                    tracing::warn!(lost, "the audit log has lost entries since the node started");
                }
                self.reported = lost;
            }
            Err(error) => {
                self.lost.inc();
                if !was_failing {
                    tracing::warn!(%error, "can't write the audit log: requests go unrecorded");
                }
            }
        }
    }
}
