//! Document history: the changes with their authors and times.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;
use aether_store::ReadError;

use super::proto::{Change, ChangeHash, template::Template};
use crate::{
    log::proto::{
        change::outline::changes_in,
        entry::Collection,
        id::EntryId,
        store::{self, DocumentLog, Source},
        time::Hybrid,
    },
    replication::Space,
};

/// A stored change of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revision {
    /// The hash that identifies the change in versions.
    pub change: ChangeHash,
    /// The entry in which the author signed the change.
    pub entry: EntryId,
    /// The author of the change.
    pub author: PublicKey,
    /// The time claimed by the author.
    pub time: Hybrid,
    /// The number of operations.
    pub operations: usize,
    /// The changes that this one depends on.
    pub deps: Vec<ChangeHash>,
    /// Whether the change is part of the document's state. It isn't if it is on a losing branch of
    /// a forked feed, or while a change that it depends on is missing.
    pub counts: bool,
}

pub(super) fn read(
    space: &Space,
    document: &Collection,
    template: &Template,
) -> Result<Vec<Revision>, ReadError> {
    let mut all: Vec<Revision> = Vec::new();
    let mut listed = BTreeMap::new();
    let mut has_copies = false;
    store::visit_entries(space.storage(), *document, |_, entry, source| {
        has_copies |= source == Source::Copy;
        let header = entry.header();
        for (outline, chunk) in changes_in(entry, *document) {
            let Ok(change) = Change::decode(chunk, &outline.actor) else { continue };
            let index = *listed.entry(change.hash).or_insert(all.len());
            if index == all.len() {
                all.push(Revision {
                    change: change.hash,
                    entry: header.id(),
                    author: header.author(),
                    time: header.time(),
                    operations: change.rows.len(),
                    deps: change.deps,
                    counts: false,
                });
            }
            all[index].counts |= source != Source::LosingBranch;
        }
    })?;
    if has_copies {
        let counted = DocumentLog::read(space.storage(), *document)?.counted;
        all.iter_mut().for_each(|revision| revision.counts = counted.contains(&revision.change));
    }
    discount_orphans(&mut all, template);
    Ok(all)
}

/// Clears `counts` for the revisions that depend, directly or not, on a change that doesn't count.
fn discount_orphans(all: &mut [Revision], template: &Template) {
    let counted = all.iter().filter(|revision| revision.counts).map(|revision| revision.change);
    let counted: BTreeSet<_> = counted.chain(template.change().map(|(hash, _)| *hash)).collect();
    let mut dependents: BTreeMap<ChangeHash, Vec<usize>> = BTreeMap::new();
    for (index, revision) in all.iter().enumerate() {
        revision.deps.iter().for_each(|dep| dependents.entry(*dep).or_default().push(index));
    }
    let mut absent: Vec<_> =
        dependents.keys().filter(|dep| !counted.contains(dep)).copied().collect();
    while let Some(change) = absent.pop() {
        for index in dependents.remove(&change).unwrap_or_default() {
            all[index].counts = false;
            absent.push(all[index].change);
        }
    }
}
