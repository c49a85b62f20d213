//! Rules B: validation of a change against its causal past.
//!
//! A change with a valid encoding (rules A) can still reference something that doesn't exist or
//! that it may not modify. Applying it would crash Automerge, or yield a document that can be saved
//! but not loaded. A change that violates one of the rules below is **void**, as is every change
//! that depends on it. A void change is stored and replicated, since its log entry is valid, but
//! never applied.
//!
//! *Invariant*: `judge` is a function of the change and its transitive dependencies, independent of
//! the rest of the index and of arrival order. An accepted change can be applied, saved, loaded,
//! and read back byte for byte.
//!
//! | rule | requirement |
//! |---|---|
//! | B1 | each dependency is an effective change of the document, in the past of the entry |
//! | B2 | `seq` is one more than the number of its actor's changes; the actor's last change, if any, is a dependency |
//! | B3 | `start_op` is one more than the highest operation number in the past |
//! | B4 | an object is the root, or created in the past or earlier in the change; its kind allows the operation (below); objects nest at most 64 deep |
//! | B5 | an element was inserted in the past or earlier in the change, in the same object; either end of a mark is only referenced to insert after it |
//! | B6 | a predecessor is the row of a set or make, in the past or earlier in the change, in the same object and at the same key or element |
//! | B7 | only counters are incremented |
//! | B8 | a mark's end is inserted after its own begin, or after an element that follows the one where the mark begins |
//! | B9 | the limits of [`weight`](super::weight): W ≤ the space's limit; at most 4,096 actors in the closure; at most 16 + seq / 32 changes per actor whose hash starts with a zero byte |
//!
//! The operations allowed on each kind of object (B4):
//!
//! | object | keys | operations |
//! |---|---|---|
//! | map | strings | set, make, delete, increment |
//! | list | elements | insert and set, insert and make, set, make, delete, increment |
//! | text | elements | insert a non-empty string, insert a map (a block), delete, mark |
//!
//! Rule B6 doesn't require an operation to list *all* visible values at a key as its predecessors,
//! since Automerge itself lists only some: in a conflict, a delete may remove just the losing
//! values. Nor must a predecessor still be visible, which concurrent writers can't know.
//!
//! *Cost* of validation: computing the past, O(log) per id in each operation (see [`Index`]), and
//! O(log²) per mark. Memory: 32 bytes per row that doesn't extend a span, 16 more in texts, and the
//! new keys.

use super::{
    Action, Change, ChangeHash, Key, Kind, ObjectId, OpId, Row, Rule, Value,
    index::{
        Accepted, Index, Past, View,
        rows::{Id, Object, Place, RowKind, Span, Staged},
    },
    order,
    weight::{MAX_LANES, fragment_quota, is_fragment, weight},
};

/// Maximum nesting depth of objects (B4). Readers recurse, so this bounds their stack usage.
pub const MAX_DEPTH: u32 = 64;

/// The reason why a well-formed change can never be applied. [`VoidReason::rule`] gives the
/// violated rule. Operations are indexed from zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VoidReason {
    /// A dependency isn't a valid change of this document, or isn't in the causal past of the log
    /// entry that carries this change.
    #[error("dependency {0:?} is not a valid change in this change's causal history")]
    Dep(ChangeHash),
    /// The sequence number isn't the actor's next.
    #[error("unexpected sequence number: not the actor's next change")]
    Seq,
    /// The actor's last change isn't a dependency.
    #[error("the change does not depend on its actor's previous change")]
    Previous,
    /// The operation numbers don't continue from the highest one in the change's causal past.
    #[error("unexpected first operation number {0}, expected {1}")]
    Start(u32, u32),
    /// An object doesn't exist.
    #[error("operation {0} targets an object that does not exist")]
    Object(usize),
    /// An operation isn't allowed on this kind of object.
    #[error("operation {0} is not allowed on this type of object")]
    Kind(usize),
    /// An object is nested too deeply.
    #[error("operation {0} nests an object too deeply")]
    Depth(usize),
    /// An element doesn't exist, is in another object, or belongs to a mark.
    #[error("operation {0} refers to an element that is not in its object")]
    Element(usize),
    /// A predecessor doesn't exist, or is at another location.
    #[error("operation {0} has a predecessor that is missing or at a different location")]
    Pred(usize),
    /// An increment targets a value that isn't a counter.
    #[error("operation {0} increments a value that is not a counter")]
    NoCounter(usize),
    /// A mark ends before it starts.
    #[error("operation {0} ends a mark before its start")]
    Mark(usize),
    /// The document would have this weight, which exceeds the limit.
    #[error("document too large: its weight would be {0}, which exceeds the limit")]
    Weight(u64),
    /// The change and its transitive dependencies have this many actors, which exceeds the limit.
    #[error("too many actors in the change's history: {0}, the limit is {MAX_LANES}")]
    Lanes(usize),
    /// Too many of the actor's changes have a hash that starts with a zero byte.
    #[error("too many of the actor's changes have a hash that starts with a zero byte")]
    Fragments,
}

