//! Compaction: finding entries that no longer have an effect, so that their payloads can be
//! deleted.
//!
//! Overwritten and removed values remain in the payloads of entries. An owner may
//! [discard](crate::proto::entry::AccessOp::Discard) payloads: from then on they have no effect,
//! and no replica retains them. Headers stay, so feeds remain linked and signed, until a
//! [checkpoint](super::checkpoint) drops them too.
//!
//! A discarded payload has no effect *by definition*, on all replicas: the state is a function of
//! the effective entries and the discards, in any order. [`find`] finds the payloads that can be
//! discarded without changing that state. Replicas don't trust the owner to discard only those, and
//! each checks the same rules before it drops a payload. If the owner discarded a payload that had
//! an effect, by mistake or malice, every replica rebuilds the collection from the remaining
//! entries.
//!
//! # When an entry is dead
//!
//! An entry of an unforked feed is dead if all its operations are dead. The changes of a document
//! are dead once the document is deleted. An operation of feed F on key k is dead if
//!
//! 1. its value isn't live;
//! 2. dropping it revives none of its predecessors: F retains no earlier operation on k, or retains
//!    a later one;
//! 3. dropping it revives none of the dots that it removes: each belongs to a discarded entry, or
//!    to an unforked feed that retains a later operation on k.
//!
//! Any later operation supersedes a value, so the later operation need not be live. The same rules
//! cover removals: a removal is dead once everything that it removes is gone (Brown et al.,
//! *Big(ger) sets*, arXiv 1605.06424). An operation that isn't applied, because it is malformed or
//! of the wrong kind, is dead from the start.
//!
//! A discarded value never returns, even if a member's removal later voids the entry that overwrote
//! it. An owner that forks its own feed can hide a discard from replicas that haven't seen it;
//! owners are trusted not to.
//!
//! # Rewriting
//!
//! An entry is discarded as a whole. If it has both dead operations and live values, the owner's
//! node first *rewrites* the live ones: it writes them again, in an entry that names their
//! [`Origin`]. It can't rewrite another feed's counter total, a value that has lost a conflict,
//! one that conflicts with its own, or the record of an attachment.
//!
//! A rewrite is an ordinary write, so all replicas agree on its effect. But it must not undo a
//! write that the owner hadn't seen. A rewritten value therefore *yields* to
//!
//! 1. an operation that removes or follows the original, and
//! 2. a live value that would have won against the original, and loses against the rewrite.
//!
//! The node of that operation's author *withdraws* the rewritten value as soon as it has both, by
//! another ordinary write. So does the owner's node, since the author may be gone or not upgraded.

mod origin;

use std::{cell::RefCell, collections::BTreeMap};

use aether_core::Domain;

pub use self::origin::Origin;
use super::{
    directory,
    entry::{Collection, Entry, Kind, Run},
    feed::{Feed, Shape},
    id::{EntryId, FeedId, Position},
    map::{self, Feeds as _, LivenessContext, Op},
    rows::Rows,
    store::{EntryStore, is_reissued_as},
};

const KEY: Domain = Domain::new("aether 2026-11 compact key v1");

/// Number of entries visited per batch.
const CHUNK: usize = 256;
/// Maximum number of indexed keys, about 64 MiB. Beyond it, entries that might depend on an
/// unindexed key are retained.
const MAX_KEYS: usize = 1 << 20;

/// An index of dead operations that are still stored, for keys at which their feed has no live
/// value. Maps each feed and key to the lowest and highest entry number with such an operation.
#[derive(Clone, Debug, Default)]
pub(super) struct DeadKeyIndex {
    kept: BTreeMap<[u8; 16], (u64, u64)>,
    /// A cache of recently resolved entry positions.
    names: RefCell<BTreeMap<Position, (FeedId, u64)>>,
}

impl DeadKeyIndex {
    /// Whether an earlier operation on the key may be retained.
    fn has_earlier(&self, name: &[u8; 16], number: u64) -> bool {
        let found = self.kept.get(name).map(|(lowest, _)| *lowest < number);
        found.unwrap_or(self.kept.len() >= MAX_KEYS)
    }

    /// Whether a later operation on the key is retained.
    fn has_later(&self, name: &[u8; 16], number: u64) -> bool {
        self.kept.get(name).is_some_and(|(_, highest)| *highest > number)
    }

    /// Indexes the [dead](Liveness::dead) operations of a retained entry.
    pub(super) fn insert(&mut self, number: u64, dead: Vec<[u8; 16]>) {
        for name in dead {
            if let Some((lowest, highest)) = self.kept.get_mut(&name) {
                (*lowest, *highest) = (number.min(*lowest), number.max(*highest));
            } else if self.kept.len() < MAX_KEYS {
                self.kept.insert(name, (number, number));
            }
        }
    }

