//! The download task, which runs the fetch protocol and spawns a task per provider stream.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use aether_core::{BlobId, Protocol as _, PublicKey, Time};
use aether_task::JoinSet;
use libp2p::StreamProtocol;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    handle::GetError,
    metrics::Metrics,
    private::Circle,
    proto::{
        GROUP, Ranges,
        fetch::{Blame, Config, Fetch, Input, Output, ProviderError, Reason, Stats},
    },
    provider::{self, ToProvider},
    store::{BlobStatus, BlobStore, Download},
};
use crate::{
    common::{clock::Clock, proto::budget::Fault},
    contacts::Share,
    driver::Command,
    identity::peer_id,
};

/// Time without any provider after which a download counts as idle.
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// A caller waiting for a blob, or for a range of it.
#[derive(Debug)]
pub(crate) struct Waiter {
    /// Providers to try first.
    pub(super) from: Vec<PublicKey>,
    /// The collection containing the blob. Its holders are likely to hold the blob too.
    pub(super) within: Option<BlobId>,
    /// The subject whose participants are asked too.
    pub(super) among: Option<Share>,
    /// The requested byte range, or `None` for the whole blob.
    pub(super) range: Option<Range<u64>>,
    /// The number of bytes stored so far, and the size once it is verified.
    pub(super) progress: Option<watch::Sender<(u64, Option<u64>)>>,
    /// Timeout for finding a provider. If `None`, the fetch's own timeout applies.
    pub(super) look_for: Option<Duration>,
    /// The largest size that is accepted, if this caller starts the download.
    pub(super) max_size: u64,
    pub(super) done: oneshot::Sender<Result<(), GetError>>,
}

/// A message from the driver to a download task.
#[derive(Debug)]
pub(super) enum ToDownload {
    Join(Waiter),
    Found { peer: PublicKey, preferred: bool },
}

/// An event from a download task to the driver.
#[derive(Debug)]
pub(super) enum FromDownload {
    /// The download needs more providers.
    WantProviders(BlobId),
    Useless {
        id: BlobId,
        peer: PublicKey,
    },
    /// The download has ended.
    Ended {
        id: BlobId,
        /// Whether the blob is complete.
        is_whole: bool,
        /// Callers that started waiting just as the download was cancelled. The driver restarts the
        /// download for them.
        late: Vec<Waiter>,
    },
}

/// The dependencies of a download task.
pub(super) struct Parts {
    pub(super) id: BlobId,
    pub(super) within: Option<BlobId>,
    pub(super) config: Config,
    pub(super) clock: Clock,
    pub(super) metrics: Metrics,
    pub(super) store: BlobStore,
    pub(super) network: mpsc::Sender<Command>,
    pub(super) protocol: StreamProtocol,
    pub(super) circle: Option<Arc<dyn Circle>>,
    pub(super) events: mpsc::Sender<FromDownload>,
    /// Whether no provider is available.
    pub(super) is_idle: Arc<AtomicBool>,
}

pub(super) struct DownloadTask {
    parts: Parts,
    fetch: Fetch,
    size: Option<u64>,
    /// Protects the partial blob from eviction.
    in_use: Option<Download>,
    waiters: BTreeMap<u64, Waiter>,
    /// Deadlines of the waiters that have their own search timeout.
    deadlines: BTreeMap<u64, Time>,
    /// The last time a potential provider was known.
    last_source_at: Time,
    /// The number of verified groups when the current search for a provider began.
    verified_before_search: u64,
    next_reader: u64,
    providers: BTreeMap<PublicKey, Provider>,
    next_stream: u64,
    streams: JoinSet<()>,
    inputs: Inputs,
    /// Events not yet sent to the driver.
    pending_events: VecDeque<FromDownload>,
    last_stats: Stats,
    ended: Option<Result<(), GetError>>,
}

/// The channel for inputs from provider streams, each tagged with its stream number.
type Inputs = (mpsc::Sender<(u64, Input)>, mpsc::Receiver<(u64, Input)>);

struct Provider {
    stream: u64,
    queue: mpsc::Sender<ToProvider>,
}

impl DownloadTask {
    /// Resumes any earlier download. Verifies the chunk groups already on disk, which may be slow.
    pub(super) fn open(parts: Parts) -> Self {
        let held = held(&parts.store, &parts.id);
        let size = held.as_ref().map(|(size, _)| *size);
        Self {
            last_source_at: parts.clock.now(),
            verified_before_search: 0,
            deadlines: BTreeMap::new(),
            fetch: Fetch::new(parts.config.clone(), parts.id, held),
            in_use: size.and_then(|size| parts.store.begin(parts.id, size).ok()),
            parts,
            size,
            waiters: BTreeMap::new(),
            next_reader: 0,
            providers: BTreeMap::new(),
            next_stream: 0,
            streams: JoinSet::new(),
            inputs: mpsc::channel(64),
            pending_events: VecDeque::new(),
            last_stats: Stats::default(),
            ended: None,
        }
    }

