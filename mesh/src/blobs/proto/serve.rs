//! The serving protocol: schedules peers' requests for blobs.
//!
//! Rules:
//!
//! 1. **Streams.** A stream is for one blob. The peer is sent an advertisement of the chunk groups
//!    held at once, and again when more groups are stored. Updates are sent at most once per
//!    `tell_interval`, and only while the peer is reading. If the blob is no longer held, the peer
//!    is notified and the stream is closed.
//! 2. **Fairness.** Peers are served round-robin, one piece each, and so are the streams of each
//!    peer. A stream's requests are answered in order. Extra requests or streams therefore give a
//!    peer no advantage over another peer that has enough requests outstanding.
//! 3. **Backpressure.** A piece is read when its stream has fewer than `max_unsent` unwritten
//!    pieces and fewer than `max_reads` reads are in progress, so a slow reader doesn't delay
//!    others.
//! 4. **Busy.** A request or stream beyond the per-peer or global limits is refused at once, with a
//!    retry delay.
//! 5. **Errors.** A request for missing groups ends with [`EndReason::NotHeld`], and one that can't
//!    be read with [`EndReason::Failed`].
//! 6. **Cancellation.** A cancelled request ends with [`EndReason::Cancelled`], after any piece in
//!    progress.
//! 7. **Rate limit.** A peer that has used up its `rate` waits while other peers are served.
//!    Closing all streams doesn't reset a peer's limit: the state of the last `max_streams`
//!    departed peers is retained.
//! 8. **Faults.** A protocol violation closes the stream. A stream that accepts no data for
//!    `stall_timeout`, or requests nothing for `idle_timeout`, is closed without penalty.
//!
//! Memory is bounded by the configuration: the number of streams, and the requests and unsent
//! pieces per stream.
//!
//! # The driver
//!
//! The driver follows the contract of [`Protocol`], with one instance for all of a node's blobs,
//! and
//!
//! - numbers each inbound stream named [`STREAM`](super::frame::STREAM) and reports
//!   [`Input::Opened`], then [`Input::Frame`] for each frame, and [`Input::Closed`] at the end. On
//!   a decoding error it reports [`Input::Malformed`] once and stops reading;
//! - pauses reading a stream while more than [`MAX_ASKS`] frames are waiting to be written to it;
//! - writes to each stream in output order: a [`Frame::Piece`] is queued when its [`Input::Read`]
//!   is reported, before any later output. It reports [`Input::Written`] for each [`Output::Send`]
//!   frame and each piece, once the stream has accepted all of it;
//! - reads the store outside its own task, and reports [`Input::Read`] exactly once per
//!   [`Output::Read`]. The encoding is at most [`MAX_PIECE`](super::frame::MAX_PIECE) bytes.
//!   Damaged data is reported as `None` and omitted from the next [`Input::Holding`];
//! - penalizes the peer for a fault in [`Output::End`].

mod scheduler;
mod types;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aether_core::{BlobId, Protocol, PublicKey, Time};

pub use self::types::{Config, Fault, Input, Output, Stats, StreamId};
use super::{
    Ranges, first_piece,
    frame::{EndReason, Frame, MAX_ASKS, MAX_HELD_RUNS},
};

/// A stream is closed if its peer keeps sending requests while this many frames are waiting to be
/// written to it.
const MAX_UNWRITTEN: usize = 4 * MAX_ASKS;

/// The state machine that serves a node's blobs. See the [module](self).
#[derive(Debug)]
pub struct Serve {
    config: Config,
    streams: BTreeMap<StreamId, Stream>,
    peers: BTreeMap<PublicKey, Peer>,
    /// Peers whose last stream closed, oldest first, retained for their token buckets.
    departed: VecDeque<(PublicKey, Peer)>,
    /// Peers in round-robin order.
    round_robin: VecDeque<PublicKey>,
    blobs: BTreeMap<BlobId, Blob>,
    /// Reads in progress, including those for closed streams.
    reads: usize,
    asks: usize,
    stats: Stats,
    now: Time,
    outputs: VecDeque<Output>,
}

