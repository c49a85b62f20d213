//! Forking a body.

use super::{ActorId, Body, Broken, ChangeHash, Core, guarded, patches, to_automerge};
use crate::documents::proto::patch::Patch;

impl Body {
    /// Forks the document, optionally at the given heads. Returns `None` if a head is unknown.
    ///
    /// # Panics
    /// If local edits are pending, or accepted changes haven't been applied.
    pub(in super::super) fn fork(&self, at: Option<&[ChangeHash]>) -> Result<Option<Self>, Broken> {
        assert!(self.accepted.is_empty(), "accepted changes must be applied first");
        let document = match &self.core {
            Core::Idle(document) => document,
            Core::Broken => return Err(Broken),
            Core::Open(_) => panic!("pending local edits must be committed first"),
        };
        let Some(heads) = at else {
            let document = guarded(|| document.clone())?;
            let (core, indexed) = (Core::Idle(document), self.indexed.clone());
            return Ok(Some(Self { core, indexed, ..Self::new(self.settings) }));
        };
        let heads: Vec<_> = heads.iter().map(to_automerge).collect();
        let indexed = |hash| document.get_change_meta_by_hash(hash).is_some();
        if !guarded(|| heads.iter().all(indexed))? {
            return Ok(None);
        }
        let forked = guarded(|| {
            let mut fork = document.fork_at(&heads).ok()?;
            // Forking assigns a random actor.
            fork.set_actor(self.settings.actor.0.into());
            Some(fork)
        });
        Ok(Some(Self::of(forked?.ok_or(Broken)?, self.settings)))
    }

    /// Sets the actor for future edits.
    ///
    /// # Panics
    /// If local edits are pending.
    pub(in super::super) fn write_as(&mut self, actor: ActorId) -> Result<(), Broken> {
        let mut document = self.take_document()?;
        guarded(|| {
            document.set_actor(actor.0.into());
        })?;
        self.core = Core::Idle(document);
        self.settings.actor = actor;
        Ok(())
    }

    /// Returns the patches from the given heads to the current state.
    ///
    /// # Panics
    /// If local edits are pending, or accepted changes haven't been applied.
    pub(in super::super) fn differences_since(
        &self,
        heads: &[ChangeHash],
    ) -> Result<Vec<Patch>, Broken> {
        assert!(self.accepted.is_empty(), "accepted changes must be applied first");
        let Some(before) = self.view_at(heads)? else { return Err(Broken) };
        let touched = patches::all_visible(&before, &self.view()?)?;
        patches::Baseline::in_view(&before, touched)?.diff(self)
    }
}
