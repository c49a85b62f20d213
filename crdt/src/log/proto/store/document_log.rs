//! Which changes belong to a document: those in its entries, and those in the
//! [copies](crate::proto::document::change::copy) that its entries carry.
//!
//! An author that forked may have signed two changes with one sequence number. A copied change then
//! yields to one that isn't copied, and otherwise to the smaller hash. So the choice is a function
//! of the entries, and a removed author can't displace what its removal preserves.

use std::collections::{BTreeMap, BTreeSet};

use super::{BranchFilter, changes, entry};
use crate::log::proto::{
    change::{
        ChangeHash,
        copy::Assembler,
        outline::{Form, Outline, Turn, chunks_in, ops_in},
    },
    entry::{Collection, Entry},
    id::Position,
    rows::Base,
};

/// How an entry belongs to a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The entry is retained and takes effect.
    Direct,
    /// The entry is on a losing branch of a forked feed.
    LosingBranch,
    /// The entry was copied into entries that take effect.
    Copy,
}

/// Visits all entries of a document in ingestion order. A copied entry is visited once, at the
/// position of its first complete copy.
pub(crate) fn visit_entries<B: Base>(
    rows: &B,
    document: Collection,
    mut visit: impl FnMut(Position, &Entry, Source),
) -> Result<(), B::Error> {
    let mut branches = BranchFilter::of(document);
    let mut assembler = Assembler::default();
    let mut copied = BTreeSet::new();
    for found in changes(rows, &document, Position::ZERO) {
        let (at, local, tip) = found?;
        let Some(entry) = entry(rows, local, tip)? else { continue };
        let header = entry.header();
        if !branches.counts(rows, local, header)? {
            visit(at, &entry, Source::LosingBranch);
            continue;
        }
        visit(at, &entry, Source::Direct);
        for op in ops_in(&entry, document) {
            if let Some(copy) = assembler.push(&header.space(), header.feed(), op)
                && copied.insert(copy.header().hash())
            {
                visit(at, &copy, Source::Copy);
            }
        }
    }
    Ok(())
}

/// A change that belongs to a document only through a copy.
#[derive(Debug)]
pub(crate) struct CopiedChange {
    /// The position of the entry that completes the copy.
    pub(crate) at: Position,
    pub(crate) hash: ChangeHash,
    pub(crate) chunk: Vec<u8>,
}

/// The changes of a document. Holds the hashes of all changes, and the copied chunks.
#[derive(Debug, Default)]
pub(crate) struct DocumentLog {
    /// The changes that belong to the document, whether or not they can be applied.
    pub(crate) counted: BTreeSet<ChangeHash>,
    pub(crate) copied: BTreeMap<Turn, CopiedChange>,
    /// The detached changes that yield to another.
    pub(crate) yielded: BTreeSet<ChangeHash>,
    /// The position of the last entry.
    pub(crate) last: Position,
    /// All changes in copies, including those that yield to another.
    in_copies: BTreeSet<ChangeHash>,
    deps: BTreeSet<ChangeHash>,
}

impl DocumentLog {
    /// Reads all entries of a document.
    pub(crate) fn read<B: Base>(rows: &B, document: Collection) -> Result<Self, B::Error> {
        let mut log = Self::default();
        let mut direct = BTreeSet::new();
        let mut detached = BTreeSet::new();
        visit_entries(rows, document, |at, entry, source| {
            log.last = at;
            for (form, chunk) in chunks_in(entry, document) {
                let Some(change) = Outline::of(chunk) else { continue };
                match source {
                    Source::LosingBranch => return,
                    Source::Direct if form == Form::Detached => {
                        detached.insert((change.turn(), change.hash));
                    }
                    Source::Direct => {
                        direct.insert(change.turn());
                        log.counted.insert(change.hash);
                    }
                    Source::Copy => {
                        let copy = CopiedChange { at, hash: change.hash, chunk: chunk.to_vec() };
                        log.add_copy(change.turn(), copy);
                    }
                }
                log.deps.extend(change.deps);
            }
        })?;
        for (turn, hash) in detached {
            if direct.insert(turn) {
                log.counted.insert(hash);
            } else if !log.counted.contains(&hash) {
                log.yielded.insert(hash);
            }
        }
        log.copied.retain(|turn, _| !direct.contains(turn));
        log.counted.extend(log.copied.values().map(|copy| copy.hash));
        Ok(log)
    }

    fn add_copy(&mut self, turn: Turn, copy: CopiedChange) {
        self.in_copies.insert(copy.hash);
        if self.copied.get(&turn).is_none_or(|rival| copy.hash < rival.hash) {
            self.copied.insert(turn, copy);
        }
    }

    /// Whether the log has a change, so that copying it would be of no use.
    pub(super) fn has(&self, change: &ChangeHash) -> bool {
        [&self.counted, &self.yielded, &self.in_copies].iter().any(|all| all.contains(change))
    }

    /// Returns the dependencies that the log lacks. A template's change is among them.
    pub(super) fn missing(&self) -> impl Iterator<Item = ChangeHash> {
        self.deps.iter().filter(|dep| !self.has(dep)).copied()
    }
}