#[derive(Debug)]
struct Stream {
    peer: PublicKey,
    id: Option<BlobId>,
    asks: VecDeque<PendingRequest>,
    last_ask: u32,
    /// The request for which a read is in progress.
    reading: Option<u32>,
    /// The number of frames and pieces not yet written.
    unwritten: usize,
    /// The last time the peer accepted or sent data.
    last_active: Time,
    /// The number of groups in the last advertisement, and the time it was sent.
    advertised: Option<(u64, Time)>,
}

#[derive(Debug)]
struct PendingRequest {
    number: u32,
    left: Ranges,
    is_cancelled: bool,
}

#[derive(Debug)]
struct Peer {
    /// The peer's streams in round-robin order.
    streams: VecDeque<StreamId>,
    asks: usize,
    /// Bytes that may still be sent. Negative for a while after a large piece.
    tokens: f64,
    at: Time,
}

#[derive(Debug, Default)]
struct Blob {
    streams: BTreeSet<StreamId>,
    /// `None` until the store has answered.
    held: Option<Option<(u64, Ranges)>>,
}

impl Serve {
    /// Creates the serving state, with no streams.
    ///
    /// # Panics
    /// Panics if a limit in `config` is zero.
    pub fn new(config: Config) -> Self {
        assert!(
            config.max_streams > 0 && config.max_peer_streams > 0,
            "max_streams and max_peer_streams must be positive"
        );
        assert!(
            config.max_reads > 0 && config.max_unsent > 0,
            "max_reads and max_unsent must be positive"
        );
        Self {
            config,
            streams: BTreeMap::new(),
            peers: BTreeMap::new(),
            departed: VecDeque::new(),
            round_robin: VecDeque::new(),
            blobs: BTreeMap::new(),
            reads: 0,
            asks: 0,
            stats: Stats::default(),
            now: Time::ZERO,
            outputs: VecDeque::new(),
        }
    }

    /// Returns the number of open streams.
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Returns the number of requests queued or in progress.
    pub fn asks(&self) -> usize {
        self.asks
    }

