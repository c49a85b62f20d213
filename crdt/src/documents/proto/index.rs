//! An index of a document's valid changes, used to validate new changes against their causal past
//! (rules B).
//!
//! Every replica must reach the same verdict on a change, whatever other changes it has received.
//! The index therefore holds only facts that can't change while their changes remain valid. It
//! checks each fact against the change's *past*, the version vector of its transitive dependencies.
//! Facts outside that past are treated as absent.
//!
//! - **Actor logs**: each actor's changes in order, with hash, last operation number and cumulative
//!   weight. 48 bytes per change, and as much again for lookup by hash.
//! - **Clocks**: instead of a vector clock per change, the index stores, for each pair of actors,
//!   the points at which the first saw new changes by the second. Each point takes 8 bytes. Two
//!   users typing concurrently add one point per change.
//! - **Rows** and **objects**: see [`rows`]. Map keys are interned.
//!
//! *Invariant*: [`Index::apply`] is the only writer and only takes changes accepted by
//! [`Index::judge`], so everything in the index has passed validation. A rejected change leaves no
//! trace.
//!
//! *Cost*: computing a change's causal past takes O(actors) in the usual case that the dependencies
//! include all heads, otherwise O(dependencies × actors × log changes). Checking an operation costs
//! one binary search per id in it.

pub(super) mod rows;

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use rows::{Id, Object, Place, RowKind, Rows, Span, Staged};

use super::{
    ActorId, Change, ChangeHash, VoidReason,
    content::{ObjId, OpRef},
    order::{Link, Tree},
    weight::is_fragment,
};

/// A change in an actor's log.
#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: ChangeHash,
    /// The number of the change's last operation.
    last_op: u32,
    /// The cumulative weight of the log up to this change.
    weight: u64,
}

/// The changes of one actor.
#[derive(Clone, Debug)]
struct ActorLog {
    actor: ActorId,
    changes: Vec<Entry>,
    /// The number of changes whose hash starts with a zero byte. Each actor has a quota for these.
    fragments: u32,
    /// For each other actor, a list of `(own, seen)` pairs. A pair means that this actor's changes
    /// from number `own` onwards have the other actor's first `seen` changes in their causal past.
    clock: BTreeMap<u32, Vec<(u32, u32)>>,
    rows: Rows,
}

impl ActorLog {
    const fn new(actor: ActorId) -> Self {
        let rows = Rows { spans: Vec::new(), links: Vec::new() };
        Self { actor, changes: Vec::new(), fragments: 0, clock: BTreeMap::new(), rows }
    }
}

/// The facts about a document's valid changes that are needed to validate new ones.
///
/// See the [rules](super::rules) for its guarantees. Memory: at most about 32 bytes per unit of
/// document weight, plus each distinct map key.
#[derive(Clone, Debug, Default)]
pub struct Index {
    logs: Vec<ActorLog>,
    actors: BTreeMap<ActorId, u32>,
    changes: BTreeMap<ChangeHash, (u32, u32)>,
    heads: BTreeSet<ChangeHash>,
    objects: BTreeMap<Id, Object>,
    keys: BTreeMap<Box<str>, u32>,
    has_marks: bool,
}

/// A version vector: the number of changes by each actor in a change's causal past.
#[derive(Clone, Debug, Default)]
pub(super) struct Past(Vec<u32>);

impl Past {
    pub(super) fn of(&self, log: u32) -> u32 {
        self.0.get(log as usize).copied().unwrap_or(0)
    }

    fn join(&mut self, log: u32, seq: u32) {
        if let Some(there) = self.0.get_mut(log as usize) {
            *there = seq.max(*there);
        }
    }

    /// Returns the number of actors with at least one change.
    pub(super) fn actor_count(&self) -> usize {
        self.0.iter().filter(|seq| **seq > 0).count()
    }
}

/// A validated change and its additions to the index, to be passed to [`Index::apply`].
#[derive(Clone, Debug)]
pub struct Accepted {
    /// The number of changes in the index at validation time.
    pub(super) validated_at: usize,
    pub(super) hash: ChangeHash,
    pub(super) actor: ActorId,
    pub(super) log: u32,
    pub(super) deps: Vec<ChangeHash>,
    pub(super) past: Past,
    pub(super) last_op: u32,
    /// The total weight of the change and its causal past (`W` in the weight formula).
    pub(super) total: u64,
    /// The weight of the change alone (`w` in the weight formula).
    pub(super) weight: u64,
    pub(super) staged: Staged,
}

