//! Who made a document's changes: a node, or one of its guests.

use std::collections::BTreeMap;

use aether_mesh::identity::peer_id;
use aether_store::ReadError;

use super::{Document, DocumentError, names::blocking};
use crate::{
    log::proto::{
        change::{
            ActorId, ChangeHash, byline,
            outline::{changes_in, ops_in},
        },
        entry::Collection,
        store,
    },
    maps::Author,
    replication::Space,
};

/// A change with its author. See [`Document::authors`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Authorship {
    /// The change.
    pub change: ChangeHash,
    /// Its Automerge actor.
    pub actor: ActorId,
    /// The number of its first operation.
    pub start_op: u64,
    /// Who made it.
    pub author: Author,
}

impl Document {
    /// Returns a handle whose edits are a guest's: somebody who has no node, and uses this one.
    /// They count as this node's in all else.
    #[must_use]
    pub fn for_guest(mut self, guest: Option<&str>) -> Self {
        self.guest = guest.map(Into::into);
        self
    }

    /// Returns the author of each stored change, by actor and operation. Reads the whole history.
    ///
    /// # Errors
    /// The document was deleted, or can't be read.
    pub async fn authors(&self) -> Result<Vec<Authorship>, DocumentError> {
        let listing = self.listing.clone();
        blocking(&self.space, move |space| {
            listing.check_present()?;
            Ok(read(space, listing.collection)?)
        })
        .await
    }
}

fn read(space: &Space, document: Collection) -> Result<Vec<Authorship>, ReadError> {
    let mut guests = BTreeMap::new();
    let mut signers = BTreeMap::new();
    store::visit_entries(space.storage(), document, |_, entry, _| {
        let node = entry.header().author();
        for (change, guest) in ops_in(entry, document).filter_map(byline::read_op) {
            guests.entry((node, change)).or_insert_with(|| Author::guest_name(guest));
        }
        for (change, _) in changes_in(entry, document) {
            signers.entry((change.actor, change.start_op, change.hash)).or_insert(node);
        }
    })?;
    let all = signers.into_iter().map(|((actor, start_op, change), node)| {
        let guest = guests.remove(&(node, byline::prefix(&change)));
        Authorship { change, actor, start_op, author: Author { node: peer_id(&node), guest } }
    });
    Ok(all.collect())
}
