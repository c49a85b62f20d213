//! Deciding when records are written, so that votes share syncs.
//!
//! A validator votes twice per view. When many commands are pending, the next proposal is imminent,
//! so the finalize vote is held back until the vote on that proposal. Both votes then share one
//! sync and one packet. A message never leaves before the records that were output before it.

use std::{mem, time::Duration};

use aether_core::Time;
use aether_light::{Choice, Vote};

use super::record::Record;

/// A finalize vote is delayed if at least this many bytes of commands are not yet in a notarized
/// block.
pub const MIN_BACKLOG: usize = 128 << 10;
/// The maximum delay of a finalize vote.
const MAX_HOLD: Duration = Duration::from_millis(10);

/// The records that are not being written yet, and the messages of type `M` that wait for them.
#[derive(Debug)]
pub struct Uncommitted<M> {
    records: Vec<Record>,
    messages: Vec<M>,
    hold_until: Option<Time>,
}

impl<M> Default for Uncommitted<M> {
    fn default() -> Self {
        Self { records: Vec::new(), messages: Vec::new(), hold_until: None }
    }
}

impl<M> Uncommitted<M> {
    /// Adds a record.
    pub fn push(&mut self, record: Record) {
        self.records.push(record);
    }

    /// Keeps a message until the records are taken, or returns it if there are none.
    #[must_use]
    pub fn hold(&mut self, message: M) -> Option<M> {
        if self.records.is_empty() {
            return Some(message);
        }
        self.messages.push(message);
        None
    }

    /// Returns the messages that wait.
    pub fn messages(&self) -> &[M] {
        &self.messages
    }

    /// Whether the records must be written now. `backlog` is the bytes of commands that wait for a
    /// block. Ask again after each input, and at [`poll_timeout`](Self::poll_timeout).
    pub fn is_due(&mut self, now: Time, backlog: usize) -> bool {
        if self.records.is_empty() {
            return false;
        }
        let may_wait = backlog >= MIN_BACKLOG && self.records.iter().all(can_wait);
        !may_wait || *self.hold_until.get_or_insert(now + MAX_HOLD) <= now
    }

    /// Returns the time at which records that are held back are due.
    pub const fn poll_timeout(&self) -> Option<Time> {
        self.hold_until
    }

    /// Takes the records, and the messages to send once they are synced.
    pub fn take(&mut self) -> (Vec<Record>, Vec<M>) {
        let Self { records, messages, .. } = mem::take(self);
        (records, messages)
    }
}

/// Whether the next proposal can be made and voted on without this record.
const fn can_wait(record: &Record) -> bool {
    matches!(
        record,
        Record::Vote(Vote { choice: Choice::Finalize(_), .. })
            | Record::Certificate(_)
            | Record::Floor { .. }
    )
}

#[cfg(test)]
mod tests {
    use aether_core::Hash;

    use super::*;

    fn vote(choice: Choice) -> Record {
        Record::Vote(Vote { epoch: 0, view: 1, choice })
    }

    #[test]
    fn only_a_finalize_vote_waits_and_only_briefly_and_under_load() {
        let block = Hash::from_bytes([1; 32]);
        let mut uncommitted = Uncommitted::default();
        assert_eq!(uncommitted.hold("hello"), Some("hello"));
        uncommitted.push(vote(Choice::Finalize(block)));
        assert_eq!(uncommitted.hold("finalize"), None);
        assert!(uncommitted.is_due(Time::ZERO, MIN_BACKLOG - 1));
        assert!(!uncommitted.is_due(Time::ZERO, MIN_BACKLOG));
        assert_eq!(uncommitted.poll_timeout(), Some(Time::ZERO + MAX_HOLD));
        assert!(uncommitted.is_due(Time::ZERO + MAX_HOLD, MIN_BACKLOG));
        uncommitted.push(vote(Choice::Notarize(block)));
        assert!(uncommitted.is_due(Time::ZERO, MIN_BACKLOG));
        let (records, messages) = uncommitted.take();
        assert_eq!((records.len(), messages), (2, vec!["finalize"]));
        assert_eq!(uncommitted.poll_timeout(), None);
    }
}