impl Accepted {
    /// Returns the document's weight as of this change: the sum over the change and its causal
    /// past.
    pub const fn total_weight(&self) -> u64 {
        self.total
    }
}

impl Index {
    /// Creates an empty index.
    pub(super) const fn new() -> Self {
        Self {
            logs: Vec::new(),
            actors: BTreeMap::new(),
            changes: BTreeMap::new(),
            heads: BTreeSet::new(),
            objects: BTreeMap::new(),
            keys: BTreeMap::new(),
            has_marks: false,
        }
    }

    /// Validates and adds a change. Returns its last operation number, or `None` for a duplicate.
    pub(super) fn accept(
        &mut self,
        change: &Change<'_>,
        limit: u64,
        covers: impl Fn(&ChangeHash) -> bool,
    ) -> Result<Option<u32>, VoidReason> {
        if self.contains(&change.hash) {
            return Ok(None);
        }
        let accepted = self.judge(change, limit, covers)?;
        let last_op = accepted.last_op;
        self.apply(accepted);
        Ok(Some(last_op))
    }

    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// Whether the index has no changes.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Whether the index contains a change.
    pub fn contains(&self, hash: &ChangeHash) -> bool {
        self.changes.contains_key(hash)
    }

    /// Returns the number of actors that have written.
    pub const fn actor_count(&self) -> usize {
        self.logs.len()
    }

