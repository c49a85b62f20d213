//! A stream to a provider: sends requests, and receives and verifies pieces.

use std::{collections::VecDeque, io, ops::Range, sync::Arc, time::Duration};

use aether_core::{BlobId, PublicKey};
use aether_task::JoinHandle;
use bytes::Bytes;
use libp2p::StreamProtocol;
use tokio::{io::AsyncWriteExt as _, sync::mpsc};

use super::{
    private::Circle,
    proto::{
        Ranges,
        fetch::{Blame, Input},
        first_piece,
        frame::{EndReason, Frame},
        last_group,
    },
    store::{BeginError, BlobStore, Download, ProveError, WriteError},
};
use crate::{
    driver::Command,
    identity::peer_id,
    streams::{
        self, Audience, Stream, Traffic,
        framed::{Framed, IoEvent, Pipe},
    },
};

/// Maximum number of pieces read ahead of those being verified.
const MAX_UNVERIFIED: usize = 4;

/// Capacity of a stream task's queue of requests and cancellations.
pub(super) const QUEUE: usize = 64;

/// A message from a download task to a provider stream.
#[derive(Debug)]
pub(super) enum ToProvider {
    Ask { ask: u32, size: u64, groups: Ranges },
    Cancel { ask: u32 },
}

/// The dependencies of a provider stream.
#[derive(Clone, Debug)]
pub(super) struct Parts {
    pub(super) id: BlobId,
    pub(super) store: BlobStore,
    pub(super) network: mpsc::Sender<Command>,
    pub(super) protocol: StreamProtocol,
    /// The peers that may be asked, if the blob is private.
    pub(super) circle: Option<Arc<dyn Circle>>,
    /// Inputs carry the stream number, so that late ones from a closed stream are recognized.
    pub(super) inputs: mpsc::Sender<(u64, Input)>,
}

/// An outstanding request.
#[derive(Debug)]
struct PendingRequest {
    number: u32,
    size: u64,
    left: Ranges,
    is_cancelled: bool,
}

/// A piece awaiting verification.
#[derive(Debug)]
struct Piece {
    ask: u32,
    size: u64,
    groups: Range<u64>,
    encoding: Bytes,
}

struct ProviderStream {
    parts: Parts,
    peer: PublicKey,
    number: u64,
    framed: Framed,
    asks: VecDeque<PendingRequest>,
    pieces: VecDeque<Piece>,
    /// Events to report, each with the number of pieces that must be verified before it is
    /// reported.
    events: VecDeque<(u64, Input)>,
    /// The numbers of pieces queued for verification and verified so far.
    received: u64,
    verified: u64,
    /// The download in the store, opened with the blob size that this provider claims.
    download: Option<Download>,
    is_closed: bool,
}

/// Opens the stream and runs until the download drops the queue or the stream closes.
pub(super) async fn run(
    parts: Parts,
    peer: PublicKey,
    number: u64,
    queue: mpsc::Receiver<ToProvider>,
) {
    let stream = match open(&parts, &peer).await {
        Ok(stream) => stream,
        Err(error) => {
            tracing::debug!(peer = %peer_id(&peer), %error, "failed to reach a blob provider");
            let _ = parts.inputs.send((number, Input::Lost { peer })).await;
            return;
        }
    };
    run_on(Box::new(stream), parts, peer, number, queue).await;
}

async fn open(parts: &Parts, peer: &PublicKey) -> io::Result<Stream> {
    let peer = peer_id(peer);
    let greeting = match &parts.circle {
        Some(circle) => circle.greeting(peer).await.ok_or(io::ErrorKind::PermissionDenied)?,
        None => Vec::new(),
    };
    // An outsider is a provider only if the caller has named it, or a share or a circle has.
    let way = (Traffic::Bulk, Audience::Anyone);
    let opened = streams::open(&parts.network, peer, parts.protocol.clone(), "blobs", way);
    let mut stream = opened.await.map_err(io::Error::other)?;
    stream.write_all(&greeting).await?;
    Ok(stream)
}

/// Runs the protocol on a stream that is already open.
async fn run_on(
    pipe: Box<dyn Pipe>,
    parts: Parts,
    peer: PublicKey,
    number: u64,
    queue: mpsc::Receiver<ToProvider>,
) {
    let mut framed = Framed::new(pipe);
    framed.push(&Frame::Get(parts.id));
    let provider = ProviderStream {
        parts,
        peer,
        number,
        framed,
        asks: VecDeque::new(),
        pieces: VecDeque::new(),
        events: VecDeque::new(),
        received: 0,
        verified: 0,
        download: None,
        is_closed: false,
    };
    provider.run(queue).await;
}

