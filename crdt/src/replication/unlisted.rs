//! Finding *unlisted* documents: those whose changes have no record in the space's directory.
//!
//! Their names can't be recovered. But a document's first change depends on its template, and with
//! the templates' hashes one can test whether a given name is in use.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::proto::{
    change::{ActorId, Change, ChangeHash, op::read_op},
    directory::RECORDS,
    entry::{Collection, Entry, Kind},
    id::Position,
    rows::Base,
    store,
};

/// Maximum number of documents that are remembered.
const MAX_DOCUMENTS: usize = 1 << 18;
/// Maximum number of hashes that a name is tested with.
const MAX_HASHES: usize = 1024;

/// The hashes that may be templates of unlisted documents.
#[derive(Debug, Default)]
pub(crate) struct UnlistedTemplates {
    /// The position up to which entries have been considered.
    at: Option<Position>,
    /// Each document's earliest change: its first operation number, and its dependency.
    earliest: BTreeMap<Collection, (u32, Option<ChangeHash>)>,
    /// The number of documents with each such dependency.
    hashes: BTreeMap<ChangeHash, usize>,
}

/// The value in `earliest` of a listed document, which no change undercuts.
const LISTED: (u32, Option<ChangeHash>) = (0, None);

impl UnlistedTemplates {
    /// Returns the hashes. Reads the new entries or the first ones of each document, whichever are
    /// fewer.
    pub(crate) fn hashes<B: Base>(&mut self, rows: &B) -> Result<Vec<ChangeHash>, B::Error> {
        let last = store::last(rows)?;
        let documents = self.earliest.len() as u64;
        if let Some(at) = self.at.filter(|at| last.as_number() <= at.as_number() + documents) {
            for row in store::order(rows, at) {
                let (_, local, tip) = row?;
                if let Some(entry) = store::entry(rows, local, tip)? {
                    self.read_entry(&entry);
                }
            }
        } else {
            let mut previous = None;
            while let Some(document) = store::next_document(rows, previous.as_ref())? {
                self.read_document(rows, &document)?;
                previous = Some(document);
            }
        }
        self.at = Some(last);
        Ok(self.hashes.keys().take(MAX_HASHES).copied().collect())
    }

    /// Reads each feed's entries of a document, up to the first change of an actor.
    fn read_document<B: Base>(&mut self, rows: &B, document: &Collection) -> Result<(), B::Error> {
        let mut done = BTreeSet::new();
        for row in store::changes(rows, document, self.at.unwrap_or_default()) {
            if self.earliest.get(document) == Some(&LISTED) {
                break;
            }
            let (_, local, tip) = row?;
            if !done.contains(&local)
                && let Some(entry) = store::entry(rows, local, tip)?
                && self.read_entry(&entry)
            {
                done.insert(local);
            }
        }
        Ok(())
    }

    /// Returns whether the entry has the first change of an actor.
    fn read_entry(&mut self, entry: &Entry) -> bool {
        let header = entry.header();
        let lists = entry.plain().groups().iter().any(|group| *group.collection() == *RECORDS);
        let mut has_first = false;
        for (document, op) in entry.plain().ops().filter(|(of, _)| of.kind() == Kind::Document) {
            if lists || self.earliest.get(document) == Some(&LISTED) {
                self.lower(*document, LISTED);
                continue;
            }
            let Some((slot, chunk)) = read_op(op) else { continue };
            let actor = ActorId::of(&header.space(), document, &header.feed(), slot);
            if let Ok(change) = Change::decode(chunk, &actor)
                && change.seq == 1
            {
                self.lower(*document, (change.start_op, change.deps.first().copied()));
                has_first = true;
            }
        }
        has_first
    }

    fn lower(&mut self, document: Collection, change: (u32, Option<ChangeHash>)) {
        let has_room = self.earliest.len() < MAX_DOCUMENTS;
        if !self.earliest.get(&document).map_or(has_room, |earliest| change < *earliest) {
            return;
        }
        if let Some((_, Some(old))) = self.earliest.insert(document, change)
            && let Some(count @ 2..) = self.hashes.remove(&old)
        {
            self.hashes.insert(old, count - 1);
        }
        if let (_, Some(hash)) = change {
            *self.hashes.entry(hash).or_default() += 1;
        }
    }
}
