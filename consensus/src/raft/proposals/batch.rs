//! A batch of commands, and its place in its submitter's order.

use std::sync::Arc;

use aether_core::{
    PublicKey, copy,
    wire::{Reader, WireError, Writer},
};

use crate::{
    execution::proto::{Sessions, Skipped},
    raft::proto::{read_bytes, write_bytes},
    simplex::proto::item::CommandBatchId,
};

/// The data of a log entry: a version (1), the submitter (32), the id (16 + 8), the expiry (8), and
/// the commands, each prefixed with its length.
#[derive(Debug)]
pub(in crate::raft) struct CommandBatch<'a> {
    pub(in crate::raft) submitter: PublicKey,
    pub(in crate::raft) id: CommandBatchId,
    pub(in crate::raft) expires: u64,
    pub(in crate::raft) commands: Vec<&'a [u8]>,
}

impl<'a> CommandBatch<'a> {
    const VERSION: u8 = 1;
    /// The bytes before the commands.
    pub(in crate::raft) const HEAD: usize = 65;

    pub(super) fn encode(&self) -> Arc<[u8]> {
        let len: usize = self.commands.iter().map(|command| command.len() + 4).sum();
        let mut writer = Writer::with_capacity(Self::HEAD + len);
        writer.u8(Self::VERSION).array(self.submitter.as_bytes());
        writer.array(&self.id.session).u64(self.id.number).u64(self.expires);
        self.commands.iter().for_each(|command| write_bytes(&mut writer, command));
        copy::shared(&writer.finish())
    }

    pub(in crate::raft) fn decode(bytes: &'a [u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if version != Self::VERSION {
            return Err(WireError::TooLong { len: version.into(), max: Self::VERSION.into() });
        }
        let submitter = PublicKey::from_bytes(reader.array()?);
        let id = CommandBatchId { session: reader.array()?, number: reader.u64()? };
        let expires = reader.u64()?;
        let mut commands = Vec::new();
        while reader.clone().end().is_err() {
            commands.push(read_bytes(&mut reader)?);
        }
        Ok(Self { submitter, id, expires, commands })
    }
}

/// Whether a leader should append a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Turn {
    /// The log lacks the submitter's batch before this one.
    Early,
    Due,
    /// The log has the batch already.
    Past,
}

/// What a leader reads of a batch.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct BatchHead {
    pub(in crate::raft) id: CommandBatchId,
    pub(super) expires: u64,
}

impl BatchHead {
    pub(in crate::raft) fn of(data: &[u8]) -> Option<Self> {
        let CommandBatch { id, expires, .. } =
            CommandBatch::decode(data.get(..CommandBatch::HEAD)?).ok()?;
        Some(Self { id, expires })
    }

    /// Finds the batch's turn in a log, from what is `applied` by `time`, and the batches after it.
    pub(in crate::raft) fn turn(
        self,
        applied: &Sessions,
        time: u64,
        unapplied: impl Iterator<Item = CommandBatchId>,
    ) -> Turn {
        let before = CommandBatchId { number: self.id.number.saturating_sub(1), ..self.id };
        let is_applied = |id| applied.check(id, time, time) == Err(Skipped::Again);
        // An expired batch has no effect, but only the log can tell its submitter so.
        let mut is_due = self.expires < time || is_applied(&before);
        let mut is_past = is_applied(&self.id);
        for id in unapplied {
            is_due |= id == before;
            is_past |= id == self.id;
        }
        match (is_past, is_due) {
            (true, _) => Turn::Past,
            (false, true) => Turn::Due,
            (false, false) => Turn::Early,
        }
    }
}
