//! Positions that are stable under concurrent edits.
//!
//! An anchor sits before or after a list element or text character, identified by its id. The
//! anchor moves with the element, and stays in place if the element is deleted. An anchor at the
//! start or end of an object may have no element.
//!
//! | bytes | field |
//! |---|---|
//! | 1 | 1 |
//! | 1 | 0 after, 1 before; + 2 if the object isn't the root, + 4 if there is an element |
//! | 20 | the object, unless it is the root: number, actor |
//! | 20 | the element, if any: number, actor |
//!
//! Integers are big endian. Anchors are shared in presence updates and links, so they are untrusted
//! input: malformed bytes fail to decode, and an anchor that refers to nothing has no
//! [position](super::view::View::position).

use aether_core::wire::{Reader, WireError, Writer};

use super::{
    ActorId,
    content::{ObjId, OpRef},
};

const VERSION: u8 = 1;
const BEFORE: u8 = 1;
const MADE: u8 = 2;
const ELEMENT: u8 = 4;

/// The neighbouring element that an anchor is attached to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Bias {
    /// The preceding element: content inserted at the anchor goes after the anchor.
    Before,
    /// The following element: content inserted at the anchor goes before the anchor.
    After,
}

/// A position in a list or text. It moves with its element, and stays in place if that is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Anchor {
    object: ObjId,
    element: Option<OpRef>,
    bias: Bias,
}

impl Anchor {
    pub(super) const fn on(object: ObjId, element: OpRef, bias: Bias) -> Self {
        Self { object, element: Some(element), bias }
    }

    pub(super) const fn at_end(object: ObjId, bias: Bias) -> Self {
        Self { object, element: None, bias }
    }

    /// Returns the list or text that the anchor claims to be in.
    pub const fn object(&self) -> ObjId {
        self.object
    }

    pub(super) const fn element(&self) -> Option<OpRef> {
        self.element
    }

    /// Returns which neighbour the anchor is attached to.
    pub const fn bias(&self) -> Bias {
        self.bias
    }

    /// Encodes the anchor in at most 42 bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(42);
        let made = match self.object {
            ObjId::Root => None,
            ObjId::Made(made) => Some(made),
        };
        let flags = if self.bias == Bias::Before { BEFORE } else { 0 }
            | if made.is_some() { MADE } else { 0 }
            | if self.element.is_some() { ELEMENT } else { 0 };
        writer.u8(VERSION).u8(flags);
        for op in made.iter().chain(&self.element) {
            writer.u32(op.counter).array(&op.actor.0);
        }
        writer.finish()
    }

    /// Decodes the output of [`to_bytes`](Self::to_bytes). Returns `None` for anything else.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let anchor = Self::read(&mut reader).ok().flatten()?;
        reader.end().ok()?;
        Some(anchor)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Option<Self>, WireError> {
        let (version, flags) = (reader.u8()?, reader.u8()?);
        if version != VERSION || flags > BEFORE | MADE | ELEMENT {
            return Ok(None);
        }
        let mut op = |flag| {
            (flags & flag != 0)
                .then(|| Ok(OpRef { counter: reader.u32()?, actor: ActorId(reader.array()?) }))
                .transpose()
        };
        let object = op(MADE)?.map_or(ObjId::Root, ObjId::Made);
        let element = op(ELEMENT)?;
        let bias = if flags & BEFORE != 0 { Bias::Before } else { Bias::After };
        Ok(Some(Self { object, element, bias }))
    }
}
