//! The pins that keep a site's published folders in the node's blob store.

use std::collections::BTreeSet;

use aether_core::BlobId;
use aether_mesh::{
    Blobs,
    blobs::{PinError, PinScope},
};

/// The pins of one site.
#[derive(Clone)]
pub(super) struct Pins {
    blobs: Blobs,
    name: String,
}

impl Pins {
    pub(super) fn new(blobs: Blobs, site: &str) -> Self {
        Self { blobs, name: site.replace('.', "-").to_ascii_lowercase() }
    }

    pub(super) fn folders(&self) -> BTreeSet<BlobId> {
        self.blobs.pins().iter().filter(|pin| pin.name == self.name).map(|pin| pin.id).collect()
    }

    pub(super) async fn pin(&self, root: BlobId) -> Result<(), PinError> {
        self.blobs.pin(root, &self.name, PinScope::Collection).await.map(drop)
    }
}

/// Unpins and deletes the folders that a site no longer wants.
pub(super) struct Sweeper {
    pins: Pins,
    /// The wanted folders, when all others were last unpinned.
    kept: Option<BTreeSet<BlobId>>,
    /// The folders that are unpinned, and not deleted yet.
    released: BTreeSet<BlobId>,
}

impl Sweeper {
    pub(super) const fn new(pins: Pins) -> Self {
        Self { pins, kept: None, released: BTreeSet::new() }
    }

    /// Unpins all other folders. The next call makes up for a failure.
    pub(super) async fn unpin_except(&mut self, wanted: &BTreeSet<BlobId>) {
        if self.kept.as_ref() == Some(wanted) {
            return;
        }
        for root in self.pins.folders().difference(wanted) {
            if self.pins.blobs.unpin(*root, &self.pins.name).await.is_err() {
                return;
            }
            self.released.insert(*root);
        }
        self.kept = Some(wanted.clone());
    }

    /// Deletes the released folders, once the wanted ones are pinned. Until then, the files that
    /// they share may have no pin.
    pub(super) async fn delete_except(&mut self, wanted: &BTreeSet<BlobId>) {
        if self.released.is_empty() || !wanted.is_subset(&self.pins.folders()) {
            return;
        }
        let roots = &std::mem::take(&mut self.released) - wanted;
        let store = self.pins.blobs.store().clone();
        let delete = move || {
            for root in roots {
                let list = store.collection(&root).unwrap_or_default();
                for id in list.iter().map(|(_, file)| file.id).chain([root]) {
                    // What is pinned or being read stays, until its room is needed.
                    let _ = store.remove(&id);
                }
            }
        };
        let _ = aether_task::spawn_blocking(delete).await;
    }
}