impl VoidReason {
    /// Returns the violated rule.
    pub const fn rule(&self) -> Rule {
        match self {
            Self::Dep(_) => Rule::B1,
            Self::Seq | Self::Previous => Rule::B2,
            Self::Start(..) => Rule::B3,
            Self::Object(_) | Self::Kind(_) | Self::Depth(_) => Rule::B4,
            Self::Element(_) => Rule::B5,
            Self::Pred(_) => Rule::B6,
            Self::NoCounter(_) => Rule::B7,
            Self::Mark(_) => Rule::B8,
            Self::Weight(_) | Self::Lanes(_) | Self::Fragments => Rule::B9,
        }
    }
}

impl Index {
    /// Validates a change against rules B of the [module](self). `limit` is the space's maximum
    /// document weight.
    ///
    /// The index must hold all valid changes that this one depends on. `covers` is called for each
    /// dependency in the index, and returns whether it is in the causal past of the log entry that
    /// carries this change. Without that check, a change could depend on one that its entry doesn't
    /// reference, and would be rejected only on replicas where the dependency arrives later.
    pub fn judge(
        &self,
        change: &Change<'_>,
        limit: u64,
        covers: impl Fn(&ChangeHash) -> bool,
    ) -> Result<Accepted, VoidReason> {
        let past = self.past(&change.deps).map_err(VoidReason::Dep)?;
        if let Some(dep) = change.deps.iter().find(|dep| !covers(dep)) {
            return Err(VoidReason::Dep(*dep));
        }
        let log = self.log_of(&change.actor()).unwrap_or(self.next_log());
        let seq = self.check_seq(change, &past, log)?;
        let start_op = self.last_op(&past) + 1;
        if change.start_op != start_op {
            return Err(VoidReason::Start(change.start_op, start_op));
        }
        let (total, weight) = self.check_weight(change, &past, log, seq, limit)?;
        let actor = change.actor();
        let staged = Staged::default();
        let view = View { index: self, past: &past, log, actor, start_op, staged };
        let logs = change.actors.iter().map(|actor| self.log_of(actor));
        // The first actor is the change's author, which may have no log in the index yet.
        let logs = std::iter::once(Some(log)).chain(logs.skip(1)).collect();
        let mut validator = Validator { change, logs, view, begin: None };
        for (place, row) in change.rows.iter().enumerate() {
            validator.row(place, row)?;
        }
        let staged = validator.view.staged;
        let last_op = start_op + (change.rows.len() as u32 - 1);
        let (hash, deps, validated_at) = (change.hash, change.deps.clone(), self.len());
        Ok(Accepted { validated_at, hash, actor, log, deps, past, last_op, total, weight, staged })
    }

    /// Checks that the change directly follows its actor's previous one (rule B2). Returns the
    /// change's sequence number.
    fn check_seq(&self, change: &Change<'_>, past: &Past, log: u32) -> Result<u32, VoidReason> {
        let (before, _) = self.counts(log);
        if change.seq != u64::from(before) + 1 {
            return Err(VoidReason::Seq);
        }
        let last = self.last(log);
        if last.is_some_and(|last| change.deps.binary_search(&last).is_err()) {
            return Err(VoidReason::Previous);
        }
        debug_assert_eq!(
            past.of(log),
            before,
            "the causal history must include all of the actor's earlier changes"
        );
        Ok(before + 1)
    }

    /// Checks the resource limits (rule B9). Returns the document's total weight at this change,
    /// and the change's own weight.
    fn check_weight(
        &self,
        change: &Change<'_>,
        past: &Past,
        log: u32,
        seq: u32,
        limit: u64,
    ) -> Result<(u64, u64), VoidReason> {
        let logs = past.actor_count() + usize::from(seq == 1);
        if logs > MAX_LANES {
            return Err(VoidReason::Lanes(logs));
        }
        let (_, fragments) = self.counts(log);
        if is_fragment(&change.hash) && fragments >= fragment_quota(seq) {
            return Err(VoidReason::Fragments);
        }
        let own = weight(change, logs);
        let total = self.weight_of(past) + own;
        if total > limit { Err(VoidReason::Weight(total)) } else { Ok((total, own)) }
    }
}

/// Validates the operations of a change one at a time.
struct Validator<'a> {
    change: &'a Change<'a>,
    /// The log index of each actor that the change references.
    logs: Vec<Option<u32>>,
    view: View<'a>,
    /// The start of the mark that hasn't ended yet: its id, and the element it was inserted after.
    begin: Option<(Id, Id)>,
}

