//! Undo and redo of one author's own edits in the presence of concurrent edits.
//!
//! An edit records the inverse of each step using element and operation ids. Unlike positions,
//! these ids are stable under concurrent edits. An undo is an ordinary edit, rebased onto the
//! current state:
//!
//! | step | undo |
//! |---|---|
//! | inserted characters or elements | deletes those that remain, but nothing between them, and no element that another author has written to since |
//! | deleted characters or elements | reinserts them in place with their marks; an object gets its current content, including other authors' edits |
//! | put a value at a key or index | restores the previous value or deletes the key, unless the value was overwritten |
//! | added to a counter | subtracts, if it is still the same counter |
//! | set or removed a mark | restores the previous value wherever ours is still visible |
//!
//! The steps of an undo are recorded the same way, and redo reverts them. Recreated content has a
//! new id, so the old id becomes an alias through which older steps find it.
//!
//! *Invariants*: undo never deletes or overwrites another author's writes. Without other authors,
//! undoing all edits restores the initial state and redoing them restores the final state.
//!
//! *Limitations*: if two authors delete the same text and both undo, it appears twice. Undoing the
//! creation of an object hides other authors' writes in it until redo. Of conflicting values, only
//! the winner is restored. Recreated content is attributed to the undoing author, and anchors on
//! the old content don't move to it. A history lasts as long as its handle.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::Time;

use super::{
    body::Body,
    content::{Expand, Node, ObjId, OpRef, Scalar},
    edit::{EditError, Edited},
};

/// Maximum number of undo groups in a history. The oldest is evicted first.
pub const MAX_UNITS: usize = 1_000;
/// Maximum number of steps and deleted elements in a history, about 150 bytes each. The oldest undo
/// groups are evicted first. The newest group is never evicted; it holds either a single edit or at
/// most [`MAX_UNIT`] steps.
pub const MAX_STEPS: usize = 1 << 14;
/// Maximum number of steps and deleted elements in an undo group of several edits. An edit that
/// would exceed it starts a new group.
pub const MAX_UNIT: usize = 1 << 10;
/// Maximum number of aliases from deleted content to its recreated copy. A history that needs more
/// is cleared.
pub const MAX_ALIASES: usize = 1 << 16;

/// A location in an object that is stable under concurrent edits.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Place {
    Key(String),
    Element(OpRef),
}

/// A deleted element.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct DeletedItem {
    pub(super) element: OpRef,
    /// The operation that set the element's value.
    pub(super) winner: OpRef,
    pub(super) node: Node,
}

/// A mark on a deleted range, with offsets relative to the start of the range.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct DeletedMark {
    pub(super) start: usize,
    pub(super) end: usize,
    pub(super) name: String,
    pub(super) value: Scalar,
}

/// The elements on either side of a deleted range. Undo reinserts the range between them. The
/// range's tombstones aren't enough, because a neighbour that was itself deleted and restored may
/// end up on the wrong side of them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Neighbours {
    pub(super) before: Option<OpRef>,
    pub(super) after: Option<OpRef>,
}

/// A part of a marked range: its first and last element, and the mark's previous value.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct MarkPart {
    pub(super) first: OpRef,
    pub(super) last: OpRef,
    pub(super) value: Option<Scalar>,
}

/// One step of an edit, recorded with ids that are stable under concurrent edits.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Inverse {
    /// Elements were inserted by `count` consecutive operations.
    Inserted { object: ObjId, first: OpRef, count: u32 },
    /// Adjacent elements were deleted.
    Deleted { object: ObjId, gone: Vec<DeletedItem>, marks: Vec<DeletedMark>, between: Neighbours },
    /// A value was set or deleted.
    Set { object: ObjId, place: Place, new: Option<OpRef>, old: Option<(OpRef, Node)> },
    /// The counter created by operation `counter` was incremented.
    Added { object: ObjId, place: Place, counter: OpRef, by: i64 },
    /// A mark was set, or removed if the value is null.
    Marked { object: ObjId, name: String, value: Scalar, expand: Expand, parts: Vec<MarkPart> },
}

impl Inverse {
    const fn object(&self) -> ObjId {
        match self {
            Self::Inserted { object, .. }
            | Self::Deleted { object, .. }
            | Self::Set { object, .. }
            | Self::Added { object, .. }
            | Self::Marked { object, .. } => *object,
        }
    }

