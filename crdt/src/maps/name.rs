//! Listing a map in the [directory] of its space.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::{
    log::proto::{
        directory::{self, MAPS},
        map::{Action, Edit},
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

    /// Lists the name, unless it is listed or too long. This takes an entry of its own, since the
    /// name would keep any value beside it from being compacted.
    pub(super) async fn list(&self, space: &Space) -> Result<(), WriteFailed> {
        if !self.needs_listing.load(Ordering::Relaxed) {
            return Ok(());
        }
        // If the store can't be read, the write reports it.
        if let Ok(edit) = Edit::new(*MAPS, self.name.as_bytes(), Action::Put(Vec::new()))
            && !directory::contains(space.storage(), &MAPS, edit.key()).unwrap_or(false)
        {
            space.edit(vec![edit]).await?;
        }
        self.needs_listing.store(false, Ordering::Relaxed);
        Ok(())
    }
}
