//! The send scheduler. Calls take turns to send one chunk each, as far as their credit allows
//! (session rules 4 to 6).

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{FREE_CREDIT, Fault, ITEM_OVERHEAD, STREAM_CREDIT};
use crate::services::proto::frame::{CallError, Frame, MAX_CHUNK, Payload};

#[derive(Debug)]
pub(super) struct Outgoing {
    max_unsent: usize,
    unsent: usize,
    transfers: BTreeMap<u64, Transfer>,
    /// Calls that may have a chunk to send, without duplicates.
    ready: VecDeque<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Body,
    Reply,
    Items,
}

#[derive(Debug)]
struct Transfer {
    kind: Kind,
    credit: u64,
    queue: VecDeque<Bytes>,
    /// The total cost of `queue`.
    queued: usize,
    end: Option<Option<CallError>>,
    is_scheduled: bool,
}

/// A frame with a chunk of data that is ready to be sent.
#[derive(Debug)]
pub(super) struct ReadyFrame {
    pub(super) frame: Frame,
    /// Whether this is the call's last frame.
    pub(super) is_last: bool,
}

impl Transfer {
    fn cost(&self, piece: usize) -> usize {
        if self.kind == Kind::Items { piece + ITEM_OVERHEAD } else { piece }
    }

    /// Returns the next chunk if there is credit for all of it, which avoids tiny fragments.
    fn next(&mut self) -> Option<Payload> {
        let Some(front) = self.queue.front() else {
            return self.end.take().map(Payload::End);
        };
        let piece = front.len().min(MAX_CHUNK);
        let cost = self.cost(piece);
        self.credit = self.credit.checked_sub(cost as u64)?;
        let front = self.queue.front_mut().expect("the queue was checked above");
        let piece = front.split_to(piece);
        let is_whole = front.is_empty();
        self.queued -= piece.len();
        if is_whole {
            self.queued -= self.cost(0);
            self.queue.pop_front();
        }
        Some(match self.kind {
            Kind::Body => Payload::Chunk(piece),
            Kind::Items if is_whole => Payload::Item(piece),
            Kind::Reply | Kind::Items => Payload::Part(piece),
        })
    }
}

impl Outgoing {
    pub(super) fn new(max_unsent: usize) -> Self {
        assert!(max_unsent >= 2 * MAX_CHUNK, "max_unsent must hold at least two chunks");
        let (transfers, ready) = (BTreeMap::new(), VecDeque::new());
        Self { max_unsent, unsent: 0, transfers, ready }
    }

    /// Starts sending a non-empty body or single reply. If it fits in one chunk and no other call
    /// is scheduled, returns the frame to send at once.
    pub(super) fn send_whole(&mut self, call: u64, kind: Kind, bytes: Bytes) -> Option<ReadyFrame> {
        const { assert!(MAX_CHUNK <= FREE_CREDIT, "one chunk must fit in the initial credit") };
        assert!(!bytes.is_empty(), "the body must not be empty");
        if self.ready.is_empty() && self.unsent < self.max_unsent && bytes.len() <= MAX_CHUNK {
            let payload = match kind {
                Kind::Body => Payload::Chunk(bytes),
                Kind::Reply => Payload::Part(bytes),
                Kind::Items => unreachable!("stream items never use send_whole"),
            };
            let frame = Frame::new(call, payload);
            self.add_unsent(&frame);
            return Some(ReadyFrame { frame, is_last: true });
        }
        self.start(call, kind, FREE_CREDIT);
        self.push(call, bytes);
        None
    }

    /// Starts an item stream.
    pub(super) fn start_items(&mut self, call: u64) {
        self.start(call, Kind::Items, STREAM_CREDIT);
    }

    fn start(&mut self, call: u64, kind: Kind, credit: usize) {
        let transfer = Transfer {
            kind,
            credit: credit as u64,
            queue: VecDeque::new(),
            queued: 0,
            end: None,
            is_scheduled: false,
        };
        self.transfers.insert(call, transfer);
    }

    /// Queues an item. Does nothing if the call isn't sending.
    pub(super) fn push(&mut self, call: u64, bytes: Bytes) {
        if let Some(transfer) = self.transfers.get_mut(&call) {
            transfer.queued += transfer.cost(bytes.len());
            transfer.queue.push_back(bytes);
            self.schedule(call);
        }
    }

    /// Queues the end of the item stream, after all queued items.
    pub(super) fn end(&mut self, call: u64, error: Option<CallError>) {
        if let Some(transfer) = self.transfers.get_mut(&call) {
            transfer.end = Some(error);
            self.schedule(call);
        }
    }

    /// Adds credit for a call. Ignored if the call has finished sending.
    pub(super) fn grant(&mut self, call: u64, bytes: u32) -> Result<(), Fault> {
        /// Upper bound on a call's credit. No receiver has this much capacity.
        const MAX_CREDIT: u64 = 1 << 40;
        if let Some(transfer) = self.transfers.get_mut(&call) {
            transfer.credit += u64::from(bytes);
            if transfer.credit > MAX_CREDIT {
                return Err(Fault::Credit);
            }
            self.schedule(call);
        }
        Ok(())
    }

    fn schedule(&mut self, call: u64) {
        if let Some(transfer) = self.transfers.get_mut(&call)
            && !transfer.is_scheduled
        {
            transfer.is_scheduled = true;
            self.ready.push_back(call);
        }
    }

    /// Returns the next chunk to send.
    pub(super) fn next(&mut self) -> Option<ReadyFrame> {
        while self.unsent < self.max_unsent {
            let call = self.ready.pop_front()?;
            let transfer =
                self.transfers.get_mut(&call).expect("a call in the ready queue has a transfer");
            transfer.is_scheduled = false;
            let Some(payload) = transfer.next() else {
                continue;
            };
            let is_last = match transfer.kind {
                Kind::Items => matches!(payload, Payload::End(_)),
                Kind::Body | Kind::Reply => transfer.queue.is_empty(),
            };
            if is_last {
                self.transfers.remove(&call);
            } else {
                self.schedule(call);
            }
            let frame = Frame::new(call, payload);
            self.add_unsent(&frame);
            return Some(ReadyFrame { frame, is_last });
        }
        None
    }

    /// Drops a call's unsent data.
    pub(super) fn remove(&mut self, call: u64) {
        if self.transfers.remove(&call).is_some_and(|transfer| transfer.is_scheduled) {
            self.ready.retain(|other| *other != call);
        }
    }

    pub(super) fn clear(&mut self) {
        self.transfers.clear();
        self.ready.clear();
    }

    /// Returns the total cost of a call's queued data.
    pub(super) fn queued(&self, call: u64) -> usize {
        self.transfers.get(&call).map_or(0, |transfer| transfer.queued)
    }

    /// Counts a frame handed to the driver as unsent.
    pub(super) fn add_unsent(&mut self, frame: &Frame) {
        self.unsent += frame.weight();
    }

    /// Records that the driver has written frames whose sizes add up to `weight`.
    pub(super) const fn on_sent(&mut self, weight: usize) {
        self.unsent = self.unsent.saturating_sub(weight);
    }

    /// Whether so much data is unsent that no new work should be accepted. Data chunks pause at
    /// half of this threshold, so they can't cause congestion by themselves.
    pub(super) const fn is_congested(&self) -> bool {
        self.unsent >= 2 * self.max_unsent
    }
}