    /// Estimates the number of operations needed to revert the step.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Inserted { count, .. } => *count as usize,
            other => other.cost(),
        }
    }

    fn cost(&self) -> usize {
        match self {
            Self::Deleted { gone, marks, .. } => 1 + gone.len() + marks.len(),
            Self::Marked { parts, .. } => 1 + parts.len(),
            Self::Inserted { .. } | Self::Set { .. } | Self::Added { .. } => 1,
        }
    }
}

/// A mapping from operations to the operations that recreated their content.
///
/// An element's value can be overwritten, so one operation may map to two replacements: one for the
/// element that it inserted, and one for the value that it set.
#[derive(Clone, Debug, Default)]
pub(super) struct Aliases {
    elements: BTreeMap<OpRef, OpRef>,
    values: BTreeMap<OpRef, OpRef>,
}

/// Resolves a chain of aliases. Terminates because each alias points to a later operation.
fn follow(map: &BTreeMap<OpRef, OpRef>, mut op: OpRef) -> OpRef {
    while let Some(next) = map.get(&op) {
        op = *next;
    }
    op
}

impl Aliases {
    const fn new() -> Self {
        Self { elements: BTreeMap::new(), values: BTreeMap::new() }
    }

    fn len(&self) -> usize {
        self.elements.len() + self.values.len()
    }

    /// Makes the element `old` an alias of `new`.
    pub(super) fn add_element(&mut self, old: OpRef, new: OpRef) {
        if old != new {
            self.elements.insert(old, new);
        }
    }

    /// Makes the value or object set by `old` an alias of the one set by `new`.
    pub(super) fn add_value(&mut self, old: OpRef, new: OpRef) {
        if old != new {
            self.values.insert(old, new);
        }
    }

    pub(super) fn element(&self, op: OpRef) -> OpRef {
        follow(&self.elements, op)
    }

    pub(super) fn value(&self, op: OpRef) -> OpRef {
        follow(&self.values, op)
    }

    pub(super) fn object(&self, object: ObjId) -> ObjId {
        match object {
            ObjId::Root => ObjId::Root,
            ObjId::Made(made) => ObjId::Made(self.value(made)),
        }
    }

    /// Returns the direct replacement of an object, or `None` if it was never recreated.
    pub(super) fn next_object(&self, object: ObjId) -> Option<ObjId> {
        match object {
            ObjId::Root => None,
            ObjId::Made(made) => self.values.get(&made).copied().map(ObjId::Made),
        }
    }
}

/// A group of steps that are undone together.
#[derive(Clone, Debug)]
struct UndoGroup {
    steps: Vec<Inverse>,
    /// The time of the group's last edit.
    at: Time,
}

impl UndoGroup {
    fn cost(&self) -> usize {
        cost(&self.steps)
    }

    /// Appends the steps of another edit, merging consecutive inserts into one step.
    fn extend(&mut self, steps: Vec<Inverse>) {
        for step in steps {
            match (self.steps.last_mut(), &step) {
                (
                    Some(Inverse::Inserted { object, first, count }),
                    Inverse::Inserted { object: into, first: next, count: more },
                ) if object == into
                    && first.actor == next.actor
                    && first.counter.checked_add(*count) == Some(next.counter) =>
                {
                    *count += more;
                }
                _ => self.steps.push(step),
            }
        }
    }
}

fn cost(steps: &[Inverse]) -> usize {
    steps.iter().map(Inverse::cost).sum()
}

/// An author's undo and redo stacks. See the [module](self).
#[derive(Clone, Debug)]
pub struct History {
    pause: Duration,
    undo: VecDeque<UndoGroup>,
    redo: Vec<UndoGroup>,
    aliases: Aliases,
    cost: usize,
    barrier: bool,
}

impl History {
    /// Creates an empty history. Edits to one object are undone together if each follows the
    /// previous one within `pause`. Half a second works well for typing.
    pub const fn new(pause: Duration) -> Self {
        Self {
            pause,
            undo: VecDeque::new(),
            redo: Vec::new(),
            aliases: Aliases::new(),
            cost: 0,
            barrier: true,
        }
    }

    /// Returns the number of groups that can be undone.
    pub fn len(&self) -> usize {
        self.undo.len()
    }

    /// Whether nothing can be undone.
    pub fn is_empty(&self) -> bool {
        self.undo.is_empty()
    }

    /// Returns the number of groups that can be redone.
    pub const fn redoable(&self) -> usize {
        self.redo.len()
    }

