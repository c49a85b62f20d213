//! Document history: the changes with their authors and times.

use aether_core::PublicKey;
use aether_store::ReadError;

use super::proto::{ActorId, Change, ChangeHash};
use crate::{
    log::proto::{
        change::op::read_op,
        entry::Collection,
        id::{EntryId, Position},
        map::Feeds as _,
        store::{self, BranchFilter},
        time::Hybrid,
    },
    replication::Space,
};

/// A stored change of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revision {
    /// The hash that identifies the change in versions.
    pub change: ChangeHash,
    /// The entry that carries the change.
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
    /// a forked feed.
    pub counts: bool,
}

pub(super) fn read(space: &Space, document: &Collection) -> Result<Vec<Revision>, ReadError> {
    let (store, names) = (space.storage(), space.feeds());
    let (mut all, mut counting) = (Vec::new(), BranchFilter::default());
    for found in store::changes(store, document, Position::ZERO) {
        let (_, local, tip) = found?;
        let Some(entry) = store::entry(store, local, tip)? else { continue };
        let (header, feed) = (entry.header(), names.feed(local));
        let counts = counting.counts(store, local, header)?;
        for (of, op) in entry.payload().ops() {
            let Some((slot, chunk)) = read_op(op).filter(|_| of == document) else { continue };
            let actor = ActorId::of(&space.id(), document, &feed, slot);
            let Ok(change) = Change::decode(chunk, &actor) else { continue };
            all.push(Revision {
                change: change.hash,
                entry: header.id(),
                author: feed.author,
                time: header.time(),
                operations: change.rows.len(),
                deps: change.deps,
                counts,
            });
        }
    }
    Ok(all)
}
