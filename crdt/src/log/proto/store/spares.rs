//! Spares: revoked entries with document changes, kept in case a remaining change depends on them.
//!
//! A spare has no effect. It is local, and only the source for a
//! [copy](crate::proto::document::change::copy). A dependent change may turn up at any time, for
//! example from an editor that was offline, so a spare stays as long as its document.
//!
//! A revoked entry that this replica never retained may be *offered* by a peer or an archive. It is
//! held in memory, and becomes a spare only if a change depends on it.
//!
//! A document is *unchecked* while it may need a spare that has no copy yet.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
};

use aether_core::{Hash, PublicKey};

use super::{
    EntryStore,
    document_log::{DocumentLog, Source, visit_entries},
    documents, layout, traces,
};
use crate::log::proto::{
    change::{
        ChangeHash, copy,
        outline::{changes_in, ops_in},
    },
    entry::{Collection, Entry},
    id::SpaceId,
    rows::{Base, Rows, Table, scan_prefix},
};

/// The size of the offered entries in memory at which no more are taken.
const MAX_OFFERED_BYTES: usize = 16 << 20;

/// The in-memory state of the spares.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spares {
    /// Whether any spare is stored.
    exist: bool,
    offered: BTreeMap<(Collection, ChangeHash), Arc<Entry>>,
    offered_bytes: usize,
    unchecked: BTreeSet<Collection>,
    /// Whether a change by a local author has made a document unchecked.
    is_urgent: bool,
}

impl Spares {
    pub(super) fn read<B: Base>(rows: &B) -> Result<Self, B::Error> {
        let exist = scan_prefix(rows, &Table::SpareChanges.prefix()).next().transpose()?.is_some();
        let mut unchecked = BTreeSet::new();
        for row in scan_prefix(rows, &Table::UncheckedDocuments.prefix()) {
            unchecked.insert(layout::read_stale(&row?.0));
        }
        Ok(Self { exist, unchecked, ..Self::default() })
    }

    pub(crate) const fn unchecked(&self) -> &BTreeSet<Collection> {
        &self.unchecked
    }

    pub(crate) const fn has_room_for_offers(&self) -> bool {
        self.offered_bytes < MAX_OFFERED_BYTES
    }

    fn offer(&mut self, entry: &Arc<Entry>) {
        self.offered_bytes += entry.header().encode().len() + entry.payload().as_bytes().len();
        for document in documents::of(entry).copied() {
            for (change, _) in changes_in(entry, document) {
                self.offered.insert((document, change.hash), Arc::clone(entry));
                self.unchecked.insert(document);
            }
        }
    }

    fn forget_offered(&mut self) {
        self.offered.clear();
        self.offered_bytes = 0;
    }
}

/// Returns the spare that contains a change.
pub(crate) fn spare_with<B: Base>(
    rows: &B,
    space: &SpaceId,
    document: &Collection,
    change: &ChangeHash,
) -> Result<Option<Entry>, B::Error> {
    let Some(row) = rows.get(&layout::spare_change(document, change))? else { return Ok(None) };
    Ok(rows.get(&row)?.and_then(|bytes| copy::decode(space, &bytes)))
}

/// Returns the spare or the [proof](super::traces) with this entry hash.
pub(crate) fn spare<B: Base>(
    rows: &B,
    space: &SpaceId,
    hash: &Hash,
) -> Result<Option<Entry>, B::Error> {
    let Some(bytes) = rows.get(&layout::spare(hash))? else { return traces::proof(rows, hash) };
    Ok(copy::decode(space, &bytes))
}

/// The spares with their rows.
pub(crate) struct SparesMut<'a, R> {
    state: &'a mut Spares,
    rows: &'a mut R,
    own: &'a BTreeSet<PublicKey>,
}

impl<R: Rows> EntryStore<R> {
    pub(crate) const fn spares(&self) -> &Spares {
        &self.spares
    }

    pub(crate) const fn spares_mut(&mut self) -> SparesMut<'_, R> {
        SparesMut { state: &mut self.spares, rows: &mut self.rows, own: &self.own }
    }

    /// Holds an authentic entry that this replica doesn't admit, until it is
    /// [forgotten](Self::forget_offered).
    pub(crate) fn offer_revoked(&mut self, entry: Entry) {
        let entry = Arc::new(entry);
        self.traces.offer(&entry);
        self.spares.offer(&entry);
    }

    pub(crate) fn forget_offered(&mut self) {
        self.traces.forget_offered();
        self.spares.forget_offered();
    }
}

