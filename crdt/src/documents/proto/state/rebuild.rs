//! Rebuilding a document to remove applied changes.

use std::collections::BTreeSet;

use super::{Document, Origin, Output, waiting::WaitingChange};
use crate::documents::proto::{
    ActorId, Change, ChangeHash,
    body::{Body, Broken, Committed},
};

impl Document {
    /// Removes changes whose log entries were invalidated. Changes that depend on them are removed
    /// too, and are buffered until those dependencies return. A change that becomes valid again
    /// must be [received](Self::receive) again.
    ///
    /// If a local change is removed, later edits use `fresh`, an unused actor id, because the old
    /// actor's next change would have to depend on the removed one. Returns whether the actor
    /// changed. If any removed change had been applied, this costs as much as reapplying all
    /// remaining changes.
    pub fn set_aside(&mut self, gone: &BTreeSet<ChangeHash>, fresh: ActorId) -> bool {
        for hash in gone {
            self.remove_waiting(hash);
            self.void.remove(hash);
        }
        let applied = |body: &Body| gone.iter().any(|hash| body.index().contains(hash));
        if !self.body.as_ref().is_some_and(applied) {
            return false;
        }
        self.settle();
        match self.rebuild(gone, fresh) {
            Some(Ok(fresh)) => fresh,
            Some(Err(Broken)) => {
                self.on_broken();
                false
            }
            None => false,
        }
    }

    /// Replaces the set of valid changes. Applied changes outside the set are
    /// [removed](Self::set_aside), and rejected and waiting changes are forgotten. All valid
    /// changes must then be [received](Self::receive) again.
    pub fn recount(
        &mut self,
        counts: impl Fn(&ChangeHash, &ActorId) -> bool,
        fresh: ActorId,
    ) -> bool {
        let gone = self.forget_uncounted(counts);
        self.set_aside(&gone, fresh)
    }

    /// Forgets the rejected and waiting changes, and returns the applied ones that don't count.
    pub(super) fn forget_uncounted(
        &mut self,
        counts: impl Fn(&ChangeHash, &ActorId) -> bool,
    ) -> BTreeSet<ChangeHash> {
        self.settle();
        for hash in self.waiting.keys().copied().collect::<Vec<_>>() {
            self.remove_waiting(&hash);
        }
        self.void.clear();
        self.make_ready();
        let applied = self.body.iter().flat_map(|body| body.index().changes());
        applied.filter(|(hash, actor)| !counts(hash, actor)).map(|(hash, _)| *hash).collect()
    }

    fn rebuild(
        &mut self,
        gone: &BTreeSet<ChangeHash>,
        fresh: ActorId,
    ) -> Option<Result<bool, Broken>> {
        let body = self.body.as_mut()?;
        let changes = match body.changes() {
            Ok(changes) => changes,
            Err(broken) => return Some(Err(broken)),
        };
        let own = body.settings().actor;
        let (mut aside, mut kept, mut dependents) = (gone.clone(), Vec::new(), Vec::new());
        let mut is_own = false;
        for (actor, Committed { hash, bytes }) in changes {
            let Ok(Change { deps, .. }) = Change::decode(&bytes, &actor) else {
                return Some(Err(Broken));
            };
            let itself = aside.contains(&hash);
            if !itself && !deps.iter().any(|dep| aside.contains(dep)) {
                kept.push((actor, bytes));
                continue;
            }
            is_own |= actor == own;
            aside.insert(hash);
            if !itself {
                let uncovered = BTreeSet::new();
                dependents.push((hash, WaitingChange { actor, bytes, deps, uncovered }));
            }
        }
        if is_own {
            self.config.settings.actor = fresh;
        }
        let mut new = Body::new(self.config.settings);
        for (actor, bytes) in kept {
            // The change's dependencies are the same as before, so validation gives the same
            // result.
            if new.take(&bytes, &actor, |_| true).is_err() {
                return Some(Err(Broken));
            }
        }
        let diff = new.apply_quietly().and_then(|()| new.differences(body));
        let patches = match diff {
            Ok(patches) => patches,
            Err(broken) => return Some(Err(broken)),
        };
        self.body = Some(new);
        self.outputs.push_back(Output::Patches(Origin::Rebuilt, patches));
        for (hash, waiting) in dependents {
            self.defer(hash, waiting);
        }
        Some(Ok(is_own))
    }
}