    /// Indexes operations of which only the last on each key is sure to stay, if an earlier does.
    pub(super) fn insert_last(&mut self, number: u64, dead: Vec<[u8; 16]>) {
        for name in dead {
            if self.kept.len() < MAX_KEYS || self.kept.contains_key(&name) {
                self.kept.insert(name, (u64::MAX, number));
            }
        }
    }

    /// Computes the liveness of the retained entry at a position. `is_gone` identifies entries that
    /// have no effect. Costs one lookup per operation, plus one or two per referenced dot of
    /// another feed.
    pub(super) fn liveness<R: Rows>(
        &self,
        store: &EntryStore<R>,
        entry: &Entry,
        at: Position,
        is_gone: impl Fn(&FeedId, u64) -> bool,
    ) -> Result<Liveness, R::Error> {
        let (feed, number) = (entry.header().feed(), entry.header().number());
        let (rows, feeds) = (store.rows(), store.catalog());
        let local = feeds.local(&feed).expect("a stored entry's feed is in the catalog");
        let is_plain =
            |feed: &FeedId| store.known(feed).is_some_and(|known| is_linear(known.feed()));
        // A reissued value names its original, which is void for good.
        let is_gone = |other: &FeedId, number| {
            is_gone(other, number) || is_reissued_as(store.catalog(), other, &feed)
        };
        // Nobody can tell what a locked entry holds, or what would revive in it.
        let is_judged = !entry.has_key_records() && !store.locked_entries().has_any_in(local);
        let mut judged = Liveness { is_free: is_plain(&feed) && is_judged, ..Liveness::default() };
        for (index, (collection, bytes)) in (0..).zip(entry.plain().ops()) {
            let is_document = collection.kind() == Kind::Document;
            if is_document && !directory::is_dead(rows, collection)? {
                judged.is_free = false;
                continue;
            }
            if is_document {
                judged.has_remains = true;
                continue;
            }
            let Some(op) = Op::decode(bytes).ok().filter(|op| op.fits(collection.kind())) else {
                continue;
            };
            let is_dead = |feed: &FeedId, number| {
                is_plain(feed) && self.has_later(&key_hash(feed, collection, &op), number)
            };
            let names = &self.names;
            let others = LivenessContext {
                is_gone: &is_gone,
                is_dead: &is_dead,
                is_unforked: &is_plain,
                names,
            };
            let fate = map::liveness(collection, &op, (local, at, index), rows, feeds, &others)?;
            judged.is_free &= fate.are_targets_dead && !store.stale().contains(collection);
            if !fate.is_superseded {
                let name = key_hash(&feed, collection, &op);
                judged.is_free &= !self.has_earlier(&name, number) || self.has_later(&name, number);
                judged.dead.extend((!fate.is_alive).then_some(name));
            }
            judged.has_remains |= !fate.is_alive;
            if fate.is_alive {
                judged.alive.push((*collection, op.key().to_vec(), index));
            }
        }
        Ok(judged)
    }
}

/// The liveness of an entry's operations.
#[derive(Clone, Debug, Default)]
pub(super) struct Liveness {
    /// Whether the entry has a removal, a dead value or a change of a deleted document.
    has_remains: bool,
    /// Whether dropping the entry would remove only its own live values, and revive no others.
    is_free: bool,
    /// The entry's live values: collection, key, index.
    pub(super) alive: Vec<(Collection, Vec<u8>, u32)>,
    /// The keys of the entry's dead operations, if its feed has no live value at that key.
    pub(super) dead: Vec<[u8; 16]>,
}

impl Liveness {
    /// Whether dropping the entry would change nothing.
    pub(super) const fn is_dead(&self) -> bool {
        self.is_free && self.alive.is_empty()
    }

    /// Whether only live values keep the entry's dead operations from being dropped.
    const fn is_mixed(&self) -> bool {
        self.has_remains && self.is_free && !self.alive.is_empty()
    }

    /// Whether dropping the entry would remove only its own values, and revive no others.
    pub(super) const fn is_free(&self) -> bool {
        self.is_free
    }
}

fn key_hash(feed: &FeedId, collection: &Collection, op: &Op) -> [u8; 16] {
    let mut hasher = KEY.hasher();
    hasher.update(feed.digest().as_ref()).update(collection.id());
    hasher.update(&[collection.kind().to_byte()]).update(op.key());
    *hasher.finish().as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Whether a feed's entry numbers can be relied on for ordering: the feed isn't forked.
pub(super) fn is_linear(feed: &Feed) -> bool {
    let has_one_branch = match feed.shape() {
        Shape::Open(branches) => branches.fork().is_none(),
        Shape::Pinned(chains) => chains.tips().count() <= 1,
    };
    has_one_branch && feed.evidence().is_none()
}

/// The payloads that can be discarded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Discardable {
    /// The entries, by feed.
    pub runs: BTreeMap<FeedId, Vec<Run>>,
    /// Number of entries.
    pub entries: u64,
    /// Total size of their payloads, in bytes.
    pub bytes: u64,
}