    /// Runs until the blob is complete, no waiter is left, or the fetch fails.
    pub(super) async fn run(mut self, mut asked: mpsc::Receiver<ToDownload>) {
        // The waiter that started this download is already in the queue.
        match asked.recv().await {
            None => return,
            Some(first) => self.on_message(first),
        }
        let mut next_check = self.parts.clock.now() + TICK;
        loop {
            for event in std::mem::take(&mut self.pending_events) {
                if self.parts.events.send(event).await.is_err() {
                    return;
                }
            }
            if self.ended.is_some() {
                break;
            }
            let wake = self.fetch.poll_timeout().into_iter().chain([next_check]).min();
            tokio::select! {
                asked = asked.recv() => match asked {
                    None => return,
                    Some(asked) => self.on_message(asked),
                },
                Some((stream, input)) = self.inputs.1.recv() => self.on_stream(stream, input),
                Some(_) = self.streams.join_next(), if !self.streams.is_empty() => {}
                () = self.parts.clock.sleep_until(wake) => {
                    self.handle(Input::Timeout);
                    let now = self.parts.clock.now();
                    if now >= next_check {
                        next_check = now + TICK;
                        self.check_sources(now);
                        self.check_waiters();
                    }
                }
            }
        }
        self.end(asked).await;
    }

    fn on_message(&mut self, asked: ToDownload) {
        match asked {
            ToDownload::Join(waiter) => self.join(waiter),
            ToDownload::Found { peer, preferred } => {
                self.handle(Input::Found { peer, preferred });
            }
        }
    }

    async fn end(mut self, mut asked: mpsc::Receiver<ToDownload>) {
        let result = self.ended.take().unwrap_or(Err(GetError::Cancelled));
        self.streams.shutdown().await;
        self.parts.metrics.ended(match &result {
            Ok(()) => "done",
            Err(GetError::Cancelled) => "cancelled",
            Err(_) => "failed",
        });
        self.in_use = None;
        let (id, is_whole) = (self.parts.id, result.is_ok());
        // Waiters that join from now on are handled by the driver, which starts a new download.
        asked.close();
        let mut late = Vec::new();
        while let Some(left) = asked.recv().await {
            if let ToDownload::Join(waiter) = left {
                late.push(waiter);
            }
        }
        let mut waiters: Vec<Waiter> = self.waiters.into_values().collect();
        if !matches!(result, Err(GetError::Cancelled)) {
            waiters.append(&mut late);
        }
        let _ = self.parts.events.send(FromDownload::Ended { id, is_whole, late }).await;
        for waiter in waiters {
            let _ = waiter.done.send(result.clone());
        }
    }

    fn join(&mut self, waiter: Waiter) {
        let reader = self.next_reader;
        self.next_reader += 1;
        // The fetch's timeout starts with its first input.
        self.handle(Input::Timeout);
        for peer in &waiter.from {
            self.handle(Input::Found { peer: *peer, preferred: true });
        }
        if let Some(range) = &waiter.range {
            let groups = range.start / GROUP..range.end.div_ceil(GROUP).max(1);
            self.handle(Input::Want { reader, groups });
        }
        let until = waiter.look_for.map(|timeout| self.parts.clock.now() + timeout);
        self.deadlines.extend(until.map(|until| (reader, until)));
        self.waiters.insert(reader, waiter);
        self.check_waiters();
    }

    /// Fails waiters whose deadline has passed, as long as no potential provider is known.
    fn check_sources(&mut self, now: Time) {
        if self.fetch.has_source() {
            self.last_source_at = now;
        }
        let since = now.since(self.last_source_at);
        self.parts.is_idle.store(since >= IDLE_AFTER, Ordering::Relaxed);
        self.deadlines.retain(|reader, _| self.waiters.contains_key(reader));
        if since == Duration::ZERO {
            return;
        }
        if self.last_stats.verified > self.verified_before_search {
            // A provider was found and has been lost, so this is a new search.
            self.verified_before_search = self.last_stats.verified;
            for (reader, waiter) in &self.waiters {
                self.deadlines.extend(waiter.look_for.map(|timeout| (*reader, now + timeout)));
            }
        }
        let expired = self.deadlines.iter().filter(|(_, until)| **until <= now);
        for reader in expired.map(|(reader, _)| *reader).collect::<Vec<_>>() {
            self.deadlines.remove(&reader);
            if let Some(waiter) = self.waiters.remove(&reader) {
                self.handle(Input::Unwant { reader });
                let peers = self.fetch.troubles();
                let _ = waiter.done.send(Err(no_providers(self.parts.id, &peers)));
            }
        }
    }

