//! Checkpoints: an owner's word on which entries of a feed survive. All others below its base go,
//! headers included, so a space costs what it holds.
//!
//! A checkpoint only selects. The survivors keep their signatures, dots and times, so a lying owner
//! can delete data or stop a feed, but forges nothing. Keepers need no key to follow one.
//!
//! # Rules
//!
//! 1. **Cuts.** For each feed that it shortens, a checkpoint lists the *survivors* by number and
//!    hash. The first is the feed's first entry, and the last is its *base*. Up to the base, only
//!    they are retained, each as the child of the one before. So all [rules of
//!    feeds](super::feed) and of [access](super::access) apply to what is left.
//! 2. **Merging.** Of several cuts of a feed, the one with the highest base wins, and ties go by
//!    hash. A number that any of them has dropped stays dropped. That is a join, so replicas with
//!    the same checkpoints agree. A checkpoint replaces those of earlier generations that add
//!    nothing to it.
//! 3. **References.** A pin or keep at or below a base stands for the last survivor up to its
//!    number. A pinned chain that has left the base's branch counts from the base on. So a removal
//!    never waits for a dropped entry, and neither does a citation.
//! 4. **Sweeping.** A replica stops sending dropped entries at once. But their values stay until it
//!    has each feed as far as the owner had *seen* it, and with that all that replaced them.
//! 5. **Displaced entries.** An author whose disk was rolled back may have forked below a base. A
//!    replica knows such entries by their hashes, or by times later than the base's. They go to
//!    the trash, and their author writes them again in a new feed.
//!
//! # Layout
//!
//! Integers are big endian. A checkpoint's id is BLAKE3 of these bytes, with the context
//! `aether 2027-01 checkpoint v1`. They are stored and sent in signed pages of 64 KiB.
//!
//! | bytes | field |
//! |---|---|
//! | 8 | generation: one more than the highest that the owner knew |
//! | 4 | number of feeds, which follow in ascending order |
//! | 40 + 8 | a feed, and the highest number that the owner had seen |
//! | 4 | number of its survivors, or 0 if it has no cut |
//! | 40 each | survivors: number, hash; ascending from the number 1 |
//! | 2 + n | if there are any: the header of the last |

mod cut;
mod page;
mod select;

use std::{collections::BTreeMap, sync::Arc};

use aether_core::{
    Domain, Hash,
    wire::{Reader, Writer},
};

pub use self::select::{Selection, Survey, select};
pub(crate) use self::{
    cut::{Cut, Numbering},
    page::{Assembler, Page},
};
use super::{
    entry::{Checked, Header, MAX_HEADER},
    feed::Tip,
    id::FeedId,
};

const ID: Domain = Domain::new("aether 2027-01 checkpoint v1");

/// Maximum number of survivors in a checkpoint. Each takes 40 bytes of memory.
pub const MAX_SURVIVORS: usize = 4_000_000;
/// Maximum number of checkpoints that a replica holds. The next one that an owner signs replaces
/// all that it has.
pub(crate) const MAX_HELD: usize = 64;

/// What identifies a checkpoint to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Label {
    pub(crate) generation: u64,
    pub(crate) id: Hash,
}

/// The content of one checkpoint, or the join of several.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoint {
    pub(crate) generation: u64,
    pub(crate) seen: BTreeMap<FeedId, u64>,
    pub(crate) cuts: BTreeMap<FeedId, Arc<Cut>>,
}

impl Checkpoint {
    /// Merges another into this one.
    pub(crate) fn join(&mut self, other: &Self) {
        self.generation = self.generation.max(other.generation);
        for (feed, number) in &other.seen {
            let seen = self.seen.entry(*feed).or_default();
            *seen = (*seen).max(*number);
        }
        for (feed, cut) in &other.cuts {
            let joined = self.cuts.get(feed).map(|ours| Arc::new(ours.join(cut)));
            self.cuts.insert(*feed, joined.unwrap_or_else(|| Arc::clone(cut)));
        }
    }

    /// Whether the other is of an earlier generation, and adds nothing.
    pub(crate) fn replaces(&self, other: &Self) -> bool {
        let has_seen = |(feed, number)| self.seen.get(feed) >= Some(number);
        let has_cut = |(feed, cut): (&FeedId, &Arc<Cut>)| {
            self.cuts.get(feed).is_some_and(|ours| ours.join(cut).survivors() == ours.survivors())
        };
        self.generation > other.generation
            && other.seen.iter().all(has_seen)
            && other.cuts.iter().all(has_cut)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let count = |len: usize| u32::try_from(len).expect("feeds and survivors are limited");
        let mut writer = Writer::default();
        writer.u64(self.generation).u32(count(self.seen.len()));
        for (feed, seen) in &self.seen {
            feed.write(&mut writer);
            let cut = self.cuts.get(feed);
            let survivors = cut.map_or(&[][..], |cut| cut.survivors());
            writer.u64(*seen).u32(count(survivors.len()));
            for tip in survivors {
                writer.u64(tip.number).array(tip.hash.as_bytes());
            }
            if let Some(cut) = cut {
                writer.bytes16(&cut.header().encode());
            }
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode). `check` decides on the bases' headers.
    pub(in crate::log) fn decode(
        bytes: &[u8],
        check: impl Fn(&[u8]) -> Option<Checked<Header>>,
    ) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let mut checkpoint = Self { generation: reader.u64().ok()?, ..Self::default() };
        for _ in 0..reader.u32().ok()? {
            let feed = FeedId::read(&mut reader).ok()?;
            if checkpoint.seen.last_key_value().is_some_and(|(last, _)| *last >= feed) {
                return None;
            }
            checkpoint.seen.insert(feed, reader.u64().ok()?);
            let mut survivors = Vec::new();
            for _ in 0..reader.u32().ok()? {
                let number = reader.u64().ok()?;
                survivors.push(Tip { number, hash: Hash::from_bytes(reader.array().ok()?) });
            }
            if !survivors.is_empty() {
                let base = check(reader.bytes16(MAX_HEADER).ok()?)?;
                let cut = Cut::new(survivors, base).filter(|cut| cut.header().feed() == feed)?;
                checkpoint.cuts.insert(feed, Arc::new(cut));
            }
        }
        reader.end().ok().map(|()| checkpoint)
    }
}

#[cfg(test)]
mod tests;
