//! Messages between replicas, and their encoding.
//!
//! A message is encoded as the sender's term, a tag and the fields in order. Numbers are LEB128.
//! The transport identifies the sender, the recipient and the group.

use std::sync::Arc;

use aether_core::wire::{Reader, WireError, Writer};

use super::{
    log::{Entry, LogId, read_bytes, read_counter, unknown_tag, write_bytes},
    membership::ReplicaId,
};

/// A message from one replica to another. It may be lost, delayed, duplicated or reordered.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The sender's current term.
    pub term: u64,
    /// The content.
    pub body: Body,
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Body {
    /// Asks whether the recipient would vote in the next term for a candidate whose log ends with
    /// `last`.
    PreVote { last: LogId },
    /// Grants a pre-vote. Refusals are not sent.
    PreVoteGranted,
    /// Requests a vote. During a leadership transfer, the recipient considers it even if the old
    /// leader is still alive.
    Vote { last: LogId, is_transfer: bool },
    /// Grants a vote.
    VoteGranted,
    /// Replicates the entries that follow `prev`. Without entries, it probes whether the logs
    /// match.
    Append { prev: LogId, entries: Vec<Entry>, commit: u64 },
    /// Acknowledges that the sender's log matches the leader's up to `index`, and is synced that
    /// far. The leader sends it too, to a follower that may then commit without waiting for it.
    Appended { index: u64 },
    /// Rejects an append: the sender lacks the entry at index `prev`, and its log matches the
    /// leader's at most up to `hint`.
    Rejected { prev: u64, hint: LogId },
    /// Says that the leader no longer has the entries that the recipient needs.
    Compacted { base: LogId },
    /// Announces the last committed entry. A `round` above 0 asks for an acknowledgement.
    Heartbeat { commit: LogId, round: u64 },
    /// Acknowledges a heartbeat.
    HeartbeatAck { round: u64 },
    /// Tells the recipient to take over as leader.
    TimeoutNow,
    /// Tells the recipient that it sent a message with an outdated term.
    Stale,
    /// Forwards a proposal to the leader.
    Propose { data: Arc<[u8]> },
    /// Asks the leader for an index from which a read is linearizable.
    ReadIndex { id: u64 },
    /// Returns that index.
    ReadReply { id: u64, index: u64 },
    /// Forwards an operator's request to the leader.
    Change(Change),
    /// Reports that `replica` has no contact with a leader. `member_at` is a committed index at
    /// which the replica was a member, or 0 if it knows of no such index and is asking to join.
    Join { replica: ReplicaId, member_at: u64 },
    /// Says that the recipient's removal is committed.
    Removed,
}

/// An operator's request. The leader performs at most one step per request, so the request must be
/// repeated until it takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    /// Removes a member. A voter is replaced by a learner that has caught up, if there is one.
    Remove(ReplicaId),
    /// Transfers leadership to a voter.
    Transfer(ReplicaId),
}

impl Message {
    /// Encodes the message.
    pub fn write(&self, writer: &mut Writer) {
        writer.varint(self.term);
        match &self.body {
            Body::PreVote { last } => last.write(writer.u8(0)),
            Body::PreVoteGranted => _ = writer.u8(1),
            Body::Vote { last, is_transfer } => last.write(writer.u8(2 + u8::from(*is_transfer))),
            Body::VoteGranted => _ = writer.u8(4),
            Body::Append { prev, entries, commit } => {
                prev.write(writer.u8(5));
                writer.varint(*commit).varint(entries.len() as u64);
                entries.iter().for_each(|entry| entry.write(writer));
            }
            Body::Appended { index } => _ = writer.u8(6).varint(*index),
            Body::Rejected { prev, hint } => hint.write(writer.u8(7).varint(*prev)),
            Body::Compacted { base } => base.write(writer.u8(8)),
            Body::Heartbeat { commit, round } => commit.write(writer.u8(9).varint(*round)),
            Body::HeartbeatAck { round } => _ = writer.u8(10).varint(*round),
            Body::TimeoutNow => _ = writer.u8(11),
            Body::Stale => _ = writer.u8(12),
            Body::Propose { data } => write_bytes(writer.u8(13), data),
            Body::ReadIndex { id } => _ = writer.u8(14).varint(*id),
            Body::ReadReply { id, index } => _ = writer.u8(15).varint(*id).varint(*index),
            Body::Change(Change::Remove(id)) => id.write(writer.u8(16)),
            Body::Change(Change::Transfer(id)) => id.write(writer.u8(17)),
            Body::Join { replica, member_at } => replica.write(writer.u8(18).varint(*member_at)),
            Body::Removed => _ = writer.u8(19),
        }
    }

    /// Decodes a message, and leaves the reader at its end. Allocates in proportion to the input.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let term = read_counter(reader)?;
        let body = match reader.u8()? {
            0 => Body::PreVote { last: LogId::read(reader)? },
            1 => Body::PreVoteGranted,
            tag @ (2 | 3) => Body::Vote { last: LogId::read(reader)?, is_transfer: tag == 3 },
            4 => Body::VoteGranted,
            5 => {
                let (prev, commit) = (LogId::read(reader)?, read_counter(reader)?);
                let entries = (0..reader.varint()?).map(|_| Entry::read(reader));
                Body::Append { prev, entries: entries.collect::<Result<_, _>>()?, commit }
            }
            6 => Body::Appended { index: read_counter(reader)? },
            7 => Body::Rejected { prev: read_counter(reader)?, hint: LogId::read(reader)? },
            8 => Body::Compacted { base: LogId::read(reader)? },
            9 => Body::Heartbeat { round: reader.varint()?, commit: LogId::read(reader)? },
            10 => Body::HeartbeatAck { round: reader.varint()? },
            11 => Body::TimeoutNow,
            12 => Body::Stale,
            13 => Body::Propose { data: read_bytes(reader)?.into() },
            14 => Body::ReadIndex { id: reader.varint()? },
            15 => Body::ReadReply { id: reader.varint()?, index: read_counter(reader)? },
            16 => Body::Change(Change::Remove(ReplicaId::read(reader)?)),
            17 => Body::Change(Change::Transfer(ReplicaId::read(reader)?)),
            18 => {
                let member_at = read_counter(reader)?;
                Body::Join { replica: ReplicaId::read(reader)?, member_at }
            }
            19 => Body::Removed,
            tag => return Err(unknown_tag(tag, 19)),
        };
        Ok(Self { term, body })
    }
}

#[cfg(test)]
mod tests;