impl Validator<'_> {
    fn id(&self, id: OpId) -> Option<Id> {
        let log = self.logs.get(id.actor as usize).copied().flatten()?;
        Some(Id { log, counter: id.counter })
    }

    /// Checks one operation against rules B4 to B8, and stages it so that later operations can
    /// reference it.
    fn row(&mut self, at: usize, row: &Row<'_>) -> Result<(), VoidReason> {
        let (object, Object { kind, depth }) = self.object(at, row)?;
        if !is_allowed(row, kind) {
            return Err(VoidReason::Kind(at));
        }
        let place = self.place(at, row, object)?;
        self.preds(at, row, object, place)?;
        let own = Id { log: self.view.log, counter: self.view.start_op + at as u32 };
        self.mark(at, row, own, place)?;
        let row_kind = match row.action {
            Action::Delete | Action::Increment(_) => return Ok(()),
            Action::Set(Value::Counter(_)) => RowKind::Counter,
            Action::Set(_) => RowKind::Value,
            Action::Make(_) => RowKind::Object,
            Action::MarkBegin { .. } | Action::MarkEnd { .. } => RowKind::Mark,
        };
        if let Action::Make(kind) = row.action {
            if depth >= MAX_DEPTH {
                return Err(VoidReason::Depth(at));
            }
            self.view.staged.objects.insert(own, Object { kind, depth: depth + 1 });
        }
        let link = match place {
            Place::After(element) if kind == Kind::Text => {
                Some(order::attach(&self.view, element).ok_or(VoidReason::Element(at))?)
            }
            _ => None,
        };
        self.view.stage(Span { start: own.counter, len: 1, object, place, row_kind }, link);
        Ok(())
    }

    /// Checks that the object exists (part of B4).
    fn object(&self, at: usize, row: &Row<'_>) -> Result<(Id, Object), VoidReason> {
        let ObjectId::Made(made) = row.object else {
            return Ok((Id::NONE, Object { kind: Kind::Map, depth: 0 }));
        };
        let id = self.id(made).ok_or(VoidReason::Object(at))?;
        let object = self.view.object(id).ok_or(VoidReason::Object(at))?;
        Ok((id, object))
    }

    /// Checks that the referenced element exists (rule B5), and returns the operation's location.
    fn place(&mut self, at: usize, row: &Row<'_>, object: Id) -> Result<Place, VoidReason> {
        let element = match row.key {
            Key::Map(key) => return Ok(Place::Key(self.view.key(key))),
            Key::Head => return Ok(Place::After(Id::NONE)),
            Key::Element(element) => self.id(element).ok_or(VoidReason::Element(at))?,
        };
        let span = self.view.find(element).ok_or(VoidReason::Element(at))?;
        let inserted = matches!(span.place, Place::After(_)) && span.object == object;
        if !inserted || (span.row_kind == RowKind::Mark && !row.insert) {
            return Err(VoidReason::Element(at));
        }
        Ok(if row.insert { Place::After(element) } else { Place::In(element) })
    }

    /// Checks the operation's predecessors, and that only counters are incremented (rules B6 and
    /// B7). The operation that inserted an element counts as that element's first value.
    fn preds(&self, at: usize, row: &Row<'_>, object: Id, place: Place) -> Result<(), VoidReason> {
        for pred in self.change.preds(row) {
            let id = self.id(*pred).ok_or(VoidReason::Pred(at))?;
            let span = self.view.find(id).ok_or(VoidReason::Pred(at))?;
            let there = match span.place {
                Place::After(_) => Place::In(id),
                other => other,
            };
            if span.object != object || there != place {
                return Err(VoidReason::Pred(at));
            }
            if matches!(row.action, Action::Increment(_)) && span.row_kind != RowKind::Counter {
                return Err(VoidReason::NoCounter(at));
            }
        }
        Ok(())
    }

    /// Checks B8.
    fn mark(&mut self, at: usize, row: &Row<'_>, own: Id, place: Place) -> Result<(), VoidReason> {
        let Place::After(after) = place else { return Ok(()) };
        match row.action {
            Action::MarkBegin { .. } => self.begin = Some((own, after)),
            Action::MarkEnd { .. } => {
                let (begin, from) = self.begin.take().ok_or(VoidReason::Mark(at))?;
                let later = || order::is_before(&self.view, from, after).unwrap_or(false);
                if after != begin && !later() {
                    return Err(VoidReason::Mark(at));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Whether an operation is allowed on this kind of object (rule B4). The decoder has already
/// checked that inserts and marks refer to an element, and that no operation overwrites the head of
/// a sequence.
fn is_allowed(row: &Row<'_>, kind: Kind) -> bool {
    let in_map = matches!(row.key, Key::Map(_));
    match (kind, row.action) {
        (Kind::Map, Action::MarkBegin { .. } | Action::MarkEnd { .. }) => false,
        (Kind::Map, _) => in_map,
        (Kind::List, Action::MarkBegin { .. } | Action::MarkEnd { .. }) => false,
        (Kind::List, _) => !in_map,
        (Kind::Text, Action::Set(Value::Str(text))) => row.insert && !text.is_empty(),
        (Kind::Text, Action::Make(Kind::Map)) => row.insert,
        (Kind::Text, Action::Delete) => !in_map,
        (Kind::Text, Action::MarkBegin { .. } | Action::MarkEnd { .. }) => true,
        (Kind::Text, _) => false,
    }
}
