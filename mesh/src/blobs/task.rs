//! The blob driver, which owns the finder, the serving state and the download table.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use aether_core::{BlobId, Domain, Protocol as _, PublicKey, Time};
use aether_task::JoinSet;
use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use libp2p::{PeerId, StreamProtocol};
use prometheus_client::registry::Registry;
use tokio::sync::{mpsc, oneshot};

use super::{
    Config,
    download::{self, DownloadTask, FromDownload, TICK, ToDownload, Waiter},
    metrics::Metrics,
    private::Circle,
    proto::{
        Ranges, fetch,
        finder::{self, Finder, QueryReply},
        frame::{Frame, MAX_HELD_RUNS},
        last_group,
        serve::{self, Serve, StreamId},
    },
    pulls::{PullTracker, PullWaiter},
    serving::{self, FromStream, ToStream},
    store::{BlobStatus, BlobStore, encoded_len},
};
use crate::{
    common::proto::{budget::Fault, frame_kind},
    contacts::{Contacts, Share},
    driver::{self, Command, DriverContext, Gossip, InternalTopic, ProviderKey, Publisher},
    identity::{peer_id, public_key},
    streams::{self, Audience, Stream},
};

/// Maximum number of downloads, including idle ones with no known provider.
const MAX_DOWNLOAD_TASKS: usize = 1024;

const PROVIDER: Domain = Domain::new("aether 2026-11 blob provider record v1");

/// An event from the network or the roster to the blobs driver.
#[derive(Debug)]
pub(crate) enum BlobsEvent {
    Here {
        from: PublicKey,
        here: QueryReply,
    },
    /// The approximate number of nodes in the mesh.
    Nodes(usize),
}

/// A request from a handle to the driver.
#[derive(Debug)]
pub(crate) enum Request {
    Get {
        id: BlobId,
        waiter: Waiter,
    },
    /// The blob was added locally.
    Hold {
        id: BlobId,
    },
    Release {
        id: BlobId,
    },
    /// Reply once peers have fetched the given blobs.
    Await(PullWaiter),
    /// Serve a stream as long as the caller waits. `caller` is dropped when the stream ends.
    Serve {
        stream: Box<Stream>,
        caller: oneshot::Sender<()>,
    },
}

/// The driver's handle to a running download.
struct ActiveDownload {
    queue: mpsc::Sender<ToDownload>,
    /// Whether the download has no provider. An idle download doesn't count towards
    /// `max_downloads`.
    is_idle: Arc<AtomicBool>,
    /// The subject whose participants are asked too.
    among: Option<Share>,
}

pub(crate) struct BlobsDriver {
    config: Config,
    common: DriverContext,
    store: BlobStore,
    metrics: Metrics,
    protocol: StreamProtocol,
    /// If the blobs are private, the peers to ask. The finder then gets no input.
    circle: Option<Arc<dyn Circle>>,
    contacts: Contacts,
    /// The streams that outsiders have opened to the node's own store.
    outsiders: BTreeMap<StreamId, PeerId>,
    finder: Finder,
    serve: Serve,
    served: u64,
    streams: BTreeMap<StreamId, mpsc::Sender<ToStream>>,
    next_stream: StreamId,
    stream_tasks: JoinSet<()>,
    from_streams: FromStreams,
    reads: FuturesUnordered<BoxFuture<'static, Piece>>,
    /// The last reported availability of each blob being served.
    watched: BTreeMap<BlobId, Availability>,
    downloads: BTreeMap<BlobId, ActiveDownload>,
    pulls: PullTracker,
    /// Downloads beyond `max_downloads`, in arrival order.
    waiting: VecDeque<(BlobId, Waiter)>,
    download_tasks: JoinSet<()>,
    from_downloads: (mpsc::Sender<FromDownload>, mpsc::Receiver<FromDownload>),
    lookups: FuturesUnordered<BoxFuture<'static, Option<FoundProviders>>>,
    publish: Option<Publisher>,
    commands: Vec<Command>,
    next_tick: Time,
}

/// The channel for events from serving streams.
type FromStreams = (mpsc::Sender<(StreamId, FromStream)>, mpsc::Receiver<(StreamId, FromStream)>);

