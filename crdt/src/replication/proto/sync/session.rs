//! The receiving half of a session: received entries and their outcomes.

use std::collections::BTreeMap;

use super::{MAX_NOT, MAX_UNACKED, MAX_UNACKED_BYTES, Message, Row};

/// The state of a received entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EntryState {
    Pending,
    Synced,
    Refused,
}

/// The receive window of a session: about 40 bytes for each of at most [`MAX_UNACKED`]
/// unacknowledged entries.
#[derive(Clone, Debug, Default)]
pub struct ReceiveWindow {
    /// The last entry's number in the session.
    last: u64,
    unacked: BTreeMap<u64, (EntryState, usize)>,
    bytes: usize,
}

impl ReceiveWindow {
    /// Records a received entry of this size. Returns `false` if it is out of sequence or exceeds
    /// the window, which is a protocol violation.
    #[must_use]
    pub fn begin(&mut self, n: u64, bytes: usize) -> bool {
        let all = self.bytes.saturating_add(bytes);
        let has_capacity = self.unacked.is_empty()
            || (self.unacked.len() < MAX_UNACKED && all <= MAX_UNACKED_BYTES);
        if Some(n) != self.last.checked_add(1) || !has_capacity {
            return false;
        }
        (self.last, self.bytes) = (n, all);
        self.unacked.insert(n, (EntryState::Pending, bytes));
        true
    }

    /// Records whether an entry was synced or rejected. Does nothing unless it is pending.
    pub fn end(&mut self, n: u64, synced: bool) {
        if let Some((state @ EntryState::Pending, _)) = self.unacked.get_mut(&n) {
            *state = if synced { EntryState::Synced } else { EntryState::Refused };
        }
    }

    /// Returns an acknowledgement for the entries before the first pending one, if any. Call until
    /// it returns `None`.
    pub fn ack(&mut self) -> Option<Message> {
        let (mut upto, mut not) = (None, Vec::new());
        while let Some(first) = self.unacked.first_entry() {
            let (n, (state, bytes)) = (*first.key(), *first.get());
            if state == EntryState::Pending
                || (state == EntryState::Refused && not.len() == MAX_NOT)
            {
                break;
            }
            if state == EntryState::Refused {
                not.push(n);
            }
            first.remove();
            self.bytes -= bytes;
            upto = Some(n);
        }
        upto.map(|upto| Message::Ack { upto, not })
    }

    /// Returns the number of unacknowledged entries.
    pub fn open(&self) -> usize {
        self.unacked.len()
    }
}

/// The rows received from a peer so far.
#[derive(Clone, Debug, Default)]
pub struct RowBuffer {
    rows: Vec<Row>,
}

impl RowBuffer {
    /// Appends the rows of one message. Returns `false` if they are out of order or the total
    /// exceeds `max`, which is a protocol violation.
    #[must_use]
    pub fn extend(&mut self, rows: Vec<Row>, max: usize) -> bool {
        let follows = match (self.rows.last(), rows.first()) {
            (Some(last), Some(first)) => last.feed() < first.feed(),
            _ => true,
        };
        let fits = follows && self.rows.len().saturating_add(rows.len()) <= max;
        if fits {
            self.rows.extend(rows);
        }
        fits
    }

    /// Returns all received rows, ascending, and empties the buffer.
    pub fn take(&mut self) -> Vec<Row> {
        std::mem::take(&mut self.rows)
    }
}
