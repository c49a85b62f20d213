//! Showing autosurgeon the defaults of absent fields as if the document had them.

use std::collections::BTreeMap;

use super::merged::Shown;
use crate::documents::proto::{
    ActorId,
    body::{Body, Settings},
    content::{Content, ObjId, OpRef, TextUnit},
    edit::EditError,
    migration::{Gaps, Slot},
    view::ViewError,
    weight::DEFAULT_LIMIT,
};

/// The actor of scratch documents. No real one has it, since actors are hashes.
pub(super) const SCRATCH: ActorId = ActorId([0xff; 16]);

/// Returns an empty document whose objects can be told from those of any real one.
pub(super) fn scratch() -> Body {
    Body::new(Settings { actor: SCRATCH, unit: TextUnit::default(), limit: DEFAULT_LIMIT })
}

/// The defaults of a document's absent fields, held in a scratch document.
pub(super) struct Defaults {
    pub(super) gaps: Gaps,
    pub(super) body: Body,
    /// The root key of each field's default. Equal defaults share one.
    keys: BTreeMap<Slot, String>,
}

impl Defaults {
    /// Returns `None` if no field is absent.
    pub(super) fn of(gaps: &Gaps) -> Result<Option<Self>, EditError> {
        if gaps.is_empty() {
            return Ok(None);
        }
        let mut body = scratch();
        let mut distinct = Vec::<&Content>::new();
        let mut keys = BTreeMap::new();
        for (slot, gap) in gaps {
            let known = distinct.iter().position(|other| **other == gap.default);
            let key = known.unwrap_or(distinct.len()).to_string();
            if known.is_none() {
                body.edit(|edit| edit.put_content(ObjId::Root, key.as_str(), &gap.default))?;
                body.commit(0).map_err(|_| EditError::TooLarge)?;
                distinct.push(&gap.default);
            }
            keys.insert(slot.clone(), key);
        }
        Ok(Some(Self { gaps: gaps.clone(), body, keys }))
    }

    /// Returns a field's default, if the field is absent.
    pub(super) fn content(&self, slot: &Slot) -> Option<&Content> {
        self.gaps.get(slot).map(|gap| &gap.default)
    }

    /// Like [`content`](Self::content), as a value of the scratch document.
    pub(super) fn get(&self, slot: &Slot) -> Result<Option<Shown>, ViewError> {
        let Some(key) = self.keys.get(slot) else { return Ok(None) };
        let view = self.body.view()?;
        view.object(ObjId::Root)?.at_key(key).map_or(Ok(None), |values| Shown::of(&view, values))
    }

    /// Returns an id that no object has.
    pub(super) const fn stand_in() -> ObjId {
        ObjId::Made(OpRef { counter: 1 << 30, actor: SCRATCH })
    }

    /// Whether an object is part of a default.
    pub(super) fn holds(object: ObjId) -> bool {
        matches!(object, ObjId::Made(made) if made.actor == SCRATCH)
    }
}
