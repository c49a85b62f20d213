//! Showing autosurgeon the defaults of absent fields as if the document had them.

use std::collections::BTreeMap;

use crate::documents::proto::{
    ActorId,
    body::{Body, Settings},
    content::{Content, ObjId, OpRef, TextUnit},
    edit::EditError,
    migration::{Gaps, Slot},
    weight::DEFAULT_LIMIT,
};

/// The actor of scratch documents. No real one has it, since actors are hashes.
const SCRATCH: ActorId = ActorId([0xff; 16]);

/// Returns an empty document whose objects can be told from those of any real one.
pub(super) fn scratch() -> Body {
    Body::new(Settings { actor: SCRATCH, unit: TextUnit::default(), limit: DEFAULT_LIMIT })
}

/// The defaults of a document's absent fields, held in a scratch document.
pub(super) struct Defaults {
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
        Ok(Some(Self { body, keys }))
    }

    /// Returns the root key of a field's default, if the field is absent.
    pub(super) fn key(&self, slot: &Slot) -> Option<&str> {
        self.keys.get(slot).map(String::as_str)
    }

    /// Returns the id for an object that a skipped write would have created in a default.
    pub(super) fn stand_in() -> automerge::ObjId {
        OpRef { counter: 1 << 30, actor: SCRATCH }.to_automerge()
    }

    /// Whether an object is part of a default.
    pub(super) fn holds(object: &automerge::ObjId) -> bool {
        matches!(ObjId::of(object), Some(ObjId::Made(made)) if made.actor == SCRATCH)
    }
}
