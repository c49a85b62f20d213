//! Deduplication, so that each command is applied once.
//!
//! A sender numbers its commands and may have up to [`WINDOW`] in flight, so they can arrive in any
//! order. For each sender, the applied numbers are tracked as a contiguous prefix plus a subset of
//! the next [`WINDOW`]. A sender that is idle for [`LASTING`] is dropped. A command expires at most
//! [`LASTING`] after the block that applies it, so a dropped sender's commands cannot be applied
//! again. All times are block times, which are the same on every member.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::wire::{Reader, WireError, Writer};

use crate::simplex::proto::item::{CommandBatchId, Session};

/// The maximum number of commands in flight per sender.
pub const WINDOW: u64 = 65_536;

/// The maximum lifetime of a command, and the retention of an idle sender, in milliseconds.
pub const LASTING: u64 = 3_600_000;

/// The applied sequence numbers of one sender.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct SessionState {
    /// The number up to which all commands were applied.
    through: u64,
    /// The applied numbers above `through`.
    above: BTreeSet<u64>,
    /// The time of the last block that applied one of the sender's commands.
    last: u64,
}

/// The record of applied commands, by sender.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Sessions {
    known: BTreeMap<Session, SessionState>,
    by_time: BTreeSet<(u64, Session)>,
}

/// The reason a command is not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Skipped {
    /// The command was already applied.
    #[error("the command was already applied")]
    Again,
    /// The command has expired, or its expiry is too far ahead.
    #[error("the command has expired, or expires more than an hour ahead")]
    Expired,
    /// The command is too far ahead of the sender's first unapplied command.
    #[error(
        "the command's sequence number is more than 65,536 ahead of its sender's applied commands"
    )]
    Ahead,
}

impl Sessions {
    /// Checks that a block with this time would apply a command.
    ///
    /// # Errors
    /// The reason the command would be skipped.
    pub fn check(&self, id: &CommandBatchId, expires: u64, time: u64) -> Result<(), Skipped> {
        if !(time..=time.saturating_add(LASTING)).contains(&expires) {
            return Err(Skipped::Expired);
        }
        let known = self.known.get(&id.session);
        let through = known.map_or(0, |known| known.through);
        if id.number <= through || known.is_some_and(|known| known.above.contains(&id.number)) {
            return Err(Skipped::Again);
        }
        if id.number > through.saturating_add(WINDOW) { Err(Skipped::Ahead) } else { Ok(()) }
    }

    /// Records that a block with this time applied a checked command.
    pub fn note(&mut self, id: &CommandBatchId, time: u64) {
        let known = self.known.entry(id.session).or_default();
        self.by_time.remove(&(known.last, id.session));
        known.last = time;
        self.by_time.insert((time, id.session));
        known.above.insert(id.number);
        while known.above.remove(&(known.through + 1)) {
            known.through += 1;
        }
    }

    /// Removes and returns the senders that have been idle for too long.
    pub fn forget(&mut self, time: u64) -> Vec<Session> {
        let mut forgotten = Vec::new();
        while let Some((last, session)) = self.by_time.first().copied() {
            if last.saturating_add(LASTING) >= time {
                break;
            }
            self.by_time.pop_first();
            self.known.remove(&session);
            forgotten.push(session);
        }
        forgotten
    }

    /// Encodes a sender's state for storage: last (8), through (8), and each number above (8).
    pub fn encode(&self, session: &Session) -> Option<Vec<u8>> {
        let known = self.known.get(session)?;
        let mut writer = Writer::with_capacity(16 + known.above.len() * 8);
        writer.u64(known.last).u64(known.through);
        for number in &known.above {
            writer.u64(*number);
        }
        Some(writer.finish())
    }

    /// Returns all senders with their encoded state.
    pub fn encode_all(&self) -> Vec<(Session, Vec<u8>)> {
        let sessions = self.known.keys();
        sessions.filter_map(|session| Some((*session, self.encode(session)?))).collect()
    }

    /// Restores a sender's stored state.
    ///
    /// # Errors
    /// The input is truncated or malformed.
    pub fn restore(&mut self, session: Session, bytes: &[u8]) -> Result<(), WireError> {
        let mut reader = Reader::new(bytes);
        let (last, through) = (reader.u64()?, reader.u64()?);
        let mut known = SessionState { through, above: BTreeSet::new(), last };
        while reader.clone().end().is_err() {
            known.above.insert(reader.u64()?);
        }
        self.by_time.insert((last, session));
        self.known.insert(session, known);
        Ok(())
    }

    /// Returns the number of tracked senders.
    pub fn len(&self) -> usize {
        self.known.len()
    }

    /// Whether no sender is tracked.
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(session: u8, number: u64) -> CommandBatchId {
        CommandBatchId { session: [session; 16], number }
    }

    #[test]
    fn each_command_is_applied_once_in_any_order() {
        let mut sessions = Sessions::default();
        for number in [3, 1, 5, 2] {
            assert_eq!(sessions.check(&id(1, number), 10, 10), Ok(()));
            sessions.note(&id(1, number), 10);
            assert_eq!(sessions.check(&id(1, number), 10, 10), Err(Skipped::Again));
        }
        assert_eq!(sessions.check(&id(1, 4), 10, 10), Ok(()));
        assert_eq!(sessions.check(&id(2, 3), 10, 10), Ok(()), "another sender's");
        assert_eq!(sessions.check(&id(1, 3 + WINDOW), 10, 10), Ok(()));
        assert_eq!(sessions.check(&id(1, 4 + WINDOW), 10, 10), Err(Skipped::Ahead));
        let mut restored = Sessions::default();
        restored.restore([1; 16], &sessions.encode(&[1; 16]).unwrap()).unwrap();
        assert_eq!(restored, sessions);
        assert!(restored.restore([1; 16], &[0; 17]).is_err());
    }

    #[test]
    fn who_is_forgotten_can_not_be_applied_again() {
        let mut sessions = Sessions::default();
        let time = 1_000;
        let last = time + LASTING;
        assert_eq!(sessions.check(&id(1, 1), last + 1, time), Err(Skipped::Expired));
        assert_eq!(sessions.check(&id(1, 1), time - 1, time), Err(Skipped::Expired));
        assert_eq!(sessions.check(&id(1, 1), last, time), Ok(()));
        sessions.note(&id(1, 1), time);
        assert_eq!(sessions.forget(last), [[0; 16]; 0]);
        assert_eq!(sessions.check(&id(1, 1), last, last), Err(Skipped::Again));
        assert_eq!(sessions.forget(last + 1), [[1; 16]]);
        assert!(sessions.is_empty());
        assert_eq!(sessions.check(&id(1, 1), last, last + 1), Err(Skipped::Expired));
    }
}
