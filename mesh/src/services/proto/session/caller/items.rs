//! Reassembly and flow control of a streamed reply at its receiver (rule 6).

use bytes::{Bytes, BytesMut};

use crate::services::proto::session::{Fault, ITEM_OVERHEAD, MAX_ITEM};

/// Consumed credit is returned in batches of this many bytes. Even with one batch outstanding, the
/// smallest window still fits a maximum-size item, so a stream can't stall.
const GRANT_STEP: usize = 16 * 1024;

#[derive(Debug)]
pub(super) struct ItemReceiver {
    /// The server's remaining credit.
    credit: usize,
    /// The credit of items delivered to the reader but not yet consumed.
    unread: usize,
    /// Credit consumed by the reader but not yet returned to the server.
    consumed: usize,
    /// The pieces of a partially received item.
    partial: Vec<Bytes>,
    /// The length of `partial`, in bytes.
    len: usize,
    /// The credit used by `partial`.
    cost: usize,
}

impl ItemReceiver {
    pub(super) fn new(window: usize) -> Self {
        Self { credit: window, unread: 0, consumed: 0, partial: Vec::new(), len: 0, cost: 0 }
    }

    pub(super) const fn unread(&self) -> usize {
        self.unread
    }

    /// Whether an item is partially received.
    pub(super) const fn has_partial(&self) -> bool {
        self.cost > 0
    }

    fn charge(&mut self, piece: usize) -> Result<(), Fault> {
        let cost = piece + ITEM_OVERHEAD;
        self.credit = self.credit.checked_sub(cost).ok_or(Fault::Credit)?;
        self.cost += cost;
        self.len += piece;
        if self.len > MAX_ITEM { Err(Fault::Length) } else { Ok(()) }
    }

    /// Appends the next bytes of an unfinished item.
    pub(super) fn on_part(&mut self, piece: Bytes) -> Result<(), Fault> {
        self.charge(piece.len())?;
        self.partial.push(piece);
        Ok(())
    }

    /// Appends the last bytes of an item, and returns the item and its cost in credit.
    pub(super) fn on_item(&mut self, piece: Bytes) -> Result<(Bytes, usize), Fault> {
        self.charge(piece.len())?;
        let len = std::mem::take(&mut self.len);
        let item = if self.partial.is_empty() {
            piece
        } else {
            let mut item = BytesMut::with_capacity(len);
            for part in self.partial.drain(..).chain([piece]) {
                item.extend_from_slice(&part);
            }
            item.freeze()
        };
        let cost = std::mem::take(&mut self.cost);
        self.unread += cost;
        Ok((item, cost))
    }

    /// Records credit consumed by the reader, and returns the amount to grant now.
    pub(super) fn consume(&mut self, credit: usize) -> usize {
        let credit = credit.min(self.unread);
        self.unread -= credit;
        self.consumed += credit;
        if self.consumed < GRANT_STEP {
            return 0;
        }
        self.credit += self.consumed;
        std::mem::take(&mut self.consumed)
    }
}