/// The download, and the event to report for each piece, up to the first that wasn't stored.
type Verified = (Option<Download>, Vec<Input>);

/// The reason a piece wasn't stored: the provider's fault or a local failure.
enum PieceError {
    Blame(Blame),
    Store(String),
}

impl PieceError {
    /// Logs a local failure, and returns the event for the download.
    fn report(self, peer: PublicKey, id: BlobId) -> Input {
        match self {
            Self::Blame(fault) => Input::Wrong { peer, fault },
            Self::Store(error) => {
                tracing::error!(blob = %id, error, "failed to write blob");
                Input::StoreFailed
            }
        }
    }
}

impl ProviderStream {
    async fn run(mut self, mut queue: mpsc::Receiver<ToProvider>) {
        let mut verifying = None;
        loop {
            if verifying.is_none() && !self.pieces.is_empty() {
                verifying = Some(self.verify());
            }
            let may_read = !self.is_closed && self.pieces.len() < MAX_UNVERIFIED;
            tokio::select! {
                happened = self.framed.run(may_read), if !self.is_closed => {
                    self.on_stream(happened);
                }
                message = queue.recv() => match message {
                    None => return,
                    Some(message) => self.on_message(message),
                },
                verified = wait(&mut verifying) => {
                    let Some(verified) = verified else { return };
                    if !self.on_verified(verified).await {
                        return;
                    }
                }
            }
            if !self.flush_events().await {
                return;
            }
        }
    }

    /// Sends the events that aren't waiting for a piece to be verified. Returns false if the
    /// receiver or the stream is gone.
    async fn flush_events(&mut self) -> bool {
        while self.events.front().is_some_and(|(before, _)| *before <= self.verified) {
            let Some((_, event)) = self.events.pop_front() else { break };
            let is_last = matches!(event, Input::Lost { .. } | Input::Wrong { .. });
            if self.parts.inputs.send((self.number, event)).await.is_err() || is_last {
                return false;
            }
        }
        true
    }

    /// Queues an event behind the pieces awaiting verification.
    fn queue_event(&mut self, event: Input) {
        self.events.push_back((self.received, event));
    }

    fn fail(&mut self, fault: Blame) {
        self.is_closed = true;
        self.queue_event(Input::Wrong { peer: self.peer, fault });
    }

    fn on_message(&mut self, message: ToProvider) {
        match message {
            ToProvider::Ask { ask, size, groups } => {
                self.framed.push(&Frame::Ask { ask, groups: groups.clone() });
                self.asks.push_back(PendingRequest {
                    number: ask,
                    size,
                    left: groups,
                    is_cancelled: false,
                });
            }
            ToProvider::Cancel { ask } => {
                self.framed.push(&Frame::Cancel { ask });
                let known = self.asks.iter_mut().find(|known| known.number == ask);
                if let Some(known) = known {
                    known.is_cancelled = true;
                }
            }
        }
    }

    fn on_stream(&mut self, happened: IoEvent) {
        match happened {
            IoEvent::Sent(_) => {}
            IoEvent::Closed => {
                self.is_closed = true;
                self.queue_event(Input::Lost { peer: self.peer });
            }
            IoEvent::Received => {
                while !self.is_closed {
                    match self.framed.next() {
                        Ok(None) => return,
                        Ok(Some(frame)) => self.on_frame(frame),
                        Err(_) => self.fail(Blame::Protocol),
                    }
                }
            }
        }
    }

    fn on_frame(&mut self, frame: Frame) {
        let peer = self.peer;
        match frame {
            Frame::Held { size, groups } => self.queue_event(Input::Held { peer, size, groups }),
            Frame::NotHeld => self.queue_event(Input::NotHeld { peer }),
            Frame::Piece { ask, encoding } => self.on_piece(ask, encoding),
            Frame::End { ask, why } => self.on_end(ask, why),
            Frame::Busy { ask, retry_after } => self.on_busy(ask, retry_after),
            Frame::Get(_) | Frame::Ask { .. } | Frame::Cancel { .. } => {
                self.fail(Blame::Protocol);
            }
        }
    }

