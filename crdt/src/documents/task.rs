//! The document task, which owns one document and handles its commands sequentially.
//!
//! The task opens the document on the first command. It unloads it after a minute without commands
//! if there are no subscribers, or when the last handle is dropped. A process runs one task per
//! document, since two would write as the same actor; a new task waits for its predecessor.

use std::{
    collections::VecDeque,
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use aether_core::Time;
use aether_mesh::Clock;
use tokio::sync::{
    OwnedSemaphorePermit,
    broadcast::{
        self,
        error::{RecvError, TryRecvError},
    },
    mpsc, oneshot,
};
use tracing::Instrument as _;

use super::{
    ChangeError, DocumentError, Missed, PatchEvent,
    actor_slots::ActorSlots,
    handle::DocumentEvent,
    listing::Listing,
    open_document::{DocumentContext, OpenDocument},
    proto::{
        MAX_CHUNK,
        body::{Broken, Refused},
        edit::EditError,
        state::Output,
        template::Template,
        undo::History,
    },
};
use crate::{
    log::proto::{entry::Collection, id::FeedId, store},
    replication::{
        EventSource, LOAD_BUDGET_MIB, Request, Space, SpaceEvent, WriteFailed, Writer, Written,
        wall,
    },
};

/// How long an unused document stays open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A newly opened document builds its validation index after being idle for this long, or after
/// `MAX_READY_DELAY` under continuous reads. A forged or corrupt snapshot goes undetected until
/// then.
const READY_DELAY: Duration = Duration::from_millis(100);
const MAX_READY_DELAY: Duration = Duration::from_secs(1);
/// Peak memory needed to load a snapshot, per byte of snapshot. Assumes that every keystroke is a
/// separate change, the worst case for human-written documents.
const PEAK_PER_BYTE: usize = 2_048;
/// Maximum number and total size of the changes in one entry.
const MAX_OPS: usize = 4096;
const MAX_BYTES: usize = MAX_CHUNK / 2;

/// A closure that receives the open document, or the error from opening it.
pub(super) type Run = Box<dyn FnOnce(Result<&mut OpenDocument, DocumentError>) + Send>;

/// A request from a handle to the document task.
pub(super) enum Command {
    Run(Run),
    /// Runs the closure and replies once its edits are durable.
    Commit(Run, Waiter),
    /// Replies once all edits so far are durable.
    Durable(Waiter),
    /// Replies at the same moment whether no edit was lost, but leaves a rollback for `Durable`.
    Flush(oneshot::Sender<bool>),
    /// Unloads the document if it was opened with another feed than this one.
    UseFeed(FeedId),
}

type Waiter = oneshot::Sender<Result<(), ChangeError>>;

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Run(_) => "Run",
            Self::Commit(..) => "Commit",
            Self::Durable(_) => "Durable",
            Self::Flush(_) => "Flush",
            Self::UseFeed(_) => "UseFeed",
        })
    }
}

/// Returns the channels of a document's task, spawning the task if necessary.
pub(super) fn get_or_spawn(
    listing: &Arc<Listing>,
    template: &Template,
) -> (mpsc::Sender<Command>, EventSource<DocumentEvent>) {
    let space = &listing.space;
    space.documents().get_or_spawn(space.runtime(), listing.collection, |inbox, patches| {
        let span = tracing::info_span!(parent: None, "document", space = %space.id());
        DocumentTask::new(listing.clone(), template.clone(), patches).run(inbox).instrument(span)
    })
}

/// The reason why visible edits were rolled back.
#[derive(Clone, Debug)]
enum RollbackReason {
    Write(WriteFailed),
    Refused(Refused),
    Broken,
}

impl From<RollbackReason> for ChangeError {
    fn from(rollback: RollbackReason) -> Self {
        match rollback {
            RollbackReason::Write(why) => Self::Write(why),
            RollbackReason::Refused(why) => Self::Refused(why),
            RollbackReason::Broken => Self::Edit(EditError::Broken(Broken)),
        }
    }
}

