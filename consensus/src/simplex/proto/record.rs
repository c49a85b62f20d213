//! The records of a validator's write-ahead log, and the state replayed from them.
//!
//! The log is all that prevents a validator from signing conflicting votes in two incarnations. A
//! [`Record`] is on disk before any signature that depends on it is sent.

use std::{collections::BTreeMap, sync::Arc};

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};
use aether_light::{Certificate, Choice, GroupId, Vote};

use super::block::{Block, BlockError};

/// A random value that identifies an incarnation of a validator, or one startup within an
/// incarnation.
pub type Nonce = [u8; 16];

/// An entry of the log.
///
/// | first byte | rest |
/// |---|---|
/// | 1 | own incarnation: epoch (8), number (8), nonce (16) |
/// | 2 | a validator's incarnation: epoch (8), index (2), number (8), nonce (16) |
/// | 3 | abstain through: epoch (8), view (8) |
/// | 4 | votes pruned through: epoch (8), view (8) |
/// | 5 | a block |
/// | 6 | a certificate |
/// | 7 | a vote |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    /// The incarnation that this validator wants to vote in, numbered from 1 across all epochs.
    Life {
        /// The epoch.
        epoch: u64,
        /// The incarnation number.
        number: u64,
        /// The nonce that distinguishes incarnations with the same number.
        nonce: Nonce,
    },
    /// An incarnation announced by another validator, or this validator's own once a quorum has
    /// recorded it.
    Known {
        /// The epoch.
        epoch: u64,
        /// The validator's index in that epoch.
        validator: u16,
        /// The incarnation number.
        number: u64,
        /// The incarnation's nonce.
        nonce: Nonce,
    },
    /// The views to abstain in, because this validator may have voted and lost the record.
    Abstain {
        /// The last epoch and view covered.
        through: (u64, u64),
    },
    /// The views whose votes are pruned, because the store has the finalized blocks.
    Floor {
        /// The last epoch and view covered.
        through: (u64, u64),
    },
    /// A block that this validator votes for, or that is final.
    Block(Arc<Block>),
    /// A finalization, or a certificate that justifies a vote: the one that ended the view before,
    /// or the notarization that a `Finalize` vote relies on.
    Certificate(Certificate),
    /// A vote.
    Vote(Vote),
}

impl Record {
    /// The first bytes of the records about incarnations.
    pub(crate) const LIFE: u8 = 1;
    pub(crate) const KNOWN: u8 = 2;

    /// Returns the record that replaces a restored log's incarnations: number 0, of no epoch.
    pub(crate) fn restored(with_all_members: bool) -> Self {
        Self::Life { epoch: u64::MAX, number: 0, nonce: [with_all_members.into(); 16] }
    }

    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        match self {
            Self::Life { epoch, number, nonce } => {
                writer.u8(Self::LIFE).u64(*epoch).u64(*number).array(nonce)
            }
            Self::Known { epoch, validator, number, nonce } => {
                writer.u8(Self::KNOWN).u64(*epoch).u16(*validator).u64(*number).array(nonce)
            }
            Self::Abstain { through: (epoch, view) } => writer.u8(3).u64(*epoch).u64(*view),
            Self::Floor { through: (epoch, view) } => writer.u8(4).u64(*epoch).u64(*view),
            Self::Block(block) => {
                block.write(writer.u8(5));
                &mut writer
            }
            Self::Certificate(certificate) => {
                certificate.write(writer.u8(6));
                &mut writer
            }
            Self::Vote(vote) => {
                vote.write(writer.u8(7));
                &mut writer
            }
        };
        writer.finish()
    }

    /// Returns the encoding as several buffers, so that a block's items needn't be copied.
    pub fn parts(&self) -> Vec<Arc<[u8]>> {
        match self {
            Self::Block(block) => std::iter::once([5].into()).chain(block.parts()).collect(),
            _ => vec![self.encode().into()],
        }
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, or from a newer release.
    pub fn decode(group: &GroupId, bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::new(bytes);
        let record = match reader.u8()? {
            Self::LIFE => {
                Self::Life { epoch: reader.u64()?, number: reader.u64()?, nonce: reader.array()? }
            }
            Self::KNOWN => Self::Known {
                epoch: reader.u64()?,
                validator: reader.u16()?,
                number: reader.u64()?,
                nonce: reader.array()?,
            },
            3 => Self::Abstain { through: (reader.u64()?, reader.u64()?) },
            4 => Self::Floor { through: (reader.u64()?, reader.u64()?) },
            5 => Self::Block(Arc::new(Block::decode(group, reader.rest())?)),
            6 => Self::Certificate(Certificate::read(&mut reader)?),
            7 => Self::Vote(Vote::read(&mut reader)?),
            kind => return Err(RecordError::Kind { kind }),
        };
        reader.end()?;
        Ok(record)
    }
}