    fn on_piece(&mut self, ask: u32, encoding: Bytes) {
        let first = self.asks.front_mut().filter(|first| first.number == ask);
        let Some((first, groups)) =
            first.and_then(|first| first_piece(&first.left).map(|piece| (first, piece)))
        else {
            return self.fail(Blame::Protocol);
        };
        first.left.remove(groups.clone());
        let (size, is_cancelled, is_done) = (first.size, first.is_cancelled, first.left.is_empty());
        if is_done {
            self.asks.pop_front();
        }
        if !is_cancelled {
            self.received += 1;
            self.pieces.push_back(Piece { ask, size, groups, encoding });
        }
    }

    fn on_end(&mut self, ask: u32, why: EndReason) {
        let Some(at) = self.asks.iter().position(|known| known.number == ask) else {
            return self.fail(Blame::Protocol);
        };
        let ended = self.asks.remove(at);
        if ended.is_some_and(|ended| !ended.is_cancelled) {
            self.queue_event(Input::Ended { peer: self.peer, ask, why });
        }
    }

    fn on_busy(&mut self, ask: u32, retry_after: Duration) {
        let known = self.asks.iter().position(|known| known.number == ask);
        let is_cancelled =
            known.and_then(|at| self.asks.remove(at)).is_some_and(|known| known.is_cancelled);
        if ask != 0 && known.is_none() {
            return self.fail(Blame::Protocol);
        }
        if !is_cancelled {
            self.queue_event(Input::Busy { peer: self.peer, ask, retry_after });
        }
    }

    /// Starts verifying and storing all pieces that have arrived, in order.
    fn verify(&mut self) -> JoinHandle<Verified> {
        let store = self.parts.store.clone();
        let id = self.parts.id;
        let peer = self.peer;
        let pieces = std::mem::take(&mut self.pieces);
        let mut download = self.download.take();
        aether_task::spawn_blocking(move || {
            let mut events = Vec::new();
            for Piece { ask, size, groups, encoding } in pieces {
                match write(&store, id, size, groups.clone(), &encoding, &mut download) {
                    Ok(()) => events.push(Input::Verified { peer, ask, groups }),
                    Err(error) => {
                        events.push(error.report(peer, id));
                        break;
                    }
                }
            }
            (download, events)
        })
    }

    /// Reports the pieces' results. Returns false if the receiver is gone or a piece failed.
    async fn on_verified(&mut self, (download, events): Verified) -> bool {
        self.download = download;
        for event in events {
            // Events that arrived before this piece are reported before it.
            if !self.flush_events().await {
                return false;
            }
            self.verified += 1;
            let is_verified = matches!(event, Input::Verified { .. });
            if self.parts.inputs.send((self.number, event)).await.is_err() || !is_verified {
                return false;
            }
        }
        true
    }
}

/// Waits for the verification in progress, if any. A panic in the store ends the stream.
async fn wait(verifying: &mut Option<JoinHandle<Verified>>) -> Option<Verified> {
    let Some(task) = verifying else { return std::future::pending().await };
    let verified = task.await;
    *verifying = None;
    verified.ok()
}

/// Verifies a piece against the blob size that the provider claims, and stores it.
fn write(
    store: &BlobStore,
    id: BlobId,
    size: u64,
    groups: Range<u64>,
    encoding: &[u8],
    download: &mut Option<Download>,
) -> Result<(), PieceError> {
    if download.is_none() {
        let last = last_group(size);
        if groups == (last..last + 1) {
            store.prove(id, size, encoding).map_err(|error| match error {
                ProveError::Wrong { .. } => PieceError::Blame(Blame::WrongBytes),
                ProveError::Write(error) => classify(&error),
            })?;
        }
        let begun = store.begin(id, size).map_err(|error| match error {
            BeginError::OtherSize { proved: true, .. } | BeginError::TooLarge { .. } => {
                PieceError::Blame(Blame::FalseSize)
            }
            error => PieceError::Store(error.to_string()),
        })?;
        *download = Some(begun);
        if groups == (last..last + 1) {
            return Ok(());
        }
    }
    let Some(download) = download else { return Ok(()) };
    let mut writer =
        download.writer(groups).map_err(|error| PieceError::Store(error.to_string()))?;
    let written = writer.push(encoding).and_then(|()| writer.finish());
    written.map_err(|error| classify(&error))
}

fn classify(error: &WriteError) -> PieceError {
    match error {
        WriteError::Wrong { .. } | WriteError::TooLong { .. } | WriteError::TooShort => {
            PieceError::Blame(Blame::WrongBytes)
        }
        WriteError::Superseded => PieceError::Blame(Blame::FalseSize),
        WriteError::Quota(error) => PieceError::Store(error.to_string()),
        WriteError::File(error) => PieceError::Store(error.to_string()),
    }
}

#[cfg(test)]
mod tests;