/// A blob and the peers that have provider records for it.
type FoundProviders = (BlobId, Vec<PeerId>);

/// A blob's verified size and stored chunk groups.
type Availability = Option<(u64, Ranges)>;

/// A piece read from the store for serving. `encoding` is `None` if the read failed.
struct Piece {
    stream: StreamId,
    frame: Option<Bytes>,
}

fn provider_key(id: &BlobId) -> ProviderKey {
    PROVIDER.hash(id.as_bytes())
}

impl BlobsDriver {
    pub(crate) fn new(
        config: Config,
        common: DriverContext,
        store: BlobStore,
        registry: &mut Registry,
    ) -> Self {
        let name = format!("/aether/{}/blob/1", common.mesh.short());
        let me = common.key.public();
        Self {
            metrics: Metrics::new(registry),
            protocol: StreamProtocol::try_from_owned(name)
                .expect("the protocol name starts with a slash"),
            circle: None,
            contacts: Contacts::default(),
            outsiders: BTreeMap::new(),
            finder: Finder::new(config.finder.clone(), me, driver::seed()),
            serve: Serve::new(config.serve.clone()),
            served: 0,
            streams: BTreeMap::new(),
            next_stream: 0,
            stream_tasks: JoinSet::new(),
            from_streams: mpsc::channel(1024),
            reads: FuturesUnordered::new(),
            watched: BTreeMap::new(),
            downloads: BTreeMap::new(),
            pulls: PullTracker::default(),
            waiting: VecDeque::new(),
            download_tasks: JoinSet::new(),
            from_downloads: mpsc::channel(256),
            lookups: FuturesUnordered::new(),
            publish: None,
            commands: Vec::new(),
            next_tick: Time::ZERO,
            config,
            common,
            store,
        }
    }

    /// Serves outsiders the blobs that their subjects offer.
    pub(crate) fn with_contacts(self, contacts: Contacts) -> Self {
        Self { contacts, ..self }
    }

    pub(super) fn private(
        config: Config,
        common: DriverContext,
        store: BlobStore,
        protocol: StreamProtocol,
        circle: Arc<dyn Circle>,
    ) -> Self {
        let public = Self::new(config, common, store, &mut Registry::default());
        Self { protocol, circle: Some(circle), ..public }
    }