    /// Returns all changes with their actors.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&ChangeHash, &ActorId)> {
        self.changes.iter().map(|(hash, (log, _))| (hash, &self.logs[*log as usize].actor))
    }

    /// Returns the number of changes by an actor.
    pub fn written_by(&self, actor: &ActorId) -> u32 {
        self.log_of(actor).map_or(0, |log| self.counts(log).0)
    }

    /// Returns the changes that no other depends on, ascending.
    pub fn heads(&self) -> impl Iterator<Item = ChangeHash> + '_ {
        self.heads.iter().copied()
    }

    /// Whether any change has set or removed a mark.
    pub(super) const fn has_marks(&self) -> bool {
        self.has_marks
    }

    /// Returns the total weight of all changes.
    pub fn weight(&self) -> u64 {
        self.logs.iter().filter_map(|log| log.changes.last()).map(|last| last.weight).sum()
    }

    /// Adds a validated change. O(actors), plus O(log) per added row.
    ///
    /// # Panics
    /// If another change was added since validation, which may have invalidated the verdict.
    pub fn apply(&mut self, accepted: Accepted) {
        let Accepted { hash, actor, log, deps, past, last_op, weight, staged, .. } = accepted;
        assert_eq!(
            accepted.validated_at,
            self.len(),
            "the index changed after the change was validated"
        );
        if log as usize == self.logs.len() {
            self.actors.insert(actor, log);
            self.logs.push(ActorLog::new(actor));
        }
        let own = &mut self.logs[log as usize];
        let seq = past.of(log) + 1;
        for (other, known) in (0..).zip(past.0).filter(|(other, _)| *other != log) {
            let before = own.clock.get(&other).and_then(|steps| steps.last()).map_or(0, |s| s.1);
            if known > before {
                own.clock.entry(other).or_default().push((seq, known));
            }
        }
        let before = own.changes.last().map_or(0, |last| last.weight);
        own.changes.push(Entry { hash, last_op, weight: before + weight });
        own.fragments += u32::from(is_fragment(&hash));
        if let Some(span) = own.rows.spans.last_mut() {
            span.len += staged.extended;
        }
        self.has_marks |= staged.rows.spans.iter().any(|span| span.row_kind == RowKind::Mark);
        own.rows.spans.extend(staged.rows.spans);
        own.rows.links.extend(staged.rows.links);
        self.objects.extend(staged.objects);
        self.keys.extend(staged.keys);
        self.changes.insert(hash, (log, seq));
        self.heads.retain(|head| deps.binary_search(head).is_err());
        self.heads.insert(hash);
    }

    /// Returns the version vector of `deps` and their transitive dependencies. If a dependency is
    /// missing, returns its hash as the error.
    pub(super) fn past(&self, deps: &[ChangeHash]) -> Result<Past, ChangeHash> {
        let mut past = Past(vec![0; self.logs.len()]);
        let mut heads = 0;
        for dep in deps {
            let (log, seq) = *self.changes.get(dep).ok_or(*dep)?;
            past.join(log, seq);
            heads += usize::from(self.heads.contains(dep));
        }
        if heads == self.heads.len() {
            past.0 = self.logs.iter().map(|log| log.changes.len() as u32).collect();
            return Ok(past);
        }
        for dep in deps {
            let (log, seq) = self.changes[dep];
            for (other, steps) in &self.logs[log as usize].clock {
                let known = steps.partition_point(|(at, _)| *at <= seq);
                steps[..known].last().into_iter().for_each(|(_, known)| past.join(*other, *known));
            }
        }
        Ok(past)
    }

    /// Returns the highest operation number in `past`, over all actors.
    pub(super) fn last_op(&self, past: &Past) -> u32 {
        (0..).zip(&past.0).map(|(log, _)| self.last_of(past, log)).max().unwrap_or(0)
    }

    /// Returns an actor's highest operation number in `past`, or 0 if there is none.
    pub(super) fn last_of(&self, past: &Past, log: u32) -> u32 {
        self.covered(past, log).map_or(0, |entry| entry.last_op)
    }

    fn covered(&self, past: &Past, log: u32) -> Option<&Entry> {
        let at = past.of(log).checked_sub(1)?;
        self.logs.get(log as usize)?.changes.get(at as usize)
    }

    /// Returns the total weight of the changes in `past`.
    pub(super) fn weight_of(&self, past: &Past) -> u64 {
        (0..).zip(&past.0).filter_map(|(log, _)| self.covered(past, log)).map(|e| e.weight).sum()
    }

    fn id(&self, op: OpRef) -> Option<Id> {
        Some(Id { log: self.log_of(&op.actor)?, counter: op.counter })
    }

    /// Returns the nesting depth of the object created by an operation.
    pub(super) fn depth(&self, made: OpRef) -> Option<u32> {
        Some(self.objects.get(&self.id(made)?)?.depth)
    }

    /// Returns the object that holds an object, unless that is the root.
    pub(super) fn parent(&self, made: OpRef) -> Option<OpRef> {
        let span = self.logs.get(self.id(made)?.log as usize)?.rows.find(made.counter)?;
        let Id { log, counter } = Some(span.object).filter(|object| *object != Id::NONE)?;
        Some(OpRef { counter, actor: self.logs.get(log as usize)?.actor })
    }

    /// Returns how many of an actor's changes are a change or in its past.
    pub(super) fn seen_by(&self, change: &ChangeHash, actor: &ActorId) -> u32 {
        let Some((&(log, seq), other)) = self.changes.get(change).zip(self.log_of(actor)) else {
            return 0;
        };
        if log == other {
            return seq;
        }
        let steps = self.logs[log as usize].clock.get(&other).map_or(&[][..], Vec::as_slice);
        steps[..steps.partition_point(|(at, _)| *at <= seq)].last().map_or(0, |(_, seen)| *seen)
    }

    /// Returns the element of `object` that an operation created or wrote to; `None` for marks.
    pub(super) fn element(&self, object: ObjId, op: OpRef) -> Option<OpRef> {
        let object = match object {
            ObjId::Root => Id::NONE,
            ObjId::Made(made) => self.id(made)?,
        };
        let span = self.logs.get(self.id(op)?.log as usize)?.rows.find(op.counter)?;
        if span.object != object || span.row_kind == RowKind::Mark {
            return None;
        }
        match span.place {
            Place::Key(_) => None,
            Place::After(_) => Some(op),
            Place::In(Id { log, counter }) => {
                Some(OpRef { counter, actor: self.logs.get(log as usize)?.actor })
            }
        }
    }

    /// Returns the index of an actor's log, if the actor has any change.
    pub(super) fn log_of(&self, actor: &ActorId) -> Option<u32> {
        self.actors.get(actor).copied()
    }

    /// Returns the index that the next new actor's log will get.
    pub(super) const fn next_log(&self) -> u32 {
        // Every log holds a change, so memory runs out before the count overflows.
        self.logs.len() as u32
    }

    /// Returns the last change in an actor's log.
    pub(super) fn last(&self, log: u32) -> Option<ChangeHash> {
        Some(self.logs.get(log as usize)?.changes.last()?.hash)
    }

    /// Returns the number of changes in an actor's log, and how many of them have a hash that
    /// starts with a zero byte.
    pub(super) fn counts(&self, log: u32) -> (u32, u32) {
        let log = self.logs.get(log as usize);
        log.map_or((0, 0), |log| (log.changes.len() as u32, log.fragments))
    }
}