    /// Returns the statistics so far.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    fn on_opened(&mut self, stream: StreamId, peer: PublicKey) {
        let of_peer = self.peers.get(&peer).map_or(0, |peer| peer.streams.len());
        let is_full = self.streams.len() >= self.config.max_streams;
        if is_full || of_peer >= self.config.max_peer_streams {
            self.stats.refused += 1;
            let frame = Frame::Busy { ask: 0, retry_after: self.config.retry_after };
            self.outputs.push_back(Output::Send { stream, frame });
            self.outputs.push_back(Output::End { stream, peer, fault: None });
            return;
        }
        let (now, burst) = (self.now, self.config.rate.unwrap_or(0) as f64);
        let known = self.peers.entry(peer).or_insert_with(|| {
            self.round_robin.push_back(peer);
            let at = self.departed.iter().position(|(other, _)| *other == peer);
            match at.and_then(|at| self.departed.remove(at)) {
                Some((_, known)) => known,
                None => Peer { streams: VecDeque::new(), asks: 0, tokens: burst, at: now },
            }
        });
        known.streams.push_back(stream);
        let fresh = Stream {
            peer,
            id: None,
            asks: VecDeque::new(),
            last_ask: 0,
            reading: None,
            unwritten: 0,
            last_active: now,
            advertised: None,
        };
        self.streams.insert(stream, fresh);
    }

    fn on_frame(&mut self, stream: StreamId, frame: Frame) {
        let Some(known) = self.streams.get_mut(&stream) else { return };
        if known.unwritten >= MAX_UNWRITTEN {
            self.end(stream, Some(Fault::Flood));
            return;
        }
        known.last_active = self.now;
        match (frame, known.id) {
            (Frame::Get(id), None) => {
                known.id = Some(id);
                self.on_get(stream, id);
            }
            (Frame::Ask { ask, groups }, Some(id)) => self.on_ask(stream, id, ask, groups),
            (Frame::Cancel { ask }, Some(_)) => self.on_cancel(stream, ask),
            (Frame::Get(_) | Frame::Ask { .. } | Frame::Cancel { .. }, _) => {
                self.end(stream, Some(Fault::Sequence));
            }
            _ => self.end(stream, Some(Fault::Direction)),
        }
    }

    fn on_get(&mut self, stream: StreamId, id: BlobId) {
        let blob = self.blobs.entry(id).or_default();
        blob.streams.insert(stream);
        if blob.streams.len() == 1 {
            self.outputs.push_back(Output::Watch { id });
        } else if blob.held.is_some() {
            self.advertise(stream);
        }
    }

    fn on_ask(&mut self, stream: StreamId, id: BlobId, number: u32, groups: Ranges) {
        let Some(known) = self.streams.get_mut(&stream) else { return };
        let Some(peer) = self.peers.get_mut(&known.peer) else { return };
        if number <= known.last_ask {
            self.end(stream, Some(Fault::Number));
            return;
        }
        known.last_ask = number;
        if known.asks.len() >= MAX_ASKS {
            self.end(stream, Some(Fault::TooMany));
            return;
        }
        let held = self.blobs.get(&id).and_then(|blob| blob.held.as_ref()?.as_ref());
        if !held.is_some_and(|(_, held)| held.includes(&groups)) {
            self.send(stream, Frame::End { ask: number, why: EndReason::NotHeld });
        } else if self.asks >= self.config.max_asks || peer.asks >= self.config.max_peer_asks {
            self.stats.refused += 1;
            let retry_after = self.config.retry_after;
            self.send(stream, Frame::Busy { ask: number, retry_after });
        } else {
            known.asks.push_back(PendingRequest { number, left: groups, is_cancelled: false });
            peer.asks += 1;
            self.asks += 1;
        }
    }

    fn on_cancel(&mut self, stream: StreamId, number: u32) {
        let Some(known) = self.streams.get_mut(&stream) else { return };
        // The request may have been completed in the meantime.
        let Some(at) = known.asks.iter().position(|ask| ask.number == number) else { return };
        if known.reading == Some(number) {
            known.asks[at].is_cancelled = true;
        } else {
            self.remove_request(stream, number);
            self.send(stream, Frame::End { ask: number, why: EndReason::Cancelled });
        }
    }

    fn on_holding(&mut self, id: BlobId, held: Option<(u64, Ranges)>) {
        let Some(blob) = self.blobs.get_mut(&id) else { return };
        blob.held = Some(held);
        for stream in blob.streams.clone() {
            self.advertise(stream);
        }
    }

    /// Advertises the held groups on a stream, if they have changed and an update is due.
    fn advertise(&mut self, stream: StreamId) {
        let Some(known) = self.streams.get_mut(&stream) else { return };
        let blob = known.id.and_then(|id| self.blobs.get(&id));
        let Some(held) = blob.and_then(|blob| blob.held.as_ref()) else { return };
        let Some((size, groups)) = held else {
            self.send(stream, Frame::NotHeld);
            self.end(stream, None);
            return;
        };
        let count = groups.count();
        let is_due = known.advertised.is_none_or(|(sent, at)| {
            sent != count && known.unwritten == 0 && self.now >= at + self.config.tell_interval
        });
        if is_due {
            known.advertised = Some((count, self.now));
            let groups = groups.clone().longest(MAX_HELD_RUNS);
            let frame = Frame::Held { size: *size, groups };
            self.send(stream, frame);
        }
    }

    fn on_read(&mut self, stream: StreamId, bytes: Option<u64>) {
        self.reads = self.reads.saturating_sub(1);
        let Some(known) = self.streams.get_mut(&stream) else { return };
        let Some(number) = known.reading.take() else { return };
        let ask = known.asks.iter().find(|ask| ask.number == number);
        let (is_cancelled, is_done) =
            ask.map_or((false, false), |ask| (ask.is_cancelled, ask.left.is_empty()));
        if let Some(bytes) = bytes {
            known.unwritten += 1;
            known.last_active = self.now;
            self.stats.pieces += 1;
            self.stats.bytes += bytes;
            if let Some(peer) = self.peers.get_mut(&known.peer) {
                peer.tokens -= bytes as f64;
            }
        }
        let end = match bytes {
            None => Some(EndReason::Failed),
            Some(_) if is_done => None,
            Some(_) if is_cancelled => Some(EndReason::Cancelled),
            Some(_) => return,
        };
        self.remove_request(stream, number);
        if let Some(why) = end {
            self.send(stream, Frame::End { ask: number, why });
        }
    }

    fn remove_request(&mut self, stream: StreamId, number: u32) {
        let Some(known) = self.streams.get_mut(&stream) else { return };
        let before = known.asks.len();
        known.asks.retain(|ask| ask.number != number);
        let removed = before - known.asks.len();
        self.asks -= removed;
        if let Some(peer) = self.peers.get_mut(&known.peer) {
            peer.asks -= removed;
        }
    }

    fn send(&mut self, stream: StreamId, frame: Frame) {
        if let Some(known) = self.streams.get_mut(&stream) {
            known.unwritten += 1;
            self.outputs.push_back(Output::Send { stream, frame });
        }
    }

    fn end(&mut self, stream: StreamId, fault: Option<Fault>) {
        if let Some(peer) = self.streams.get(&stream).map(|known| known.peer) {
            self.stats.faults += u64::from(fault.is_some());
            self.outputs.push_back(Output::End { stream, peer, fault });
            self.remove_stream(stream);
        }
    }

    fn remove_stream(&mut self, stream: StreamId) {
        let Some(known) = self.streams.remove(&stream) else { return };
        self.asks -= known.asks.len();
        if let Some(peer) = self.peers.get_mut(&known.peer) {
            peer.asks -= known.asks.len();
            peer.streams.retain(|other| *other != stream);
            if peer.streams.is_empty() {
                self.departed.extend(self.peers.remove_entry(&known.peer));
                if self.departed.len() > self.config.max_streams {
                    self.departed.pop_front();
                }
                self.round_robin.retain(|other| *other != known.peer);
            }
        }
        let Some(id) = known.id else { return };
        if let Some(blob) = self.blobs.get_mut(&id) {
            blob.streams.remove(&stream);
            if blob.streams.is_empty() {
                self.blobs.remove(&id);
                self.outputs.push_back(Output::Unwatch { id });
            }
        }
    }

    fn on_timeout(&mut self) {
        let streams: Vec<StreamId> = self.streams.keys().copied().collect();
        for stream in streams {
            let deadline = self.streams.get(&stream).and_then(|known| self.deadline(known));
            if deadline.is_some_and(|deadline| deadline <= self.now) {
                self.end(stream, None);
            } else {
                self.advertise(stream);
            }
        }
    }

    /// Returns the time at which a stream times out if it stays inactive.
    fn deadline(&self, stream: &Stream) -> Option<Time> {
        match (stream.unwritten, stream.asks.is_empty()) {
            (0, false) => None,
            (0, true) => Some(stream.last_active + self.config.idle_timeout),
            _ => Some(stream.last_active + self.config.stall_timeout),
        }
    }

    /// Returns the earliest time at which an updated advertisement may be sent on a stream.
    fn next_advertisement(&self, stream: &Stream) -> Option<Time> {
        let blob = self.blobs.get(&stream.id?)?;
        let (_, groups) = blob.held.as_ref()?.as_ref()?;
        let (sent, at) = stream.advertised?;
        let is_new = sent != groups.count() && stream.unwritten == 0;
        is_new.then_some(at + self.config.tell_interval)
    }
}

impl Protocol for Serve {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        match input {
            Input::Opened { stream, peer } => self.on_opened(stream, peer),
            Input::Frame { stream, frame } => self.on_frame(stream, frame),
            Input::Malformed { stream, error } => self.end(stream, Some(error.into())),
            Input::Closed { stream } => self.remove_stream(stream),
            Input::Holding { id, held } => self.on_holding(id, held),
            Input::Read { stream, bytes } => self.on_read(stream, bytes),
            Input::Written { stream } => {
                if let Some(known) = self.streams.get_mut(&stream) {
                    known.unwritten = known.unwritten.saturating_sub(1);
                    known.last_active = self.now;
                }
                self.advertise(stream);
            }
            Input::Timeout => self.on_timeout(),
        }
        self.start_reads();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let ends = self.streams.values().filter_map(|stream| self.deadline(stream));
        let updates = self.streams.values().filter_map(|stream| self.next_advertisement(stream));
        let rate = self.config.rate.unwrap_or(0);
        let waits =
            self.peers.values().filter(|peer| rate > 0 && peer.asks > 0 && peer.tokens <= 0.0);
        ends.chain(updates).chain(waits.map(|peer| peer.ready_at(rate))).min()
    }
}

#[cfg(test)]
mod tests;
