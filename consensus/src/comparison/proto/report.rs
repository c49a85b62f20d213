//! What a member tells its peers about itself.

use std::fmt;

use aether_core::{
    Hash, PublicKey,
    wire::{Reader, WireError, Writer},
};

use crate::simplex::proto::record::Nonce;

/// The reason why a member takes no part in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Halt {
    /// It failed to store or to apply a block. The log has the error. Reopening tries again.
    Failure,
    /// Other members have a different history, which a quorum has signed too. The member stays
    /// halted until its operator recovers the group or discards this copy.
    Fork,
    /// Its state differs from the one that a quorum has signed. When it is reopened, it executes
    /// the blocks since the last checkpoint again, and goes on if it then agrees.
    Diverged,
    /// The next block needs rules that its program lacks. It goes on after an upgrade.
    UnknownRules,
    /// Another process has started with its key. Stop one of the two, and reopen the other.
    DuplicateKey,
}

impl Halt {
    /// Whether the member's state may be wrong, so that it answers no query.
    pub const fn spoils_state(self) -> bool {
        matches!(self, Self::Fork | Self::Diverged)
    }
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Failure => "it failed to store or to apply a block; see its log, and restart it",
            Self::Fork => "other members have another history; see `aether group recover --help`",
            Self::Diverged => {
                "its state differs from that of other validators; restart it with a corrected \
                 program, which executes the blocks again"
            }
            Self::UnknownRules => "the group has rules that its program lacks; upgrade it",
            Self::DuplicateKey => "another node runs with its key; stop that, and restart this one",
        })
    }
}

/// What a member is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Activity {
    /// It is a validator, and votes.
    Voting,
    /// It is no validator.
    Following,
    /// It is a validator, and waits for a quorum to acknowledge its start.
    Starting,
    /// It is a validator without memory, and only follows until it is admitted.
    Unadmitted,
    /// It is a validator that has lost votes, and abstains for some views.
    Abstaining,
    /// It is fetching blocks that it has missed.
    CatchingUp,
    /// Its disk is full, or doesn't answer.
    WaitingForDisk,
    /// It is a validator, and is linked to too few others to follow their votes.
    CutOff,
    /// It has halted.
    Halted(Halt),
}

/// The activities in the order of their numbers.
const ACTIVITIES: [Activity; 13] = [
    Activity::Voting,
    Activity::Following,
    Activity::Starting,
    Activity::Unadmitted,
    Activity::Abstaining,
    Activity::CatchingUp,
    Activity::WaitingForDisk,
    Activity::Halted(Halt::Failure),
    Activity::Halted(Halt::Fork),
    Activity::Halted(Halt::Diverged),
    Activity::Halted(Halt::UnknownRules),
    Activity::Halted(Halt::DuplicateKey),
    Activity::CutOff,
];

/// A member's account of itself. It is encoded as its fields in order, with big-endian integers,
/// and a byte for each flag, activity and option. Later releases may append fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The epoch of its next block.
    pub epoch: u64,
    /// The height of the last block that it has applied.
    pub height: u64,
    /// That block's hash.
    pub block: Hash,
    /// Its state root after that block.
    pub root: Hash,
    /// Its clock, in milliseconds since 1970.
    pub clock: u64,
    /// The newest rules that its program has.
    pub rules: u64,
    /// A random value that changes whenever it is opened.
    pub run: Nonce,
    /// Whether it remembers all that it has voted for.
    pub has_memory: bool,
    /// What it is doing.
    pub activity: Activity,
    /// One of the validators that it hears from, in turn, with that one's run. Two processes with
    /// one key may share the links between them, so that no single peer hears both.
    pub sighting: Option<(PublicKey, Nonce)>,
    /// The height after which it has blocks.
    pub begins_after: u64,
    /// Whether it says that it keeps all blocks, and fetches those that it lacks.
    pub is_archive: bool,
    /// How many of its blocks it has found to be lost. A report may end before this field.
    pub lost: u64,
}

impl Report {
    /// Creates the report of a follower without memory.
    pub const fn new(epoch: u64, height: u64, block: Hash, root: Hash) -> Self {
        Self {
            epoch,
            height,
            block,
            root,
            clock: 0,
            rules: 0,
            run: [0; 16],
            has_memory: false,
            activity: Activity::Following,
            sighting: None,
            begins_after: 0,
            is_archive: false,
            lost: 0,
        }
    }

    /// Returns the encoding.
    pub fn encode(&self) -> Vec<u8> {
        let activity = (0..).zip(ACTIVITIES).find(|(_, activity)| *activity == self.activity);
        let mut writer = Writer::default();
        writer.u64(self.epoch).u64(self.height);
        writer.array(self.block.as_bytes()).array(self.root.as_bytes());
        writer.u64(self.clock).u64(self.rules).array(&self.run);
        writer.u8(self.has_memory.into()).u8(activity.map_or(u8::MAX, |(number, _)| number));
        match &self.sighting {
            None => writer.u8(0),
            Some((key, run)) => writer.u8(1).array(key.as_bytes()).array(run),
        };
        writer.u64(self.begins_after).u8(self.is_archive.into()).u64(self.lost);
        writer.finish()
    }

    /// Decodes a report. An activity of a later release counts as a failure.
    ///
    /// # Errors
    /// The input is truncated.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let unknown = Activity::Halted(Halt::Failure);
        Ok(Self {
            epoch: reader.u64()?,
            height: reader.u64()?,
            block: Hash::from_bytes(reader.array()?),
            root: Hash::from_bytes(reader.array()?),
            clock: reader.u64()?,
            rules: reader.u64()?,
            run: reader.array()?,
            has_memory: reader.u8()? == 1,
            activity: ACTIVITIES.get(usize::from(reader.u8()?)).copied().unwrap_or(unknown),
            sighting: match reader.u8()? {
                0 => None,
                _ => Some((PublicKey::from_bytes(reader.array()?), reader.array()?)),
            },
            begins_after: reader.u64()?,
            is_archive: reader.u8()? == 1,
            lost: reader.u64().unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_report_reads_back_even_with_fields_of_a_later_release() {
        let plain = Report::new(1, 2, Hash::from_bytes([3; 32]), Hash::from_bytes([4; 32]));
        let sighting = Some((PublicKey::from_bytes([7; 32]), [8; 16]));
        for activity in ACTIVITIES {
            let report =
                Report { clock: 5, rules: 6, has_memory: true, activity, sighting, ..plain };
            let mut bytes = report.encode();
            assert!(Report::decode(&bytes[..bytes.len() - 9]).is_err());
            assert_eq!(Report::decode(&bytes[..bytes.len() - 8]), Ok(report));
            assert_eq!(Report::decode(&bytes), Ok(report));
            let report = Report { begins_after: 1, is_archive: true, lost: 2, ..report };
            bytes = report.encode();
            bytes.push(9);
            assert_eq!(Report::decode(&bytes), Ok(report));
        }
    }
}