    /// Completes waiters whose range has arrived, and drops waiters that have gone away.
    fn check_waiters(&mut self) {
        let gone = self.waiters.iter().filter(|(_, waiter)| waiter.done.is_closed());
        for reader in gone.map(|(reader, _)| *reader).collect::<Vec<_>>() {
            self.waiters.remove(&reader);
            self.handle(Input::Unwant { reader });
        }
        if self.waiters.is_empty() {
            return self.handle(Input::Cancel);
        }
        let partial: Vec<u64> = self
            .waiters
            .iter()
            .filter(|(_, waiter)| waiter.range.is_some())
            .map(|(reader, _)| *reader)
            .collect();
        if partial.is_empty() {
            return;
        }
        let BlobStatus::Partial { size, held, .. } = self.parts.store.status(&self.parts.id) else {
            return;
        };
        let held: Ranges = held.into_iter().collect();
        for reader in partial {
            let Some(range) = self.waiters.get(&reader).and_then(|waiter| waiter.range.clone())
            else {
                continue;
            };
            let groups = range.start / GROUP..range.end.min(size).div_ceil(GROUP);
            let is_here = self.size.is_some() && held.gaps(groups).next().is_none();
            if is_here && let Some(waiter) = self.waiters.remove(&reader) {
                self.handle(Input::Unwant { reader });
                let _ = waiter.done.send(Ok(()));
            }
        }
        if self.waiters.is_empty() {
            self.handle(Input::Cancel);
        }
    }

    fn on_stream(&mut self, stream: u64, input: Input) {
        let peer = match &input {
            Input::Held { peer, .. }
            | Input::NotHeld { peer }
            | Input::Verified { peer, .. }
            | Input::Wrong { peer, .. }
            | Input::Ended { peer, .. }
            | Input::Busy { peer, .. }
            | Input::Lost { peer } => Some(*peer),
            _ => None,
        };
        // Ignore inputs from closed streams.
        let is_current =
            peer.is_none_or(|peer| self.providers.get(&peer).is_some_and(|p| p.stream == stream));
        if is_current {
            let is_gain = matches!(input, Input::Verified { .. });
            self.handle(input);
            if is_gain && self.waiters.values().any(|waiter| waiter.range.is_some()) {
                self.check_waiters();
            }
        }
    }

    fn handle(&mut self, input: Input) {
        self.fetch.handle(self.parts.clock.now(), input);
        while let Some(output) = self.fetch.poll_output() {
            self.on_output(output);
        }
        let stats = self.fetch.stats();
        let bytes = |now: u64, before: u64| (now - before) * GROUP;
        self.parts.metrics.fetched.inc_by(bytes(stats.verified, self.last_stats.verified));
        self.parts.metrics.excess.inc_by(bytes(stats.excess, self.last_stats.excess));
        self.last_stats = stats;
    }

    fn on_output(&mut self, output: Output) {
        let id = self.parts.id;
        match output {
            Output::Open { peer } => self.open_stream(peer),
            Output::Close { peer } => drop(self.providers.remove(&peer)),
            Output::Ask { peer, ask, size, groups } => {
                self.send_to(peer, ToProvider::Ask { ask, size, groups });
            }
            Output::Cancel { peer, ask } => self.send_to(peer, ToProvider::Cancel { ask }),
            Output::Proved { size } => {
                self.size = Some(size);
                self.in_use = self.parts.store.begin(id, size).ok();
                self.report_progress(0);
            }
            Output::Blame { peer, blame } => self.blame(peer, blame),
            Output::Useless { peer } => self.emit(|id| FromDownload::Useless { id, peer }),
            Output::WantProviders => self.emit(FromDownload::WantProviders),
            Output::Progress { held, .. } => self.report_progress(held),
            Output::Done => self.ended = Some(Ok(())),
            Output::Failed(failure) => {
                self.ended = Some(Err(match failure.reason {
                    Reason::Cancelled => GetError::Cancelled,
                    Reason::Store => GetError::Store,
                    _ => no_providers(id, &failure.peers),
                }));
            }
        }
    }

    fn report_progress(&self, groups: u64) {
        let bytes = self.size.map_or(groups * GROUP, |size| (groups * GROUP).min(size));
        for progress in self.waiters.values().filter_map(|waiter| waiter.progress.as_ref()) {
            progress.send_replace((bytes, self.size));
        }
    }

    fn open_stream(&mut self, peer: PublicKey) {
        let (queue, asked) = mpsc::channel(provider::QUEUE);
        self.next_stream += 1;
        let parts = provider::Parts {
            id: self.parts.id,
            store: self.parts.store.clone(),
            network: self.parts.network.clone(),
            protocol: self.parts.protocol.clone(),
            circle: self.parts.circle.clone(),
            inputs: self.inputs.0.clone(),
        };
        self.streams.spawn(provider::run(parts, peer, self.next_stream, asked));
        self.providers.insert(peer, Provider { stream: self.next_stream, queue });
    }

