//! Document history: the changes with their authors and times.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;
use aether_store::ReadError;

use super::proto::{Change, ChangeHash, template::Template};
use crate::{
    log::proto::{
        change::outline::{Form, chunks_in, turn_of},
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
    let mut may_have_rivals = false;
    store::visit_entries(space.storage(), *document, |_, entry, source| {
        let header = entry.header();
        for (form, chunk) in chunks_in(entry, *document) {
            may_have_rivals |= source == Source::Copy || form == Form::Detached;
            let decoded = turn_of(chunk).map(|(actor, _)| Change::decode(chunk, &actor));
            let Some(Ok(change)) = decoded else { continue };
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
    if may_have_rivals {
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
