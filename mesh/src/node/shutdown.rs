//! Graceful shutdown, on request or when the program drops its last handle.
//!
//! 1. Services stop accepting calls and finish those in progress.
//! 2. Subsystems, such as the thread that runs CRDT spaces, are notified and stop.
//! 3. Outboxes are flushed, and readers acknowledge the messages and fetch the large ones. Then the
//!    node announces that it is leaving and closes its connections.
//!
//! Each step has a timeout, so shutdown always completes. It runs in its own task and continues
//! even if the caller stops waiting.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError, Weak, mpsc::sync_channel},
    time::Duration,
};

use aether_task::{JoinHandle, Spawn as _};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::watch,
};

use super::{Inner, Node};
use crate::{
    blobs::{self, PullWaiter},
    common::handle::request,
    driver::Command,
    membership,
    pubsub::{self, Unsent},
    services,
};

/// Timeout for sending queued messages and for readers to acknowledge or fetch them.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for subsystems to stop, applied once before the network stops and once after.
const SUBSYSTEM_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time that dropping the last handle waits for shutdown.
const DROP_TIMEOUT: Duration = Duration::from_secs(3);

/// A node's lifecycle stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Running,
    /// Subsystems must stop.
    Stopping,
    Stopped,
}

/// The state that a node needs to shut down.
pub(super) struct Shutdown {
    stage: Arc<watch::Sender<Stage>>,
    subsystems: Subsystems,
    /// The drivers' tasks, until shutdown starts.
    tasks: Mutex<Option<Vec<JoinHandle<()>>>>,
    /// The runtime that the node runs on.
    runtime: Handle,
    /// Messages that didn't reach their readers.
    unsent: Mutex<Vec<Unsent>>,
}

impl Shutdown {
    pub(super) fn new(tasks: Vec<JoinHandle<()>>) -> Self {
        Self {
            stage: Arc::new(watch::Sender::new(Stage::Running)),
            subsystems: Subsystems::default(),
            tasks: Mutex::new(Some(tasks)),
            runtime: Handle::current(),
            unsent: Mutex::default(),
        }
    }
}

/// A guard shared by the program's handles. Dropping it shuts the node down.
pub(super) struct ShutdownGuard(Weak<Inner>);

impl ShutdownGuard {
    pub(super) fn new(node: &Arc<Inner>) -> Self {
        Self(Arc::downgrade(node))
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        let Some(node) = self.0.upgrade() else { return };
        let mut stage = node.start_shutdown();
        if *stage.borrow() == Stage::Stopped || !can_block(&node.shutdown.runtime) {
            return;
        }
        let (sender, ended) = sync_channel(1);
        node.shutdown.runtime.spawn_task(async move {
            let _ = stage.wait_for(|stage| *stage == Stage::Stopped).await;
            let _ = sender.send(());
        });
        if ended.recv_timeout(DROP_TIMEOUT).is_err() {
            tracing::debug!("timed out waiting for shutdown: it continues in the background");
        }
    }
}

/// Whether this thread can block without stalling the node's tasks. True if the runtime is
/// multi-threaded and the caller isn't inside a task, as in `main`.
fn can_block(runtime: &Handle) -> bool {
    let has_threads = runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    has_threads && tokio::task::try_id().is_none() && !std::thread::panicking()
}

/// A guard that keeps a node running but holds none of its resources. After
/// [shutdown](Node::shutdown), the data folder is released even if this guard still exists.
#[derive(Clone)]
pub struct Running {
    _guard: Option<Arc<ShutdownGuard>>,
}

impl fmt::Debug for Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Running").finish_non_exhaustive()
    }
}

/// The number of live subsystem handles.
#[derive(Clone, Default)]
struct Subsystems(Arc<watch::Sender<usize>>);

impl Subsystems {
    /// Waits until all subsystem handles are dropped. Returns false on timeout.
    async fn wait_stopped(&self) -> bool {
        let mut count = self.0.subscribe();
        let gone = count.wait_for(|count| *count == 0);
        tokio::time::timeout(SUBSYSTEM_TIMEOUT, gone).await.is_ok()
    }
}

/// A guard that counts as one subsystem handle until dropped.
pub(super) struct SubsystemGuard(Subsystems);

impl SubsystemGuard {
    fn new(subsystems: &Subsystems) -> Self {
        subsystems.0.send_modify(|count| *count += 1);
        Self(subsystems.clone())
    }
}

impl Clone for SubsystemGuard {
    fn clone(&self) -> Self {
        Self::new(&self.0)
    }
}

impl Drop for SubsystemGuard {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}

impl Node {
    /// Shuts the node down gracefully. Services stop accepting calls and finish those in progress
    /// (at most 5 seconds). Outboxes are flushed, and neighbours acknowledge the last messages and
    /// fetch the large ones (at most 2 seconds in total; [`unsent`](Self::unsent) reports what was
    /// not sent or not fetched). Then members are notified and connections are closed. Afterwards
    /// every call that needs the network fails with [`Closed`](super::Closed), on any clone. A
    /// second call waits for the same shutdown, and cancelling doesn't abort it.
    ///
    /// **The data folder.** CRDT spaces and consensus groups have also stopped when this returns.
    /// Once the program drops its handles (to the node, its [store](Self::store), topics, spaces
    /// and their contents), the folder is free for another node, or deleted if temporary. While any
    /// handle remains, the folder stays locked. The node itself writes nothing more, but the store
    /// and the local operations on [blobs](Self::blobs) keep working.
    ///
    /// **Shutdown on drop.** Dropping the last handle shuts the node down in the same way. The drop
    /// blocks for up to 3 seconds if other threads can run the shutdown, as at the end of `main`
    /// with a multi-threaded runtime. Inside a task or on a single-threaded runtime the drop can't
    /// block, so a program that exits right away may lose published messages.
    pub async fn shutdown(&self) {
        let mut stage = self.inner.start_shutdown();
        // This can't fail: the sender isn't dropped before it has sent `Stopped`.
        let _ = stage.wait_for(|stage| *stage == Stage::Stopped).await;
    }