    fn send_to(&mut self, peer: PublicKey, message: ToProvider) {
        let Some(provider) = self.providers.get(&peer) else { return };
        if provider.queue.try_send(message).is_err() {
            // The queue is closed or full, so the stream's task has ended or is stuck.
            let stream = provider.stream;
            let _ = self.inputs.0.try_send((stream, Input::Lost { peer }));
        }
    }

    /// Queues an event for the blob's collection and then for the blob, because a peer that has the
    /// collection may have all of its files.
    fn emit(&mut self, message: impl Fn(BlobId) -> FromDownload) {
        let both = [self.parts.within, Some(self.parts.id)];
        self.pending_events.extend(both.into_iter().flatten().map(message));
    }

    fn blame(&mut self, peer: PublicKey, blame: Blame) {
        let id = self.parts.id;
        tracing::warn!(peer = %peer_id(&peer), blob = %id, %blame, "blob provider misbehaved");
        self.emit(|id| FromDownload::Useless { id, peer });
        let fault = match blame {
            Blame::WrongBytes | Blame::FalseSize => Fault::Forged,
            // An honest provider may have lost the data in the meantime.
            Blame::FalseClaim => return,
            Blame::Protocol => Fault::Malformed,
        };
        // If the queue is full, this penalty is skipped.
        let _ = self.parts.network.try_send(Command::Penalize { peer, fault });
    }
}

fn no_providers(id: BlobId, peers: &[(PublicKey, ProviderError)]) -> GetError {
    let peers = peers.iter().map(|(peer, why)| (peer_id(peer), *why)).collect();
    GetError::NoProviders { id, peers: Arc::new(peers) }
}

/// Returns the size and stored chunk groups of a partial blob, if its size is verified.
fn held(store: &BlobStore, id: &BlobId) -> Option<(u64, Ranges)> {
    let BlobStatus::Partial { size, proved: true, .. } = store.status(id) else { return None };
    // Verifies the data left by a crash, and protects it from eviction meanwhile.
    let download = store.begin(*id, size).ok()?;
    let mut held: Ranges = std::iter::once(0..crate::blobs::proto::groups_of(size)).collect();
    for gap in download.missing() {
        held.remove(gap);
    }
    Some((size, held))
}

/// Interval between checks of served blobs and waiting callers.
pub(super) const TICK: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blobs::Options;

    fn join(range: Option<Range<u64>>, done: oneshot::Sender<Result<(), GetError>>) -> ToDownload {
        let (from, look_for) = (Vec::new(), None);
        ToDownload::Join(Waiter {
            from,
            within: None,
            among: None,
            range,
            progress: None,
            look_for,
            max_size: u64::MAX,
            done,
        })
    }

    fn task(events: mpsc::Sender<FromDownload>) -> DownloadTask {
        let (network, _) = mpsc::channel(1);
        DownloadTask::open(Parts {
            id: BlobId::of(b"nobody has it"),
            within: None,
            config: Config::default(),
            clock: Clock::start(),
            metrics: Metrics::new(&mut prometheus_client::registry::Registry::default()),
            store: BlobStore::temporary(Options::default()).unwrap(),
            network,
            protocol: StreamProtocol::new("/blob"),
            circle: None,
            events,
            is_idle: Arc::default(),
        })
    }

    #[test]
    fn a_cancelled_read_loses_its_priority() {
        let mut task = task(mpsc::channel(8).0);
        let [cancelled, _waiting] = [0..1, GROUP..2 * GROUP].map(|range| {
            let (done, result) = oneshot::channel();
            task.on_message(join(Some(range), done));
            result
        });
        assert_eq!(task.fetch.readers(), 2);
        drop(cancelled);
        task.check_waiters();
        assert_eq!(task.fetch.readers(), 1);
    }

    #[tokio::test]
    async fn who_comes_as_others_give_up_is_not_cancelled_with_them() {
        let (sender, mut events) = mpsc::channel(8);
        let task = task(sender);
        let (queue, asked) = mpsc::channel(8);
        // The first waiter is gone before its request is received.
        queue.send(join(None, oneshot::channel().0)).await.unwrap();
        let (done, mut waits) = oneshot::channel();
        queue.send(join(None, done)).await.unwrap();
        task.run(asked).await;
        let late = loop {
            if let FromDownload::Ended { late, .. } = events.recv().await.unwrap() {
                break late;
            }
        };
        assert_eq!(late.len(), 1);
        assert!(matches!(waits.try_recv(), Err(oneshot::error::TryRecvError::Empty)));
    }
}