/// Finds all dead entries that aren't discarded yet. Reads all payloads, and costs one lookup per
/// operation. `progress` receives the current and the last position.
///
/// # Errors
/// The rows can't be read.
pub fn find<R: Rows>(
    store: &EntryStore<R>,
    progress: impl FnMut(Position, Position),
) -> Result<Discardable, R::Error> {
    Ok(plan(store, None, progress)?.found)
}

/// What a compaction would do.
#[derive(Debug)]
#[cfg_attr(not(feature = "net"), allow(dead_code))]
pub(crate) struct Plan {
    /// The entries whose live values have to be rewritten first, with their sizes in bytes.
    pub(crate) mixed: Vec<(EntryId, usize)>,
    /// The entries that are dead after that.
    pub(crate) found: Discardable,
    /// The number of entries that stay although they have dead operations.
    pub(crate) stuck: u64,
    /// Whether a found entry has several operations. No compaction rewrites any other entry.
    pub(crate) has_shared: bool,
}

/// Like [`find`], but also finds the entries that are dead once `rewriter` has rewritten them.
pub(crate) fn plan<R: Rows>(
    store: &EntryStore<R>,
    rewriter: Option<&FeedId>,
    mut progress: impl FnMut(Position, Position),
) -> Result<Plan, R::Error> {
    let mut mixed = Vec::new();
    let mut stuck = 0;
    let mut has_shared = false;
    let (mut keys, mut finding) = (DeadKeyIndex::default(), BTreeMap::<FeedId, DeadRuns>::new());
    let mut found = Discardable::default();
    let mut after = Position::ZERO;
    loop {
        let some = store.order(after).take(CHUNK).collect::<Result<Vec<_>, _>>()?;
        for (at, local, tip) in &some {
            let known = store.catalog().at(*local);
            let counts = store.has_effect(*local, *tip)?;
            let Some(entry) = store.entry(*local, *tip)?.filter(|_| counts) else {
                continue;
            };
            let bytes = entry.payload().as_bytes().len();
            if bytes == 0 || store.is_gone(&known.id(), tip.number) {
                // There is nothing to discard, but including the entry joins runs, which shortens
                // the encoding.
                if is_linear(known.feed()) {
                    finding.entry(known.id()).or_default().add(tip.number, 0);
                }
                continue;
            }
            let is_gone = |feed: &FeedId, number| {
                let found = finding.get(feed).is_some_and(|found| found.has(number));
                found || store.is_gone(feed, number)
            };
            let liveness = keys.liveness(store, &entry, *at, is_gone)?;
            let id = entry.header().id();
            let is_mixed = match rewriter.filter(|_| liveness.is_mixed()) {
                Some(own) => !store.rewrite(&id, own)?.is_empty(),
                None => false,
            };
            mixed.extend(is_mixed.then_some((id, bytes)));
            if is_mixed || liveness.is_dead() {
                finding.entry(known.id()).or_default().add(tip.number, 1);
                has_shared |= entry.plain().ops().nth(1).is_some();
                found.entries += 1;
                found.bytes += bytes as u64;
            } else {
                stuck += u64::from(liveness.has_remains);
                keys.insert(tip.number, liveness.dead);
            }
        }
        match some.last() {
            Some((last, ..)) if some.len() == CHUNK => after = *last,
            _ => break,
        }
        progress(after, store.last());
    }
    for (feed, finding) in finding {
        let runs = finding.runs.into_iter().filter(|(_, dead)| *dead > 0).map(|(run, _)| run);
        let runs: Vec<Run> = runs.collect();
        if !runs.is_empty() {
            found.runs.insert(feed, runs);
        }
    }
    Ok(Plan { mixed, found, stuck, has_shared })
}

/// The runs found in a feed, each with its number of dead entries.
#[derive(Clone, Debug, Default)]
pub(super) struct DeadRuns {
    runs: Vec<(Run, u64)>,
}

impl DeadRuns {
    pub(super) fn has(&self, number: u64) -> bool {
        let next = self.runs.partition_point(|(run, _)| run.last < number);
        self.runs.get(next).is_some_and(|(run, _)| run.contains(number))
    }

    pub(super) fn add(&mut self, number: u64, dead: u64) {
        match self.runs.last_mut() {
            Some((run, count)) if run.last.checked_add(1) == Some(number) => {
                run.last = number;
                *count += dead;
            }
            _ => self.runs.push((Run { first: number, last: number }, dead)),
        }
    }
}

#[cfg(test)]
mod tests;
