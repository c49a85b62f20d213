//! Listing a map in the [directory] of its space.

use std::sync::atomic::{AtomicBool, Ordering};

use aether_store::ReadError;

use crate::{
    log::proto::{
        directory::{self, MAP_WRITERS, MAPS},
        map::{self, Action, Edit},
    },
    replication::{Space, WriteFailed},
};

/// The prefix of the maps that Aether keeps for itself, which aren't listed.
const RESERVED: &str = "aether ";

/// A map's name, which the clones of a handle share.
pub(super) struct MapName {
    name: String,
    needs_listing: AtomicBool,
}

impl MapName {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), needs_listing: AtomicBool::new(!name.starts_with(RESERVED)) }
    }

    /// Lists the name, unless this node has, or it is too long. This takes an entry of its own,
    /// since the name would keep any value beside it from being compacted.
    pub(super) async fn list(&self, space: &Space) -> Result<(), WriteFailed> {
        if !self.needs_listing.load(Ordering::Relaxed) {
            return Ok(());
        }
        // If the store can't be read, the write reports it.
        if let Ok(Some(edit)) = self.listing(space) {
            space.edit(vec![edit]).await?;
        }
        self.needs_listing.store(false, Ordering::Relaxed);
        Ok(())
    }

    fn listing(&self, space: &Space) -> Result<Option<Edit>, ReadError> {
        let insert = |set, key: &[u8]| Edit::new(set, key, Action::Put(Vec::new())).ok();
        let Some(first) = insert(*MAPS, self.name.as_bytes()) else { return Ok(None) };
        let listed = map::get(&MAPS, first.key(), space.storage(), space.feeds())?;
        if listed.is_empty() {
            return Ok(Some(first));
        }
        let author = space.node().secret_key().public();
        let key = [first.key(), &author.as_bytes()[..]].concat();
        let has_listed = listed.iter().any(|value| value.entry.feed.author == author)
            || directory::contains(space.storage(), &MAP_WRITERS, &key)?;
        Ok(if has_listed { None } else { insert(*MAP_WRITERS, &key) })
    }
}
