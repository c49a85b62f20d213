//! Typed updates, and the creation of the fields that migrations add.

use aether_core::Time;
use autosurgeon::{Hydrate, Reconcile};

use super::{Document, Origin, Output};
use crate::{
    documents::proto::{
        ChangeHash,
        body::{Broken, Committed},
        content::ObjId,
        edit::EditError,
        migration::{self, Gaps},
        template::Template,
        typed::{Unwritten, Update},
    },
    log::proto::time::Wall,
};

impl Document {
    /// Edits the document as an application type, with a template's [migrations](migration). Only
    /// what the closure modifies is written. Returns `None` while unloaded.
    pub fn update<T: Hydrate + Reconcile, R>(
        &mut self,
        now: Time,
        wall: Wall,
        template: &Template,
        modify: impl FnOnce(&mut T) -> Result<R, EditError>,
    ) -> Option<Result<R, EditError>> {
        self.update_at(now, wall, template, ObjId::Root, modify)
    }

    /// Like [`update`](Self::update), for one object of the document.
    pub fn update_at<T: Hydrate + Reconcile, R>(
        &mut self,
        now: Time,
        wall: Wall,
        template: &Template,
        object: ObjId,
        modify: impl FnOnce(&mut T) -> Result<R, EditError>,
    ) -> Option<Result<R, EditError>> {
        self.deriving(template, |document, derived| {
            let (update, mut value) =
                Update::read(document.body.as_mut().ok_or(Broken)?, template, object)?;
            let result = modify(&mut value)?;
            let mut plain = Gaps::new();
            // Each round creates the modified fields of one more level.
            loop {
                let written = document.edit(now, wall, |edit| update.write(edit, &value, &plain));
                match written.ok_or(Broken)? {
                    Ok(()) | Err(Unwritten::Unchanged) => return Ok(result),
                    Err(Unwritten::Failed(error)) => return Err(error),
                    Err(Unwritten::Lacks(gaps)) => plain.extend(document.derive(gaps, derived)?),
                }
            }
        })
    }

    /// Creates the absent lists, texts, maps and counters of a template's [migrations](migration).
    /// Returns `None` while unloaded.
    pub fn migrate(
        &mut self,
        now: Time,
        wall: Wall,
        template: &Template,
    ) -> Option<Result<(), EditError>> {
        self.deriving(template, |document, derived| {
            loop {
                let mut gaps = template.fields.gaps(&document.view().ok_or(Broken)?)?;
                gaps.retain(|_, gap| migration::is_mergeable(&gap.initial));
                if gaps.is_empty() {
                    return Ok(());
                }
                for ((map, key), gap) in document.derive(gaps, derived)? {
                    let put =
                        document.edit(now, wall, |edit| edit.put_content(map, key, &gap.initial));
                    put.ok_or(Broken)??;
                }
            }
        })
    }

    /// Runs work that may derive changes. No remote change is applied meanwhile, since a value that
    /// was read before it would overwrite it.
    fn deriving<R>(
        &mut self,
        template: &Template,
        work: impl FnOnce(&mut Self, &mut Vec<ChangeHash>) -> Result<R, EditError>,
    ) -> Option<Result<R, EditError>> {
        self.catch_up();
        if self.body.as_ref()?.taken() > 0 && !template.fields.is_empty() {
            self.settle();
        }
        let mut derived = Vec::new();
        let result = work(self, &mut derived);
        self.release(derived);
        Some(result)
    }

    /// Fills gaps with derived changes, and adds those to `derived`. Returns the other gaps.
    fn derive(&mut self, gaps: Gaps, derived: &mut Vec<ChangeHash>) -> Result<Gaps, Broken> {
        if gaps.values().all(|gap| gap.cause == migration::Cause::Type) {
            return Ok(gaps);
        }
        self.flush();
        let body = self.body.as_mut().ok_or(Broken)?;
        let mut rest = Gaps::new();
        for (slot, gap) in gaps {
            if let Some((actor, bytes)) = migration::derive(body, &slot, &gap)
                && body.index().written_by(&actor) == 0
                && let Ok(hash) = body.take(&bytes, &actor, |_| true)
            {
                self.outputs.push_back(Output::Append(actor, Committed { hash, bytes }));
                derived.push(hash);
            } else {
                rest.insert(slot, gap);
            }
        }
        self.outputs.push_back(Output::Patches(Origin::Local, body.apply()?));
        Ok(rest)
    }
}