/// The state visible to an operation: its change's causal past, and the earlier operations of that
/// change.
#[derive(Debug)]
pub(super) struct View<'a> {
    pub(super) index: &'a Index,
    pub(super) past: &'a Past,
    pub(super) log: u32,
    pub(super) actor: ActorId,
    pub(super) start_op: u32,
    pub(super) staged: Staged,
}

impl View<'_> {
    fn is_own(&self, id: Id) -> bool {
        id.log == self.log && id.counter >= self.start_op
    }

    fn rows(&self, log: u32) -> Option<&Rows> {
        self.index.logs.get(log as usize).map(|log| &log.rows)
    }

    /// Returns the span that contains an operation, if that operation is visible in this view.
    pub(super) fn find(&self, id: Id) -> Option<Span> {
        if self.is_own(id) {
            if id.counter - self.start_op < self.staged.extended {
                return self.rows(self.log)?.spans.last().copied();
            }
            return self.staged.rows.find(id.counter);
        }
        if id.counter > self.index.last_of(self.past, id.log) {
            return None;
        }
        self.rows(id.log)?.find(id.counter)
    }

    /// Returns the object with this id, if it is in view.
    pub(super) fn object(&self, id: Id) -> Option<Object> {
        if self.is_own(id) {
            return self.staged.objects.get(&id).copied();
        }
        let covered = id.counter <= self.index.last_of(self.past, id.log);
        self.index.objects.get(&id).copied().filter(|_| covered)
    }

    /// Interns a map key and returns its number.
    pub(super) fn key(&mut self, key: &str) -> u32 {
        if let Some(known) = self.index.keys.get(key).or_else(|| self.staged.keys.get(key)) {
            return *known;
        }
        // Each key takes a row and its bytes, so memory runs out before the count overflows.
        let new = (self.index.keys.len() + self.staged.keys.len()) as u32;
        self.staged.keys.insert(key.into(), new);
        new
    }

    /// Stages one operation of the change. For a text insert, `link` is its place in the tree that
    /// orders the text.
    pub(super) fn stage(&mut self, span: Span, link: Option<Link>) {
        if let Some(last) = self.staged.rows.spans.last_mut() {
            if last.continues(self.log, &span) {
                last.len += 1;
                return;
            }
        } else {
            let last = self.rows(self.log).and_then(|rows| rows.spans.last());
            let longer = last.map(|last| Span { len: last.len + self.staged.extended, ..*last });
            if longer.is_some_and(|last| last.continues(self.log, &span)) {
                self.staged.extended += 1;
                return;
            }
        }
        self.staged.rows.links.extend(link.map(|link| (span.start, link)));
        self.staged.rows.spans.push(span);
    }
}

impl Tree for View<'_> {
    fn span(&self, element: Id) -> Option<(Id, Place)> {
        let span = self.find(element)?;
        Some((Id { log: element.log, counter: span.start }, span.place))
    }

    fn link(&self, first: Id) -> Option<Link> {
        let own = self.is_own(first).then_some(&self.staged.rows);
        own.or_else(|| self.rows(first.log))?.link(first.counter)
    }

    fn compare(&self, one: Id, other: Id) -> Ordering {
        let actor = |id: Id| match self.index.logs.get(id.log as usize) {
            Some(log) => log.actor,
            None => self.actor,
        };
        one.counter.cmp(&other.counter).then_with(|| actor(one).cmp(&actor(other)))
    }
}

#[cfg(test)]
mod tests;