impl<R: Rows> SparesMut<'_, R> {
    /// Keeps the document changes of an entry that is about to be revoked. `searched` collects the
    /// documents whose copies are kept already.
    pub(super) fn keep(
        &mut self,
        entry: &Entry,
        searched: &mut BTreeSet<Collection>,
    ) -> Result<(), R::Error> {
        self.put(entry)?;
        for document in documents::of(entry).copied() {
            if ops_in(entry, document).any(copy::is_piece) && searched.insert(document) {
                // A copy may span entries, so read it from the document's whole log.
                let mut copies = Vec::new();
                visit_entries(self.rows, document, |_, entry, source| {
                    copies.extend((source == Source::Copy).then(|| entry.clone()));
                })?;
                copies.iter().try_for_each(|copy| self.put(copy))?;
            }
            if self.state.exist {
                self.set_unchecked(document)?;
            }
        }
        Ok(())
    }

    fn put(&mut self, entry: &Entry) -> Result<(), R::Error> {
        let row = layout::spare(&entry.header().hash());
        let mut has_changes = false;
        for document in documents::of(entry) {
            for (change, _) in changes_in(entry, *document) {
                self.rows.put(layout::spare_change(document, &change.hash), row.clone())?;
                has_changes = true;
            }
        }
        if has_changes {
            self.state.exist = true;
            self.rows.put(row, copy::encode(entry))?;
        }
        Ok(())
    }

    /// Deletes the spares of a deleted document.
    pub(super) fn forget(&mut self, document: &Collection) -> Result<(), R::Error> {
        let rows = scan_prefix(self.rows, &layout::spare_changes(document));
        for (change, spare) in rows.collect::<Result<Vec<_>, _>>()? {
            self.rows.delete(&change)?;
            self.rows.delete(&spare)?;
        }
        Ok(())
    }

    /// Marks a document as unchecked if an entry that takes effect may depend on a spare.
    pub(super) fn note_dependents(
        &mut self,
        entry: &Entry,
        document: Collection,
    ) -> Result<(), R::Error> {
        if !self.state.exist && self.state.offered.is_empty() {
            return Ok(());
        }
        let mut depends = false;
        for dep in changes_in(entry, document).flat_map(|(change, _)| change.deps) {
            depends = depends
                || self.state.offered.contains_key(&(document, dep))
                || self.rows.get(&layout::spare_change(&document, &dep))?.is_some();
        }
        self.state.is_urgent |= depends && self.own.contains(&entry.header().author());
        if depends || ops_in(entry, document).any(copy::is_piece) {
            self.set_unchecked(document)?;
        }
        Ok(())
    }

    /// Marks a document as unchecked, also across restarts.
    pub(crate) fn set_unchecked(&mut self, document: Collection) -> Result<(), R::Error> {
        self.state.unchecked.insert(document);
        self.rows.put(layout::unchecked(&document), Vec::new())
    }

    /// Ends a document's check. One that still lacks copies is unchecked again after a restart.
    pub(crate) fn set_checked(
        &mut self,
        document: &Collection,
        lacks_copies: bool,
    ) -> Result<(), R::Error> {
        self.state.unchecked.remove(document);
        let row = layout::unchecked(document);
        match (self.rows.get(&row)?.is_some(), lacks_copies) {
            (false, true) => self.rows.put(row, Vec::new()),
            (true, false) => self.rows.delete(&row),
            _ => Ok(()),
        }
    }

    /// Whether a local change has depended on a spare since the last call.
    pub(crate) fn take_urgent(&mut self) -> bool {
        mem::take(&mut self.state.is_urgent)
    }

    /// Returns the spares that a document's changes depend on, directly or through other spares,
    /// and that have no copy. Each comes after one that depends on it. Reads the document's log.
    pub(crate) fn needed(
        &mut self,
        space: &SpaceId,
        document: Collection,
    ) -> Result<Vec<Entry>, R::Error> {
        let log = DocumentLog::read(self.rows, document)?;
        let mut wanted: Vec<ChangeHash> = log.missing().collect();
        let mut found = BTreeSet::new();
        let mut needed = Vec::new();
        while let Some(hash) = wanted.pop() {
            if log.has(&hash) || found.contains(&hash) {
                continue;
            }
            if let Some(offered) = self.state.offered.remove(&(document, hash)) {
                self.put(&offered)?;
            }
            let Some(spare) = spare_with(self.rows, space, &document, &hash)? else { continue };
            for (change, _) in changes_in(&spare, document) {
                found.insert(change.hash);
                wanted.extend(change.deps);
            }
            needed.push(spare);
        }
        Ok(needed)
    }
}