/// An error decoding a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// The kind byte is unknown.
    #[error("unknown record kind {kind} in the vote log: upgrade Aether")]
    Kind {
        /// The byte found.
        kind: u8,
    },
    /// The block is malformed.
    #[error("invalid block in a vote log record")]
    Block(#[from] BlockError),
    /// The input is truncated or has trailing bytes.
    #[error("malformed vote log record")]
    Torn(#[from] WireError),
}

/// A validator's own votes in one view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct OwnVotes {
    /// The block that it voted to notarize.
    pub notarized: Option<Hash>,
    /// Whether it voted to nullify the view.
    pub nullified: bool,
    /// The block that it voted to finalize.
    pub finalized: Option<Hash>,
}

/// The in-memory state of the log, including records about to be written. It covers one epoch: an
/// earlier epoch's records are irrelevant, except for the last incarnation number.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LogState {
    epoch: u64,
    /// The latest incarnation: the epoch in which it started, its number and its nonce.
    incarnation: Option<(u64, u64, Nonce)>,
    known: BTreeMap<u16, (u64, Nonce)>,
    abstain: Option<(u64, u64)>,
    floor: u64,
    blocks: BTreeMap<Hash, Arc<Block>>,
    certificates: BTreeMap<(u64, u8), Certificate>,
    voted: BTreeMap<u64, OwnVotes>,
}