    /// Records an edit and clears the redo stack.
    pub fn record(&mut self, now: Time, edited: &Edited) {
        let Some(first) = edited.inverse.first() else { return };
        self.redo.clear();
        let steps = edited.inverse.clone();
        let joins = |group: &UndoGroup| {
            let last = group.steps.last().map(Inverse::object);
            last == Some(first.object())
                && now.since(group.at) <= self.pause
                && group.cost() + cost(&steps) <= MAX_UNIT
        };
        match self.undo.back_mut() {
            Some(group) if !self.barrier && joins(group) => {
                self.cost -= group.cost();
                group.extend(steps);
                group.at = now;
                self.cost += group.cost();
            }
            _ => self.push(UndoGroup { steps, at: now }),
        }
        self.barrier = false;
        self.trim();
    }

    /// Makes the next edit start a new group.
    pub const fn barrier(&mut self) {
        self.barrier = true;
    }

    /// Clears the history, for when the operations that it refers to no longer exist.
    pub fn forget(&mut self) {
        *self = Self::new(self.pause);
    }

    fn push(&mut self, group: UndoGroup) {
        self.cost += group.cost();
        self.undo.push_back(group);
    }

    fn trim(&mut self) {
        while self.undo.len() > MAX_UNITS || (self.cost > MAX_STEPS && self.undo.len() > 1) {
            let oldest = self.undo.pop_front().map_or(0, |group| group.cost());
            self.cost -= oldest;
        }
        if self.aliases.len() > MAX_ALIASES {
            self.forget();
        }
    }

    /// Reverts the last undo group that still has an effect, by editing `body`. Returns `None` if
    /// there is none. On failure nothing changes and the group stays on the stack.
    pub fn undo(&mut self, now: Time, body: &mut Body) -> Result<Option<Edited>, EditError> {
        self.undo_by(now, &mut |steps, aliases| revert_steps(body, steps, aliases))
    }

    /// Like `undo`, but uses `revert` to revert the steps.
    pub(super) fn undo_by(
        &mut self,
        now: Time,
        revert: RevertFn<'_>,
    ) -> Result<Option<Edited>, EditError> {
        while let Some(group) = self.undo.back() {
            let edited = replay(&group.steps, &mut self.aliases, revert)?;
            if let Some(group) = self.undo.pop_back() {
                self.cost -= group.cost();
            }
            self.barrier = true;
            if !edited.inverse.is_empty() {
                self.redo.push(UndoGroup { steps: edited.inverse.clone(), at: now });
                return Ok(Some(edited));
            }
        }
        Ok(None)
    }

    /// Reverts the last undo that still has an effect, unless an edit was recorded since.
    pub fn redo(&mut self, now: Time, body: &mut Body) -> Result<Option<Edited>, EditError> {
        self.redo_by(now, &mut |steps, aliases| revert_steps(body, steps, aliases))
    }

    /// Like `redo`, but uses `revert` to revert the steps.
    pub(super) fn redo_by(
        &mut self,
        now: Time,
        revert: RevertFn<'_>,
    ) -> Result<Option<Edited>, EditError> {
        while let Some(group) = self.redo.last() {
            let edited = replay(&group.steps, &mut self.aliases, revert)?;
            self.redo.pop();
            if !edited.inverse.is_empty() {
                self.push(UndoGroup { steps: edited.inverse.clone(), at: now });
                self.barrier = true;
                self.trim();
                return Ok(Some(edited));
            }
        }
        Ok(None)
    }
}

/// A function that atomically reverts steps, in reverse order.
pub(super) type RevertFn<'a> =
    &'a mut dyn FnMut(&[Inverse], &mut Aliases) -> Result<Edited, EditError>;

/// Reverts steps in a single edit of the document.
pub(super) fn revert_steps(
    body: &mut Body,
    steps: &[Inverse],
    aliases: &mut Aliases,
) -> Result<Edited, EditError> {
    let ((), edited) = body.edit(|edit| -> Result<(), EditError> {
        steps.iter().rev().try_for_each(|step| edit.revert(step, aliases))
    })?;
    Ok(edited)
}

/// Reverts steps, updating the aliases only on success.
fn replay(
    steps: &[Inverse],
    aliases: &mut Aliases,
    revert: RevertFn<'_>,
) -> Result<Edited, EditError> {
    let mut new = aliases.clone();
    let edited = revert(steps, &mut new)?;
    *aliases = new;
    Ok(edited)
}