    /// Runs until the network stops or all handles are dropped.
    pub(crate) async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut events: mpsc::Receiver<BlobsEvent>,
        queries: impl Future<Output = Option<InternalTopic>>,
    ) {
        let protocol = self.protocol.clone();
        let accept = streams::accept(&self.common.network, protocol, "blobs", Audience::Anyone);
        let Ok(mut incoming) = accept.await else { return };
        let Some(mut queries) = queries.await else { return };
        self.publish = Some(queries.publish);
        self.announce_stored();
        loop {
            tokio::select! {
                event = events.recv() => match event {
                    None => return,
                    Some(event) => self.on_event(event),
                },
                request = requests.recv() => match request {
                    None => return,
                    Some(request) => self.on_request(request),
                },
                Some(stream) = incoming.recv() => self.on_stream_to_node(stream),
                received = queries.messages.next() => match received {
                    None => return,
                    Some(event) => self.on_gossip(event),
                },
                () = self.advance() => {}
            }
            self.pulls.check(self.common.clock.now());
            if driver::flush(&self.common.network, &mut self.commands).await.is_err() {
                return;
            }
        }
    }

    /// Like [`run`](Self::run), but accepts no streams and hears no gossip.
    pub(super) async fn run_private(mut self, mut requests: mpsc::Receiver<Request>) {
        let network = self.common.network.clone();
        loop {
            tokio::select! {
                request = requests.recv() => match request {
                    None => return,
                    Some(request) => self.on_request(request),
                },
                () = network.closed() => return,
                () = self.advance() => {}
            }
            if driver::flush(&network, &mut self.commands).await.is_err() {
                return;
            }
        }
    }

    /// Handles the next event of the transfers, searches and timers. Cancel safe.
    async fn advance(&mut self) {
        let is_idle = self.streams.is_empty() && self.downloads.is_empty();
        // An idle driver ticks only for its metrics, which a private one doesn't report.
        let tick = (self.circle.is_none() || !is_idle).then_some(self.next_tick);
        let search = self.finder.poll_timeout().filter(|_| self.circle.is_none());
        let timeouts = [search, self.serve.poll_timeout(), self.pulls.poll_timeout(), tick];
        let wake = timeouts.into_iter().flatten().min();
        tokio::select! {
            Some((stream, event)) = self.from_streams.1.recv() => self.on_stream(stream, event),
            Some(piece) = self.reads.next(), if !self.reads.is_empty() => self.on_read(piece),
            Some(event) = self.from_downloads.1.recv() => self.on_download(event),
            Some(found) = self.lookups.next(), if !self.lookups.is_empty() => {
                if let Some((id, peers)) = found {
                    let peers = peers.iter().filter_map(public_key).collect();
                    self.find(finder::Input::Found { id, peers });
                }
            }
            Some(_) = self.stream_tasks.join_next(), if !self.stream_tasks.is_empty() => {}
            Some(_) = self.download_tasks.join_next(), if !self.download_tasks.is_empty() => {}
            () = self.common.clock.sleep_until(wake) => self.on_timeout(),
        }
    }

    fn announce_stored(&mut self) {
        for info in self.store.list() {
            if matches!(info.status, BlobStatus::Complete { .. }) {
                self.find(finder::Input::Hold { id: info.id, pinned: info.pinned });
            }
        }
    }

    fn on_gossip(&mut self, (from, content): Gossip) {
        match content {
            Ok(bytes) => self.find(finder::Input::Heard { from, bytes }),
            Err(fault) => self.commands.push(Command::Penalize { peer: from, fault }),
        }
    }

    fn publish(&self, bytes: &[u8]) {
        if let Some(publish) = &self.publish {
            publish(bytes);
        }
    }

    fn on_event(&mut self, event: BlobsEvent) {
        self.find(match event {
            BlobsEvent::Here { from, here } => finder::Input::Here { from, here },
            BlobsEvent::Nodes(count) => finder::Input::Nodes(count),
        });
    }

    fn on_request(&mut self, request: Request) {
        match request {
            Request::Get { id, waiter } => self.get(id, waiter),
            Request::Hold { id } => self.find(finder::Input::Hold { id, pinned: true }),
            Request::Release { id } => self.find(finder::Input::Release { id }),
            Request::Await(awaited) => self.pulls.wait(awaited),
            Request::Serve { stream, mut caller } => {
                self.on_incoming(*stream, async move { caller.closed().await });
            }
        }
    }

    fn get(&mut self, id: BlobId, waiter: Waiter) {
        let near = waiter.within.iter().flat_map(|collection| self.finder.holders(collection));
        for peer in near.chain(waiter.from.iter().copied()).collect::<Vec<PublicKey>>() {
            self.find(finder::Input::Hint { id, peer });
        }
        let among = waiter.among.clone();
        let mut asked = ToDownload::Join(waiter);
        if let Some(running) = self.downloads.get_mut(&id) {
            running.among = among.clone().or_else(|| running.among.take());
            match running.queue.try_send(asked) {
                Ok(()) => return,
                // The download has just ended or is stuck, so start a new one.
                Err(error) => asked = error.into_inner(),
            }
        }
        let ToDownload::Join(waiter) = asked else { return };
        if !self.has_capacity() && !self.downloads.contains_key(&id) {
            return self.waiting.push_back((id, waiter));
        }
        let (queue, asked) = mpsc::channel(64);
        let within = waiter.within;
        let max_size = waiter.max_size.min(self.config.fetch.max_size);
        let _ = queue.try_send(ToDownload::Join(waiter));
        let is_idle = Arc::<AtomicBool>::default();
        let parts = download::Parts {
            id,
            within,
            config: fetch::Config { begin: driver::seed(), max_size, ..self.config.fetch.clone() },
            clock: self.common.clock,
            metrics: self.metrics.clone(),
            store: self.store.clone(),
            network: self.common.network.clone(),
            protocol: self.protocol.clone(),
            circle: self.circle.clone(),
            events: self.from_downloads.0.clone(),
            is_idle: is_idle.clone(),
        };
        self.downloads.insert(id, ActiveDownload { queue, is_idle, among });
        self.download_tasks.spawn(async move {
            let opened = aether_task::spawn_blocking(move || DownloadTask::open(parts)).await;
            if let Ok(task) = opened {
                task.run(asked).await;
            }
        });
    }

    /// Whether another download may start.
    fn has_capacity(&self) -> bool {
        let is_busy = |running: &&ActiveDownload| !running.is_idle.load(Ordering::Relaxed);
        let busy = self.downloads.values().filter(is_busy).count();
        busy < self.config.max_downloads && self.downloads.len() < MAX_DOWNLOAD_TASKS
    }

    /// Starts queued downloads while there is capacity.
    fn start_queued(&mut self) {
        while self.has_capacity()
            && let Some((id, waiter)) = self.waiting.pop_front()
        {
            self.get(id, waiter);
        }
    }

    fn on_download(&mut self, event: FromDownload) {
        match event {
            FromDownload::WantProviders(id) => {
                let enough = u8::try_from(self.config.fetch.max_parallel).unwrap_or(u8::MAX);
                let enough = enough.clamp(1, finder::MAX_ENOUGH);
                self.find(finder::Input::Look { id, enough });
                let share = self.downloads.get(&id).and_then(|running| running.among.as_ref());
                self.offer_providers(id, share.map(Share::connected).unwrap_or_default());
            }
            FromDownload::Useless { id, peer } => {
                self.find(finder::Input::Useless { id, peer });
            }
            FromDownload::Ended { id, is_whole, late } => {
                self.downloads.retain(|other, running| *other != id || !running.queue.is_closed());
                if !self.downloads.contains_key(&id) {
                    self.find(finder::Input::Stop { id });
                }
                if is_whole {
                    self.find(finder::Input::Hold { id, pinned: false });
                }
                self.check_watched();
                late.into_iter().for_each(|waiter| self.get(id, waiter));
                self.start_queued();
            }
        }
    }

    fn on_stream_to_node(&mut self, stream: Stream) {
        if stream.is_from_outsider {
            if self.contacts.pins_for(&stream.peer()).is_empty() {
                return;
            }
            self.outsiders.retain(|number, _| self.streams.contains_key(number));
            self.outsiders.insert(self.next_stream + 1, stream.peer());
        }
        self.on_incoming(stream, std::future::pending());
    }

    /// Whether a stream's peer may fetch a blob.
    fn may_fetch(&self, stream: StreamId, id: &BlobId) -> bool {
        let outsider = self.outsiders.get(&stream);
        outsider.is_none_or(|peer| self.store.is_held_by(id, &self.contacts.pins_for(peer)))
    }

    /// Serves a stream until it ends, or `cut` completes.
    fn on_incoming(&mut self, stream: Stream, cut: impl Future<Output = ()> + Send + 'static) {
        let Some(peer) = public_key(&stream.peer()) else { return };
        self.next_stream += 1;
        let number = self.next_stream;
        let (queue, asked) = mpsc::channel(serving::QUEUE);
        let events = self.from_streams.0.clone();
        self.stream_tasks.spawn(async move {
            tokio::select! {
                () = serving::run(number, stream, asked, events.clone()) => {}
                () = cut => drop(events.send((number, FromStream::Closed)).await),
            }
        });
        self.streams.insert(number, queue);
        self.pulls.on_opened(number, peer);
        self.serve(serve::Input::Opened { stream: number, peer });
    }

    fn on_stream(&mut self, stream: StreamId, event: FromStream) {
        match event {
            FromStream::Frame(Frame::Get(id)) if !self.may_fetch(stream, &id) => {
                // The peer can't tell whether the blob is here.
                if let Some(queue) = self.streams.remove(&stream) {
                    let _ = queue.try_send(ToStream::Frame(Frame::NotHeld));
                }
                self.on_stream(stream, FromStream::Closed);
            }
            FromStream::Frame(frame) => {
                if let Frame::Get(id) = &frame {
                    self.pulls.on_get(stream, *id);
                }
                self.serve(serve::Input::Frame { stream, frame });
            }
            FromStream::Malformed(error) => {
                self.serve(serve::Input::Malformed { stream, error });
            }
            FromStream::Written(count) => {
                for _ in 0..count {
                    self.serve(serve::Input::Written { stream });
                }
            }
            FromStream::Closed => {
                self.streams.remove(&stream);
                self.pulls.on_remote_close(stream, self.common.clock.now());
                self.serve(serve::Input::Closed { stream });
            }
        }
    }

    fn on_read(&mut self, Piece { stream, frame }: Piece) {
        let bytes = frame.as_ref().map(|frame| frame.len() as u64);
        if let (Some(frame), Some(queue)) = (frame, self.streams.get(&stream)) {
            let _ = queue.try_send(ToStream::Piece(frame));
        }
        self.serve(serve::Input::Read { stream, bytes });
        if bytes.is_none() {
            self.check_watched();
        }
    }

    fn serve(&mut self, input: serve::Input) {
        self.serve.handle(self.common.clock.now(), input);
        while let Some(output) = self.serve.poll_output() {
            self.on_serve_output(output);
        }
    }

    fn on_serve_output(&mut self, output: serve::Output) {
        match output {
            serve::Output::Watch { id } => {
                let held = self.availability(&id);
                self.watched.insert(id, held.clone());
                self.serve.handle(self.common.clock.now(), serve::Input::Holding { id, held });
            }
            serve::Output::Unwatch { id } => drop(self.watched.remove(&id)),
            serve::Output::Send { stream, frame } => {
                if let Some(queue) = self.streams.get(&stream) {
                    let _ = queue.try_send(ToStream::Frame(frame));
                }
            }
            serve::Output::Read { stream, ask, id, groups, .. } => {
                self.read(stream, ask, id, groups);
            }
            serve::Output::End { stream, peer, fault } => {
                self.streams.remove(&stream);
                self.pulls.on_local_close(stream);
                if let Some(fault) = fault {
                    tracing::debug!(%fault, "a downloading peer violated the blob protocol");
                    self.commands.push(Command::Penalize { peer, fault: Fault::Malformed });
                }
            }
        }
    }

    fn read(&mut self, stream: StreamId, ask: u32, id: BlobId, groups: Range<u64>) {
        let store = self.store.clone();
        let reading = aether_task::spawn_blocking(move || encode(&store, ask, &id, groups));
        self.reads
            .push(Box::pin(async move { Piece { stream, frame: reading.await.ok().flatten() } }));
    }

    /// Returns a blob's size and stored chunk groups, if the size is verified.
    fn availability(&self, id: &BlobId) -> Availability {
        match self.store.status(id) {
            BlobStatus::Complete { size } => {
                Some((size, std::iter::once(0..last_group(size) + 1).collect()))
            }
            BlobStatus::Partial { size, proved: true, held } => {
                Some((size, held.into_iter().collect::<Ranges>().longest(MAX_HELD_RUNS)))
            }
            _ => None,
        }
    }

    /// Reports changes in the availability of served blobs.
    fn check_watched(&mut self) {
        for id in self.watched.keys().copied().collect::<Vec<_>>() {
            let held = self.availability(&id);
            if let Some(known) = self.watched.get_mut(&id)
                && *known != held
            {
                known.clone_from(&held);
                self.serve(serve::Input::Holding { id, held });
            }
        }
    }

    /// Stands in for the finder: any peer of the circle may hold a blob, and nobody else is told.
    fn find_in(&mut self, circle: Arc<dyn Circle>, input: finder::Input) {
        match input {
            finder::Input::Look { id, .. } => {
                self.lookups.push(Box::pin(async move { Some((id, circle.peers().await)) }));
            }
            finder::Input::Found { id, peers } => {
                self.offer_providers(id, peers.iter().map(peer_id).collect());
            }
            _ => {}
        }
    }

    /// Has a download try peers that may or may not hold its blob.
    fn offer_providers(&mut self, id: BlobId, mut peers: Vec<PeerId>) {
        // A download's queue may not take all of them, so each search starts elsewhere.
        let first = driver::seed() as usize % peers.len().max(1);
        peers.rotate_left(first);
        for peer in peers.iter().filter_map(public_key) {
            self.on_finder_output(finder::Output::Found { id, peer, preferred: false });
        }
    }

    fn find(&mut self, input: finder::Input) {
        if let Some(circle) = self.circle.clone() {
            return self.find_in(circle, input);
        }
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.finder.handle(self.common.clock.now(), input);
            while let Some(output) = self.finder.poll_output() {
                inputs.extend(self.on_finder_output(output));
            }
        }
    }

    fn on_finder_output(&mut self, output: finder::Output) -> Option<finder::Input> {
        match output {
            finder::Output::Publish(bytes) => self.publish(&bytes),
            finder::Output::Send { to, here } => {
                self.commands.push(Command::send(to, frame_kind::BLOBS, &here));
            }
            finder::Output::Check { from, nonce, ids } => {
                let (mut held, mut whole) = (0, 0);
                for (bit, id) in ids.iter().take(finder::MAX_IDS).enumerate() {
                    match self.store.status(id) {
                        BlobStatus::Complete { .. } => {
                            held |= 1 << bit;
                            whole |= 1 << bit;
                        }
                        BlobStatus::Partial { proved: true, .. } => held |= 1 << bit,
                        _ => {}
                    }
                }
                return Some(finder::Input::Checked { from, nonce, held, whole });
            }
            finder::Output::Found { id, peer, preferred } => {
                if let Some(running) = self.downloads.get(&id) {
                    // If the queue is full, the download is busy and can do without this provider.
                    let _ = running.queue.try_send(ToDownload::Found { peer, preferred });
                }
            }
            finder::Output::Provide { id } => {
                self.commands.push(Command::Provide { key: provider_key(&id) });
            }
            finder::Output::StopProviding { id } => {
                self.commands.push(Command::StopProviding { key: provider_key(&id) });
            }
            finder::Output::Find { id } => {
                let (reply, answer) = oneshot::channel();
                self.commands.push(Command::FindProviders { key: provider_key(&id), reply });
                self.lookups.push(Box::pin(async move { Some((id, answer.await.ok()?)) }));
            }
            finder::Output::Fault { peer, fault } => {
                self.commands.push(Command::Penalize { peer, fault });
            }
        }
        None
    }

    fn on_timeout(&mut self) {
        let now = self.common.clock.now();
        if self.finder.poll_timeout().is_some_and(|at| at <= now) {
            self.find(finder::Input::Timeout);
        }
        if self.serve.poll_timeout().is_some_and(|at| at <= now) {
            self.serve(serve::Input::Timeout);
        }
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            self.waiting.retain(|(_, waiter)| !waiter.done.is_closed());
            self.start_queued();
            self.check_watched();
            self.set_metrics();
        }
    }

    fn set_metrics(&mut self) {
        let gauge = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        let served = self.serve.stats().bytes;
        self.metrics.served.inc_by(served - self.served);
        self.served = served;
        self.metrics.stored.set(i64::try_from(self.store.used()).unwrap_or(i64::MAX));
        self.metrics.serving.set(gauge(self.serve.streams()));
        self.metrics.fetching.set(gauge(self.downloads.len()));
    }
}

/// Encodes the frame of one piece, or returns `None` if the store can't read it.
fn encode(store: &BlobStore, ask: u32, id: &BlobId, groups: Range<u64>) -> Option<Bytes> {
    let mut frame = Vec::new();
    let encoder = store.encode(id, groups.clone()).map_err(std::io::Error::from);
    let written = encoder.and_then(|encoder| {
        let len = usize::try_from(encoded_len(encoder.size(), groups));
        let len = len.expect("a piece's length fits in usize");
        let head = serving::piece_head(ask, len);
        frame.reserve_exact(head.len() + len);
        frame.extend_from_slice(&head);
        encoder.write_to(&mut frame)
    });
    match written {
        Ok(()) => Some(frame.into()),
        Err(error) => {
            tracing::warn!(blob = %id, %error, "failed to serve part of a blob");
            None
        }
    }
}
