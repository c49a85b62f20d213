//! Memory quotas of a session, and reassembly of received bodies.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};

use super::{FREE_CREDIT, Fault};

/// A bounded pool of bytes that calls reserve from.
#[derive(Debug)]
pub(super) struct Quota {
    max: usize,
    used: usize,
    held: BTreeMap<u64, usize>,
    waiting: VecDeque<(u64, usize)>,
}

impl Quota {
    pub(super) const fn new(max: usize) -> Self {
        Self { max, used: 0, held: BTreeMap::new(), waiting: VecDeque::new() }
    }

    /// Queues a call's reservation of `bytes`, which must not exceed `max`.
    pub(super) fn enqueue(&mut self, call: u64, bytes: usize) {
        assert!(bytes <= self.max, "requests above the quota were rejected earlier");
        self.waiting.push_back((call, bytes));
    }

    /// Grants the first queued reservation in full, if it fits.
    pub(super) fn grant_next(&mut self) -> Option<(u64, usize)> {
        let (call, bytes) = *self.waiting.front()?;
        if !self.reserve(call, bytes) {
            return None;
        }
        self.waiting.pop_front();
        Some((call, bytes))
    }

    /// Reserves `bytes` for a call now. Returns false, reserving nothing, if they don't fit.
    pub(super) fn reserve(&mut self, call: u64, bytes: usize) -> bool {
        let fits = bytes <= self.max - self.used;
        if fits {
            self.used += bytes;
            *self.held.entry(call).or_default() += bytes;
        }
        fits
    }

    /// Releases a call's reservation, or removes it from the queue.
    pub(super) fn release(&mut self, call: u64) {
        match self.held.remove(&call) {
            Some(bytes) => self.used -= bytes,
            None => self.waiting.retain(|(waiting, _)| *waiting != call),
        }
    }

    pub(super) const fn used(&self) -> usize {
        self.used
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.max);
    }
}

/// A body or reply of known length that arrives in pieces.
#[derive(Debug)]
pub(super) struct Assembly {
    length: usize,
    allowed: usize,
    pieces: Pieces,
}

#[derive(Debug)]
enum Pieces {
    /// The common case: a single piece holds everything, so nothing is copied.
    One(Bytes),
    Many(BytesMut),
}

impl Assembly {
    pub(super) const fn new(length: usize) -> Self {
        Self { length, allowed: FREE_CREDIT, pieces: Pieces::One(Bytes::new()) }
    }

    /// Returns the credit that must still be granted for the whole body to arrive.
    pub(super) const fn ungranted(&self) -> usize {
        self.length.saturating_sub(self.allowed)
    }

    pub(super) const fn grant(&mut self, bytes: usize) {
        self.allowed += bytes;
    }

    pub(super) fn received(&self) -> usize {
        match &self.pieces {
            Pieces::One(piece) => piece.len(),
            Pieces::Many(pieces) => pieces.len(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.received() == self.length
    }

    pub(super) fn push(&mut self, piece: Bytes) -> Result<(), Fault> {
        let received = self.received() + piece.len();
        if received > self.length {
            return Err(Fault::Length);
        }
        if received > self.allowed {
            return Err(Fault::Credit);
        }
        match &mut self.pieces {
            Pieces::One(first) if first.is_empty() => *first = piece,
            Pieces::One(first) => {
                let mut pieces = BytesMut::with_capacity(self.length.min(self.allowed));
                pieces.extend_from_slice(first);
                pieces.extend_from_slice(&piece);
                self.pieces = Pieces::Many(pieces);
            }
            Pieces::Many(pieces) => {
                // Once credit for the rest of the body is granted, this allocates the buffer at its
                // final size.
                pieces.reserve(self.length.min(self.allowed) - pieces.len());
                pieces.extend_from_slice(&piece);
            }
        }
        Ok(())
    }

    pub(super) fn take(&mut self) -> Bytes {
        match std::mem::replace(&mut self.pieces, Pieces::One(Bytes::new())) {
            Pieces::One(piece) => piece,
            Pieces::Many(pieces) => pieces.freeze(),
        }
    }
}
