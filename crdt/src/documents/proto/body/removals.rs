//! Finding the objects that were removed by somebody who hadn't seen all writes to them.

use std::collections::{BTreeMap, BTreeSet};

use crate::documents::proto::{
    Action, ActorId, Change, ChangeHash, Index, Key, ObjectId, OpId, Row, Value,
    content::{ObjId, OpRef},
    typed::RANK,
};

/// Who has written to each object, and who has removed it.
#[derive(Clone, Debug, Default)]
pub(super) struct Removals {
    /// The number of each actor's last change that put content directly into an object.
    writes: BTreeMap<(OpRef, ActorId), u64>,
    /// The changes that deleted or replaced an object.
    removers: BTreeMap<OpRef, Vec<ChangeHash>>,
}

/// Whether an operation adds something that its author would miss. Moving an item doesn't.
fn adds_content(row: &Row<'_>) -> bool {
    match (row.key, row.action) {
        (Key::Map(RANK), Action::Set(Value::Str(rank))) => !rank.ends_with("80"),
        (_, action) => matches!(action, Action::Set(_) | Action::Make(_) | Action::Increment(_)),
    }
}

impl Removals {
    /// Notes a change that the index has accepted.
    pub(super) fn add(&mut self, change: &Change<'_>, index: &Index) {
        let name = |op: OpId| OpRef { counter: op.counter, actor: change.actor_of(op) };
        let mut written = None;
        for row in &change.rows {
            if let ObjectId::Made(object) = row.object
                && written != Some(object)
                && adds_content(row)
            {
                self.writes.insert((name(object), change.actor()), change.seq);
                written = Some(object);
            }
            for removed in change.preds(row).iter().map(|op| name(*op)) {
                if index.depth(removed).is_some() {
                    self.removers.entry(removed).or_default().push(change.hash);
                }
            }
        }
    }

    /// Returns the removed objects with a write at any depth that no remover had seen. Of nested
    /// ones, that is the innermost. Costs O(objects × depth) lookups if any object was removed.
    pub(super) fn with_unseen_writes(&self, index: &Index) -> BTreeSet<ObjId> {
        let mut found = BTreeSet::new();
        if self.removers.is_empty() {
            return found;
        }
        for ((object, actor), seq) in &self.writes {
            let ancestors = std::iter::successors(Some(*object), |object| index.parent(*object));
            let removed = ancestors.filter_map(|object| self.removers.get_key_value(&object));
            let mut removed = removed.peekable();
            let Some(innermost) = removed.peek().map(|(object, _)| **object) else { continue };
            let mut removers = removed.flat_map(|(_, removers)| removers);
            if removers.all(|remover| u64::from(index.seen_by(remover, actor)) < *seq) {
                found.insert(ObjId::Made(innermost));
            }
        }
        found
    }
}