impl LogState {
    /// Replays records, oldest first, into the state for `epoch`.
    pub fn replay<'a>(epoch: u64, records: impl IntoIterator<Item = &'a Record>) -> Self {
        let mut state = Self {
            epoch,
            incarnation: None,
            known: BTreeMap::new(),
            abstain: None,
            floor: 0,
            blocks: BTreeMap::new(),
            certificates: BTreeMap::new(),
            voted: BTreeMap::new(),
        };
        records.into_iter().for_each(|record| state.apply(record));
        state
    }

    /// Like [`replay`](Self::replay), for a store whose last block has this epoch and view. If the
    /// store has lost later blocks, those that the records still have are kept.
    pub fn replay_after(stored: (u64, u64), records: Vec<Record>) -> Self {
        let mut state = Self::replay(stored.0, []);
        for record in records {
            state.apply(&match record {
                Record::Floor { through } if through > stored => Record::Abstain { through },
                other => other,
            });
        }
        state
    }

    /// Returns the records that are still needed, in replay order. The log is compacted to these
    /// records once it has grown to many times their size.
    pub fn records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        let incarnation = |(epoch, number, nonce)| Record::Life { epoch, number, nonce };
        records.extend(self.incarnation.map(incarnation));
        records.extend(self.known.iter().map(|(validator, (number, nonce))| Record::Known {
            epoch: self.epoch,
            validator: *validator,
            number: *number,
            nonce: *nonce,
        }));
        records.extend(self.abstain.map(|through| Record::Abstain { through }));
        if self.floor > 0 {
            records.push(Record::Floor { through: (self.epoch, self.floor) });
        }
        records.extend(self.blocks.values().cloned().map(Record::Block));
        records.extend(self.certificates.values().cloned().map(Record::Certificate));
        for (view, voted) in &self.voted {
            let vote = |choice| Record::Vote(Vote { epoch: self.epoch, view: *view, choice });
            records.extend(voted.notarized.map(|block| vote(Choice::Notarize(block))));
            records.extend(voted.nullified.then(|| vote(Choice::Nullify)));
            records.extend(voted.finalized.map(|block| vote(Choice::Finalize(block))));
        }
        records
    }

    /// Applies a record.
    pub(crate) fn apply(&mut self, record: &Record) {
        match record {
            Record::Life { epoch, number, nonce } => {
                self.incarnation = Some((*epoch, *number, *nonce))
            }
            Record::Known { epoch, validator, number, nonce } if *epoch == self.epoch => {
                self.known.insert(*validator, (*number, *nonce));
            }
            Record::Abstain { through } => self.abstain = self.abstain.max(Some(*through)),
            // The record is from a later epoch, so the store must have lost this epoch's last
            // blocks. Votes of later epochs aren't tracked, so abstain through that view.
            Record::Vote(Vote { epoch, view, .. }) | Record::Floor { through: (epoch, view) }
                if *epoch > self.epoch =>
            {
                self.abstain = self.abstain.max(Some((*epoch, *view)));
            }
            Record::Floor { through: (epoch, view) } if *epoch == self.epoch => self.prune(*view),
            Record::Block(block) if block.header().epoch == self.epoch => {
                self.blocks.insert(*block.hash(), Arc::clone(block));
            }
            Record::Certificate(certificate) if certificate.vote().epoch == self.epoch => {
                let vote = certificate.vote();
                let key = (vote.view, kind(&vote.choice));
                self.certificates.insert(key, certificate.clone());
            }
            Record::Vote(vote) if vote.epoch == self.epoch => {
                let voted = self.voted.entry(vote.view).or_default();
                match vote.choice {
                    Choice::Notarize(block) => voted.notarized = Some(block),
                    Choice::Nullify => voted.nullified = true,
                    Choice::Finalize(block) => voted.finalized = Some(block),
                }
            }
            Record::Known { .. }
            | Record::Floor { .. }
            | Record::Block(_)
            | Record::Certificate(_)
            | Record::Vote(_) => {}
        }
    }

    /// Resets the state for a later epoch.
    pub(crate) fn enter_epoch(&mut self, epoch: u64) {
        let (incarnation, abstain) = (self.incarnation, self.abstain);
        *self = Self { incarnation, abstain, ..Self::replay(epoch, []) };
    }

    fn prune(&mut self, through: u64) {
        self.floor = self.floor.max(through);
        let floor = self.floor;
        self.voted.retain(|view, _| *view > floor);
        self.certificates.retain(|(view, _), _| *view > floor);
        self.blocks.retain(|_, block| block.header().view > floor);
    }

    /// Returns the latest incarnation started in this epoch.
    pub(crate) fn incarnation(&self) -> Option<(u64, Nonce)> {
        let (_, number, nonce) = self.incarnation.filter(|(epoch, ..)| *epoch == self.epoch)?;
        Some((number, nonce))
    }

    /// Returns the number of the latest incarnation in any epoch, or 0 before the first.
    pub(crate) fn incarnations(&self) -> u64 {
        self.incarnation.map_or(0, |(_, number, _)| number)
    }

    /// Returns whether all members were restored, if this one was and hasn't been admitted since.
    pub(crate) fn restored_with_all(&self) -> Option<bool> {
        self.incarnation.filter(|(_, number, _)| *number == 0).map(|(.., nonce)| nonce != [0; 16])
    }

    /// Returns the last view whose records are pruned.
    pub(crate) const fn floor(&self) -> u64 {
        self.floor
    }

    /// Returns the incarnation recorded for a validator.
    pub(crate) fn known(&self, validator: u16) -> Option<(u64, Nonce)> {
        self.known.get(&validator).copied()
    }

    /// Whether votes in this view may have been cast and lost, or have been pruned.
    pub(crate) fn is_closed(&self, view: u64) -> bool {
        view <= self.floor || self.abstains_in(view)
    }

    /// Whether votes in this view may have been cast and lost.
    pub(crate) fn abstains_in(&self, view: u64) -> bool {
        self.abstain.is_some_and(|through| (self.epoch, view) <= through)
    }

    /// Returns this validator's votes in a view.
    pub(crate) fn voted(&self, view: u64) -> OwnVotes {
        self.voted.get(&view).copied().unwrap_or_default()
    }

    /// Iterates over the views that this validator voted in, in ascending order.
    pub(crate) fn views(&self) -> impl DoubleEndedIterator<Item = (u64, OwnVotes)> {
        self.voted.iter().map(|(view, voted)| (*view, *voted))
    }

    /// Iterates over the blocks that this validator voted for.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = &Arc<Block>> {
        self.blocks.values()
    }

    /// Whether a block is in the log.
    pub(crate) fn has_block(&self, hash: &Hash) -> bool {
        self.blocks.contains_key(hash)
    }

    /// Iterates over the certificates in the log.
    pub(crate) fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        self.certificates.values()
    }

    /// Whether the log or the store shows that a view has ended.
    pub(crate) fn has_left(&self, view: u64) -> bool {
        view <= self.floor || self.certificates.range((view, 0)..=(view, u8::MAX)).next().is_some()
    }

    /// Whether the log has a certificate for this vote, or the finalized blocks in the store make
    /// one unnecessary.
    pub(crate) fn has_certificate(&self, of: &Vote) -> bool {
        let is_stored = (of.epoch, of.view) <= (self.epoch, self.floor);
        is_stored
            || self.certificates.get(&(of.view, kind(&of.choice))).is_some_and(|it| it.vote() == of)
    }
}

/// Returns a distinct number for each kind of vote.
pub(crate) const fn kind(choice: &Choice) -> u8 {
    match choice {
        Choice::Notarize(_) => 1,
        Choice::Nullify => 2,
        Choice::Finalize(_) => 3,
    }
}

#[cfg(test)]
mod tests;