/// A write in flight: the number of changes and the receiver for its result.
type PendingWrite = (u64, oneshot::Receiver<Result<Written, WriteFailed>>);

struct DocumentTask {
    listing: Arc<Listing>,
    /// Whether this node is known to have listed the document.
    is_listed: bool,
    space: Space,
    collection: Collection,
    template: Template,
    patches: broadcast::Sender<DocumentEvent>,
    /// The space's events; `None` once the space is left.
    events: Option<broadcast::Receiver<SpaceEvent>>,
    open_doc: Option<Box<OpenDocument>>,
    /// The undo history while the document is unloaded, and the writer that it is valid for.
    history: Option<(Writer, History)>,
    slots: ActorSlots,
    clock: Clock,
    /// The time of the last use.
    last_used: Time,
    /// Local changes not yet written. `appended` counts all local changes, and `durable` the
    /// persisted ones.
    unwritten: VecDeque<Vec<u8>>,
    writing: Option<PendingWrite>,
    appended: u64,
    durable: u64,
    waiters: VecDeque<(u64, Waiter)>,
    /// The reason for a rollback, retained until a durability request reports it.
    rollback: Option<RollbackReason>,
    /// The waiting flushes, and whether one has been told of that rollback.
    flushes: Vec<(u64, oneshot::Sender<bool>)>,
    is_rollback_flushed: bool,
    /// The feed that changes are written to.
    feed: Option<FeedId>,
    /// This document's share of the [load budget](LOAD_BUDGET_MIB).
    load: u32,
    /// The deadline for preparing the document for edits; `None` once prepared.
    ready_by: Option<Time>,
    /// The number of consecutive Automerge panics.
    panics: u32,
}

/// Returns the load budget needed for a snapshot of `len` bytes, in MiB.
fn load_cost(len: usize) -> u32 {
    let share = len.saturating_mul(PEAK_PER_BYTE).div_ceil(1 << 20).clamp(1, LOAD_BUDGET_MIB);
    u32::try_from(share).unwrap_or(1)
}

impl DocumentTask {
    fn new(
        listing: Arc<Listing>,
        template: Template,
        patches: broadcast::Sender<DocumentEvent>,
    ) -> Self {
        Self {
            events: Some(listing.space.subscribe()),
            space: listing.space.clone(),
            collection: listing.collection,
            listing,
            is_listed: false,
            template,
            patches,
            open_doc: None,
            history: None,
            slots: ActorSlots::default(),
            clock: Clock::start(),
            last_used: Time::ZERO,
            unwritten: VecDeque::new(),
            writing: None,
            appended: 0,
            durable: 0,
            waiters: VecDeque::new(),
            rollback: None,
            flushes: Vec::new(),
            is_rollback_flushed: false,
            feed: None,
            load: 1,
            ready_by: None,
            panics: 0,
        }
    }

    async fn run(mut self, mut inbox: mpsc::Receiver<Command>) {
        loop {
            let due = self.open_doc.as_ref().and_then(|open_doc| open_doc.poll_timeout());
            let idle = self.last_used + IDLE_TIMEOUT;
            let mut until = due.unwrap_or(idle).min(idle.max(self.clock.now()));
            if let Some(ready) = self.ready_at() {
                until = until.min(ready);
            }
            let is_open = self.open_doc.is_some();
            tokio::select! {
                command = inbox.recv() => match command {
                    None => break,
                    Some(command) => self.on_command(command).await,
                },
                event = next_event(&mut self.events) => match event {
                    // The node is stopping.
                    Err(RecvError::Closed) => break,
                    Ok(SpaceEvent::Left) if !is_open => self.events = None,
                    _ if !is_open => {}
                    Ok(event) => self.on_event(event).await,
                    // The missed events may include a rebuild.
                    Err(RecvError::Lagged(_)) => self.recount().await,
                },
                written = written(&mut self.writing), if self.writing.is_some() => {
                    self.on_written(written);
                }
                () = self.clock.sleep_until(Some(until)), if is_open => self.on_timeout().await,
            }
            self.advance().await;
            if self.events.is_none() {
                // The space was left. End the subscriptions, but keep answering the handles.
                self.patches = broadcast::channel(1).0;
            }
        }
        self.shutdown().await;
    }

