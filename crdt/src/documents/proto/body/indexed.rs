//! The validation index over a document's changes, built on first use.

use std::collections::BTreeSet;

use automerge::Automerge;

use super::{Body, Broken, Core, guarded, removals::Removals};
use crate::documents::proto::{ActorId, Change, ChangeHash, Index, VoidReason, content::ObjId};

/// State derived from all changes of a document.
#[derive(Clone, Debug, Default)]
pub(super) struct Indexed {
    index: Index,
    removals: Removals,
    /// The counter of the document's last operation, excluding pending operations.
    last_op: u32,
}

/// The empty index that is returned for a broken document.
static EMPTY_INDEX: Index = Index::new();

impl Indexed {
    /// Validates and indexes all changes of a document that this node accepted earlier.
    fn of(document: &Automerge) -> Result<Self, Broken> {
        let mut indexed = Self::default();
        for change in guarded(|| document.get_changes(&[]))? {
            let actor = change.actor_id().to_bytes().try_into().map(ActorId).map_err(|_| Broken)?;
            let change = Change::decode(change.raw_bytes(), &actor).map_err(|_| Broken)?;
            // These changes passed the causality check on arrival and their dependencies can't
            // change, so validation gives the same result.
            let last_op = indexed.accept(&change, u64::MAX, |_| true).map_err(|_| Broken)?;
            indexed.advance_to(last_op.unwrap_or(0));
        }
        Ok(indexed)
    }

    /// Validates and adds a change. Returns its last operation number, or `None` for a duplicate.
    pub(super) fn accept(
        &mut self,
        change: &Change<'_>,
        limit: u64,
        covers: impl Fn(&ChangeHash) -> bool,
    ) -> Result<Option<u32>, VoidReason> {
        let last_op = self.index.accept(change, limit, covers)?;
        if last_op.is_some() {
            self.removals.add(change, &self.index);
        }
        Ok(last_op)
    }

    pub(super) const fn last_op(&self) -> u32 {
        self.last_op
    }

    /// Records that the document now contains operation number `op`.
    pub(super) fn advance_to(&mut self, op: u32) {
        self.last_op = self.last_op.max(op);
    }
}

impl Body {
    /// Returns the index of all accepted changes, applied or not. Empty if the document is
    /// [broken](Self::is_broken).
    ///
    /// The first call after a [load](Self::load) validates all changes. That takes one to two times
    /// as long as the load, and peaks at about 300 bytes per unit of
    /// [weight](crate::proto::document::weight).
    pub fn index(&self) -> &Index {
        self.indexed().map_or(&EMPTY_INDEX, |indexed| &indexed.index)
    }

    /// Returns the objects that were removed without knowledge of a write to them.
    pub(in super::super) fn removed_unseen(&self) -> BTreeSet<ObjId> {
        self.indexed().map(|all| all.removals.with_unseen_writes(&all.index)).unwrap_or_default()
    }

    /// Builds the index if necessary, so that later calls are fast.
    pub fn make_ready(&self) {
        // A failure surfaces when the index is needed.
        let _ = self.indexed();
    }

    pub(super) fn last_op(&self) -> u32 {
        self.indexed().map_or(0, |indexed| indexed.last_op())
    }

    pub(super) fn indexed(&self) -> Result<&Indexed, Broken> {
        let indexed = self.indexed.get_or_init(|| match &self.core {
            Core::Idle(document) => Indexed::of(document),
            // The index is always built before a transaction is opened.
            Core::Open(_) | Core::Broken => Err(Broken),
        });
        indexed.as_ref().map_err(|broken| *broken)
    }

    pub(super) fn indexed_mut(&mut self) -> Result<&mut Indexed, Broken> {
        self.indexed()?;
        self.indexed.get_mut().and_then(|indexed| indexed.as_mut().ok()).ok_or(Broken)
    }
}
