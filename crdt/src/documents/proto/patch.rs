//! Patches: incremental updates for code that displays a document.
//!
//! *Invariant*: applying all patches in order with [`Content::apply`] turns the previous
//! [content](super::view::View::content) into the current one. Local edits emit patches directly;
//! patches for remote changes are computed by comparing the state before and after.

use std::collections::BTreeMap;

use super::{
    Kind,
    content::{Content, Mark, Node, ObjId, PLACEHOLDER, Prop, Scalar, TextUnit},
};

/// An update to one object.
#[derive(Clone, Debug, PartialEq)]
pub struct Patch {
    /// The object.
    pub object: ObjId,
    /// The path from the root: each ancestor and the key or index in it.
    pub path: Vec<(ObjId, Prop)>,
    /// The update.
    pub action: PatchAction,
}

/// An update to an object. A new object starts empty; its content follows in separate patches.
#[derive(Clone, Debug, PartialEq)]
pub enum PatchAction {
    /// A value was set at a key or index.
    Put {
        /// The key or index.
        prop: Prop,
        /// The new value.
        node: Node,
        /// Whether there are concurrent values. See
        /// [`View::conflicts`](super::view::View::conflicts).
        conflict: bool,
    },
    /// Elements were inserted into a list, or blocks into a text.
    Insert {
        /// The index of the first inserted element.
        index: usize,
        /// The inserted elements, each with whether it has conflicts.
        nodes: Vec<(Node, bool)>,
    },
    /// Characters were inserted into a text.
    Splice {
        /// The index of the first inserted character.
        index: usize,
        /// The characters.
        text: String,
        /// The marks that the characters share.
        marks: BTreeMap<String, Scalar>,
    },
    /// A key was deleted.
    DeleteKey {
        /// The key.
        key: String,
    },
    /// Elements or units of text were deleted.
    DeleteRange {
        /// The start of the deleted range.
        index: usize,
        /// The length of the deleted range.
        length: usize,
    },
    /// A counter was incremented.
    Increment {
        /// The key or index.
        prop: Prop,
        /// The amount added.
        by: i64,
    },
    /// A concurrent value was set, but the current value still wins.
    Conflict {
        /// The key or index.
        prop: Prop,
    },
    /// Marks were set, or removed if their value is null.
    Marks(Vec<Mark>),
}

/// A patch doesn't match the content it is applied to: it was computed for other content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the patch does not match the content it is applied to")]
pub struct PatchMismatch;

impl Content {
    /// Applies a patch to the root's content. Marks and block attributes are ignored. A text is
    /// scanned from its start.
    pub fn apply(&mut self, patch: &Patch, unit: TextUnit) -> Result<(), PatchMismatch> {
        let mut object = self;
        for (_, prop) in &patch.path {
            object = match (object, prop) {
                (Self::Map(map), Prop::Key(key)) => map.get_mut(key).ok_or(PatchMismatch)?,
                (Self::List(list), Prop::Index(index)) => {
                    list.get_mut(*index).ok_or(PatchMismatch)?
                }
                (Self::Text(_), Prop::Index(_)) => return Ok(()),
                _ => return Err(PatchMismatch),
            };
        }
        match object {
            Self::Map(map) => in_map(map, &patch.action),
            Self::List(list) => in_list(list, &patch.action),
            Self::Text(text) => in_text(text, &patch.action, unit),
            Self::Scalar(_) => Err(PatchMismatch),
        }
    }

    fn add(&mut self, by: i64) -> Result<(), PatchMismatch> {
        let Self::Scalar(Scalar::Counter(counter)) = self else { return Err(PatchMismatch) };
        *counter = counter.checked_add(by).ok_or(PatchMismatch)?;
        Ok(())
    }

    /// Returns the object kind, or `None` for a scalar.
    pub const fn kind(&self) -> Option<Kind> {
        match self {
            Self::Scalar(_) => None,
            Self::Map(_) => Some(Kind::Map),
            Self::List(_) => Some(Kind::List),
            Self::Text(_) => Some(Kind::Text),
        }
    }
}

fn in_map(map: &mut BTreeMap<String, Content>, action: &PatchAction) -> Result<(), PatchMismatch> {
    match action {
        PatchAction::Put { prop: Prop::Key(key), node, .. } => {
            map.insert(key.clone(), node.to_shallow());
        }
        PatchAction::DeleteKey { key } => {
            map.remove(key).ok_or(PatchMismatch)?;
        }
        PatchAction::Increment { prop: Prop::Key(key), by } => {
            map.get_mut(key).ok_or(PatchMismatch)?.add(*by)?;
        }
        PatchAction::Conflict { prop: Prop::Key(key) } if map.contains_key(key) => {}
        _ => return Err(PatchMismatch),
    }
    Ok(())
}

fn in_list(list: &mut Vec<Content>, action: &PatchAction) -> Result<(), PatchMismatch> {
    match action {
        PatchAction::Put { prop: Prop::Index(index), node, .. } => {
            *list.get_mut(*index).ok_or(PatchMismatch)? = node.to_shallow();
        }
        PatchAction::Insert { index, nodes } if *index <= list.len() => {
            list.splice(index..index, nodes.iter().map(|(node, _)| node.to_shallow()));
        }
        PatchAction::DeleteRange { index, length } => {
            let end = index.checked_add(*length).filter(|end| *end <= list.len());
            list.drain(*index..end.ok_or(PatchMismatch)?);
        }
        PatchAction::Increment { prop: Prop::Index(index), by } => {
            list.get_mut(*index).ok_or(PatchMismatch)?.add(*by)?;
        }
        PatchAction::Conflict { prop: Prop::Index(index) } if *index < list.len() => {}
        _ => return Err(PatchMismatch),
    }
    Ok(())
}

fn in_text(text: &mut String, action: &PatchAction, unit: TextUnit) -> Result<(), PatchMismatch> {
    let byte = |text: &str, index| unit.to_byte(text, index).ok_or(PatchMismatch);
    match action {
        PatchAction::Splice { index, text: more, .. } => {
            text.insert_str(byte(text, *index)?, more);
        }
        PatchAction::Insert { index, nodes } => {
            let blocks: String = nodes.iter().map(|_| PLACEHOLDER).collect();
            text.insert_str(byte(text, *index)?, &blocks);
        }
        PatchAction::DeleteRange { index, length } => {
            let end = index.checked_add(*length).ok_or(PatchMismatch)?;
            let range = byte(text, *index)?..byte(text, end)?;
            text.replace_range(range, "");
        }
        PatchAction::Marks(_) | PatchAction::Conflict { .. } => {}
        _ => return Err(PatchMismatch),
    }
    Ok(())
}