    async fn on_command(&mut self, command: Command) {
        self.last_used = self.clock.now();
        match command {
            Command::Run(run) => match self.open().await {
                Ok(()) => self.with_document(move |open_doc| run(Ok(open_doc))).await,
                Err(error) => run(Err(error)),
            },
            Command::Commit(run, waiter) => match self.open().await {
                Ok(()) => {
                    let edit = move |open_doc: &mut OpenDocument| {
                        run(Ok(open_doc));
                        open_doc.flush();
                    };
                    self.with_document(edit).await;
                    // The waiter is only notified of later rollbacks.
                    self.waiters.push_back((u64::MAX, waiter));
                    self.drain();
                    if let Some((until, _)) = self.waiters.back_mut() {
                        *until = self.appended;
                    }
                }
                Err(error) => run(Err(error)),
            },
            Command::UseFeed(feed) if self.feed == Some(feed) => {}
            Command::UseFeed(_) => {
                self.with_document(OpenDocument::flush).await;
                self.drain();
                self.discard();
            }
            Command::Flush(reply) => {
                self.with_document(OpenDocument::flush).await;
                self.drain();
                if self.rollback.is_some()
                    && !std::mem::replace(&mut self.is_rollback_flushed, true)
                {
                    let _ = reply.send(false);
                } else {
                    self.flushes.push((self.appended, reply));
                }
            }
            Command::Durable(waiter) => {
                if self.open_doc.is_some() {
                    self.with_document(OpenDocument::flush).await;
                    self.drain();
                }
                match self.rollback.take() {
                    // The caller may have stopped waiting.
                    Some(rollback) => drop(waiter.send(Err(rollback.into()))),
                    None => self.waiters.push_back((self.appended, waiter)),
                }
            }
        }
    }

    /// Opens the document unless it is already open.
    async fn open(&mut self) -> Result<(), DocumentError> {
        if self.open_doc.is_some() {
            return Ok(());
        }
        // Finish outstanding writes first, or the reopened document would have only some of them.
        self.finish_writes().await;
        if self.panics > 1 {
            return Err(DocumentError::Broken);
        }
        // Subscribe first, so that no event is missed.
        let event = self.space.subscribe();
        let writer = self.space.request(|space, reply| Request::Writer { space, reply }).await;
        let writer = writer.ok_or(DocumentError::Closed)?.ok_or(DocumentError::Left)?;
        self.events = Some(event);
        let (space, collection) = (self.space.clone(), self.collection);
        let (template, slots) = (self.template.clone(), self.slots.clone());
        let context = DocumentContext { space, collection, template, writer, slots };
        let (now, wall) = (self.clock.now(), wall());
        self.is_listed = false;
        let listing = self.listing.clone();
        let read = move || {
            listing.on_open()?;
            Ok::<_, DocumentError>((
                store::file(context.space.storage(), &context.collection)?,
                context,
            ))
        };
        let read = aether_task::spawn_blocking(read).await;
        let (mut stored, context) = read.map_err(|_| DocumentError::Closed)??;
        self.load = load_cost(stored.as_ref().map_or(0, Vec::len));
        let permit = self.load_permit().await;
        if self.panics > 0 {
            // The snapshot may have caused the panic; rebuild from the entries instead.
            stored = None;
        }
        let open = move || OpenDocument::open(&context, stored.as_deref(), now, wall);
        let opened = aether_task::spawn_blocking(open).await;
        drop(permit);
        let opened = opened.unwrap_or(Err(DocumentError::Broken));
        if matches!(opened, Err(DocumentError::Broken)) {
            self.panics += 1;
        }
        let mut open_doc = opened?;
        // Subscribers only receive updates made after opening.
        while let Some((output, _)) = open_doc.poll_output() {
            debug_assert!(
                !matches!(output, Output::Append(..)),
                "opening a document produces no edits"
            );
        }
        if let Some((_, history)) = self.history.take().filter(|(earlier, _)| *earlier == writer) {
            open_doc.resume_history(history);
        }
        self.open_doc = Some(Box::new(open_doc));
        self.feed = Some(writer.feed);
        self.ready_by = Some(self.clock.now() + MAX_READY_DELAY);
        Ok(())
    }