    /// Returns, per topic, the messages that didn't reach their readers before shutdown. They are
    /// also logged. Empty while the node runs.
    pub fn unsent(&self) -> Vec<Unsent> {
        self.inner.shutdown.unsent.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns a guard that keeps the node running. It is meant for users of a
    /// [subsystem](Self::beside), whose own handle doesn't keep the node running.
    pub fn running(&self) -> Running {
        Running { _guard: self.guard.clone() }
    }

    /// Returns a handle for a subsystem that uses the node's store, possibly on its own thread. The
    /// handle doesn't keep the node running. [Shutdown](Self::shutdown) waits up to 10 seconds for
    /// it and its clones to be dropped; [`stopping`](Self::stopping) signals when to drop them.
    #[must_use]
    pub fn beside(&self) -> Self {
        let subsystem = SubsystemGuard::new(&self.inner.shutdown.subsystems);
        Self { guard: None, inner: self.inner.clone(), _subsystem: Some(subsystem) }
    }

    /// Returns the runtime that the node was spawned on. Tasks that must live as long as the node
    /// belong there, since the caller's runtime may end sooner.
    pub fn runtime(&self) -> &Handle {
        &self.inner.shutdown.runtime
    }

    /// Waits until shutdown asks the node's [subsystems](Self::beside) to stop.
    pub async fn stopping(&self) {
        let mut stage = self.inner.shutdown.stage.subscribe();
        let _ = stage.wait_for(|stage| *stage >= Stage::Stopping).await;
    }
}

impl Inner {
    /// Starts the shutdown unless it is already running. Returns a watch on its stage.
    fn start_shutdown(self: &Arc<Self>) -> watch::Receiver<Stage> {
        let stage = self.shutdown.stage.subscribe();
        let tasks = self.shutdown.tasks.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(tasks) = tasks {
            let ended = StoppedGuard(self.shutdown.stage.clone());
            let task = ShutdownTask { node: self.clone(), _stopped: ended };
            self.shutdown.runtime.spawn_task(task.run(tasks));
        }
        stage
    }
}

/// The task that performs the shutdown. It releases the data folder before signalling completion,
/// even if the runtime stops first.
struct ShutdownTask {
    node: Arc<Inner>,
    _stopped: StoppedGuard,
}

struct StoppedGuard(Arc<watch::Sender<Stage>>);

impl Drop for StoppedGuard {
    fn drop(&mut self) {
        self.0.send_replace(Stage::Stopped);
    }
}

impl ShutdownTask {
    /// Waits for published messages to reach their readers, and records those that don't.
    async fn flush_topics(&self) {
        let node = &self.node;
        let until = node.clock.now() + FLUSH_TIMEOUT;
        let flush = |reply| pubsub::Request::Flush { until, reply };
        let Ok(left) = request(&node.topics, flush).await else { return };
        let pulls = left.iter().flat_map(|topic| &topic.pulls);
        let blobs: Vec<_> = pulls.map(|pull| (pull.id, pull.readers)).collect();
        let wait = |reply| blobs::Request::Await(PullWaiter { blobs, until, reply });
        let unfetched = request(&node.blobs, wait).await.unwrap_or_default();
        let unsent = left.into_iter().map(|pubsub::TopicBacklog { mut unsent, pulls }| {
            unsent.unpulled =
                pulls.iter().filter(|pull| unfetched.contains(&pull.id)).count() as u64;
            unsent
        });
        let unsent: Vec<Unsent> =
            unsent.filter(|unsent| unsent.unread + unsent.unpulled > 0).collect();
        for unsent in &unsent {
            tracing::warn!("shutting down with undelivered messages, which are lost: {unsent}");
        }
        *node.shutdown.unsent.lock().unwrap_or_else(PoisonError::into_inner) = unsent;
    }

    async fn run(self, tasks: Vec<JoinHandle<()>>) {
        let node = &self.node;
        let _ = request(&node.services, |reply| services::Request::Stop { reply }).await;
        node.shutdown.stage.send_replace(Stage::Stopping);
        let have_ended = node.shutdown.subsystems.wait_stopped().await;
        self.flush_topics().await;
        let _ = request(&node.members, |reply| membership::Request::Leave { reply }).await;
        let _ = request(&node.network, |reply| Command::Shutdown { reply }).await;
        // The other drivers stop with the network. Tokio has already logged any panic.
        for task in tasks {
            let _ = task.await;
        }
        if !have_ended && !node.shutdown.subsystems.wait_stopped().await {
            tracing::warn!(
                "the node's store stays open: another part of the program is still using it"
            );
        }
    }
}