    /// Waits until the node's load budget has capacity for this document.
    async fn load_permit(&self) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed.
        self.space.loading().acquire_many_owned(self.load).await.ok()
    }

    /// Returns when to prepare the document for edits, unless it is already prepared.
    fn ready_at(&self) -> Option<Time> {
        self.ready_by.map(|latest| latest.min(self.last_used + READY_DELAY))
    }

    /// Prepares the document ahead of the first edit.
    async fn make_ready(&mut self) {
        self.ready_by = None;
        let permit = self.load_permit().await;
        self.with_document(OpenDocument::make_ready).await;
        drop(permit);
        if self.is_broken() {
            // No edits are lost: any earlier edit would already have detected the failure.
            self.drain();
            self.panics += 1;
            self.discard();
        }
    }

    fn is_broken(&self) -> bool {
        self.open_doc.as_ref().is_some_and(|open_doc| open_doc.is_broken())
    }

    /// Runs a closure on the open document, on a blocking thread.
    async fn with_document(&mut self, action: impl FnOnce(&mut OpenDocument) + Send + 'static) {
        let Some(mut open_doc) = self.open_doc.take() else { return };
        open_doc.tick(self.clock.now(), wall());
        let run = move || {
            // A panicking user closure leaves the document unchanged.
            let _ = catch_unwind(AssertUnwindSafe(|| action(&mut open_doc)));
            open_doc
        };
        // A runtime that is shutting down doesn't run the closure.
        self.open_doc = aether_task::spawn_blocking(run).await.ok();
    }

    /// Handles a space event and all events queued after it as one batch.
    async fn on_event(&mut self, event: SpaceEvent) {
        let mut is_rebuilt = event == SpaceEvent::Rebuilt;
        let mut is_left = event == SpaceEvent::Left;
        while let Some(more) = &mut self.events {
            match more.try_recv() {
                Ok(event) => {
                    is_rebuilt |= event == SpaceEvent::Rebuilt;
                    is_left |= event == SpaceEvent::Left;
                }
                Err(TryRecvError::Lagged(_)) => is_rebuilt = true,
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        if is_left {
            return self.on_left().await;
        }
        if is_rebuilt {
            return self.recount().await;
        }
        let now = self.clock.now();
        self.read(move |open_doc| open_doc.catch_up(now)).await;
    }

    /// Handles leaving the space, after which nothing can be read or written.
    async fn on_left(&mut self) {
        self.events = None;
        self.with_document(OpenDocument::flush).await;
        self.drain();
        if self.is_all_durable() && self.unwritten.is_empty() {
            return self.discard();
        }
        self.writing = None;
        self.unwritten.clear();
        self.durable = self.appended;
        self.roll_back(RollbackReason::Write(WriteFailed::Left));
    }

    /// Commits the pending edits, and waits until all local changes are stored or rolled back.
    async fn finish_writes(&mut self) {
        self.with_document(OpenDocument::flush).await;
        self.drain();
        while self.writing.is_some() || !self.unwritten.is_empty() {
            self.write().await;
            if self.writing.is_none() {
                break;
            }
            let done = written(&mut self.writing).await;
            self.on_written(done);
        }
    }

    async fn recount(&mut self) {
        // Local edits may build on revoked changes. Storing them makes the replica copy those.
        self.finish_writes().await;
        let writer = self.space.request(|space, reply| Request::Writer { space, reply }).await;
        let Some(writer) = writer.flatten() else { return };
        self.read(move |open_doc| open_doc.recount(writer)).await;
    }

    /// Reads from the store. On failure, unloads the document; its next user gets the error.
    async fn read(
        &mut self,
        action: impl FnOnce(&mut OpenDocument) -> Result<(), DocumentError> + Send + 'static,
    ) {
        let (reply, mut answer) = oneshot::channel();
        let listing = self.listing.clone();
        let read = move |open_doc: &mut OpenDocument| {
            drop(reply.send(listing.check_present().and_then(|()| action(open_doc))));
        };
        self.with_document(read).await;
        if let Ok(Err(error)) = answer.try_recv() {
            if matches!(error, DocumentError::Deleted { .. }) {
                // End the subscriptions.
                self.patches = broadcast::channel(1).0;
            } else {
                tracing::error!(space = %self.space.id(), %error, "failed to read document");
            }
            self.discard();
        }
    }

    async fn on_timeout(&mut self) {
        if self.ready_at().is_some_and(|ready| self.clock.now() >= ready) {
            self.make_ready().await;
        }
        self.with_document(OpenDocument::on_timeout).await;
        let is_idle =
            self.clock.now() >= self.last_used + IDLE_TIMEOUT && self.patches.receiver_count() == 0;
        if is_idle && self.is_all_durable() {
            self.close().await;
        } else if self.clock.now() >= self.last_used + IDLE_TIMEOUT {
            self.last_used = self.clock.now();
        }
    }

    fn is_all_durable(&self) -> bool {
        self.durable == self.appended
    }

    /// Handles outputs, starts the next write and notifies waiters.
    async fn advance(&mut self) {
        if self.open_doc.as_ref().is_some_and(|open_doc| open_doc.is_stale()) {
            self.recount().await;
        }
        self.drain();
        if self.is_broken() {
            self.panics += 1;
            self.roll_back(RollbackReason::Broken);
        }
        self.write().await;
        for (_, reply) in self.flushes.extract_if(.., |(until, _)| *until <= self.durable) {
            let _ = reply.send(true);
        }
        while let Some((until, _)) = self.waiters.front()
            && *until <= self.durable
            && let Some((_, waiter)) = self.waiters.pop_front()
        {
            let _ = waiter.send(Ok(()));
        }
    }

    fn drain(&mut self) {
        let Some(open_doc) = &mut self.open_doc else { return };
        let mut rollback = None;
        while let Some((output, ops)) = open_doc.poll_output() {
            match output {
                Output::Append(..) => {
                    open_doc.add_new_bytes(ops.iter().map(Vec::len).sum());
                    self.appended += ops.len() as u64;
                    self.unwritten.extend(ops);
                }
                Output::Patches(origin, patches) if !patches.is_empty() => {
                    // There may be no subscribers.
                    let _ = self.patches.send(Ok(PatchEvent { origin, patches }));
                }
                Output::Patches(..) => {}
                Output::Void(change, why) => {
                    tracing::debug!(
                        space = %self.space.id(),
                        ?change,
                        ?why,
                        "ignoring invalid document change"
                    );
                }
                Output::Lost(why) => {
                    tracing::error!(
                        space = %self.space.id(),
                        ?why,
                        "rolled back document edits that other replicas would reject"
                    );
                    rollback = Some(RollbackReason::Refused(why));
                }
                Output::Broken => {
                    tracing::error!(space = %self.space.id(), "Automerge panicked on a document");
                }
            }
        }
        if let Some(rollback) = rollback {
            self.report_rollback(&rollback);
        }
    }

    /// Writes queued changes as one entry, unless a write is already in flight.
    async fn write(&mut self) {
        if self.writing.is_some() || self.unwritten.is_empty() {
            return;
        }
        let Some(feed) = self.feed else { return };
        let (mut ops, mut bytes) = (Vec::new(), 0);
        while let Some(op) = self.unwritten.front() {
            bytes += op.len();
            if !ops.is_empty() && (bytes > MAX_BYTES || ops.len() == MAX_OPS) {
                break;
            }
            ops.extend(self.unwritten.pop_front());
        }
        self.is_listed = self.is_listed || self.listing.is_listed_by(&feed).unwrap_or(false);
        let listing = if self.is_listed {
            Vec::new()
        } else {
            self.listing.on_first_write();
            self.listing.ops()
        };
        let count = ops.len() as u64;
        let (reply, answer) = oneshot::channel();
        let (space, document) = (self.space.id(), self.collection);
        let near = self.open_doc.as_ref().map_or_else(Vec::new, |open_doc| open_doc.near_limits());
        for usage in near {
            self.space.notify(Request::NearLimit { space, usage }).await;
        }
        self.space.notify(Request::Append { space, document, feed, ops, listing, reply }).await;
        self.writing = Some((count, answer));
    }

    fn on_written(&mut self, written: Result<Written, WriteFailed>) {
        let Some((count, _)) = self.writing.take() else { return };
        match written {
            Ok(_) => {
                self.durable += count;
                self.panics = 0;
            }
            Err(why) => {
                tracing::error!(
                    space = %self.space.id(),
                    %why,
                    "failed to write document edits: rolling them back"
                );
                self.unwritten.clear();
                self.durable = self.appended;
                self.roll_back(RollbackReason::Write(why));
            }
        }
    }

    fn roll_back(&mut self, why: RollbackReason) {
        self.report_rollback(&why);
        self.discard();
    }

    /// Reports a rollback to all waiters or, if there are none, to the next one.
    fn report_rollback(&mut self, why: &RollbackReason) {
        if self.waiters.is_empty() {
            self.rollback = Some(why.clone());
            self.is_rollback_flushed = !self.flushes.is_empty();
        }
        for (_, reply) in self.flushes.drain(..) {
            let _ = reply.send(false);
        }
        for (_, waiter) in self.waiters.drain(..) {
            let _ = waiter.send(Err(why.clone().into()));
        }
    }

    /// Discards the in-memory document. It is reopened on next use.
    fn discard(&mut self) {
        if self.open_doc.take().is_some() {
            // Subscribers must read the document again.
            let _ = self.patches.send(Err(Missed));
        }
    }

    /// Unloads the fully durable document and stores its snapshot.
    async fn close(&mut self) {
        let Some(mut open_doc) = self.open_doc.take() else { return };
        let writer = open_doc.writer();
        self.history = Some((writer, open_doc.take_history()));
        let closed = aether_task::spawn_blocking(move || open_doc.close()).await;
        if let Ok(Some(file)) = closed {
            let (space, document) = (self.space.id(), self.collection);
            self.space.notify(Request::SaveFile { space, document, file, writer }).await;
        }
    }

    /// Writes the remaining edits and unloads the document once it has no more users.
    async fn shutdown(mut self) {
        self.finish_writes().await;
        self.advance().await;
        self.close().await;
        self.listing.on_end();
    }
}

async fn next_event(
    event: &mut Option<broadcast::Receiver<SpaceEvent>>,
) -> Result<SpaceEvent, RecvError> {
    match event {
        Some(event) => event.recv().await,
        None => std::future::pending().await,
    }
}

async fn written(writing: &mut Option<PendingWrite>) -> Result<Written, WriteFailed> {
    match writing {
        Some((_, answer)) => answer.await.unwrap_or(Err(WriteFailed::Closed)),
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_documents_are_loaded_one_after_the_other_and_small_ones_together() {
        assert_eq!([0, 1, 512].map(load_cost), [1; 3]);
        assert_eq!(load_cost(129_138), 253);
        assert_eq!([1 << 20, usize::MAX].map(load_cost), [512; 2]);
    }
}
