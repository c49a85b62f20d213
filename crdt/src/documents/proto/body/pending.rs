//! The record of edits since the last local change.

use automerge::{
    AutomergeError,
    transaction::{OwnedTransaction, Transactable},
};

use crate::documents::proto::{
    Kind, SLACK,
    content::{Expand, Mark as TextMark, ObjId, OpRef, Prop, Scalar},
};

/// A mutating Automerge call. The same calls on the same document yield the same operations.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Call {
    Put(ObjId, Prop, Scalar),
    PutObject(ObjId, Prop, Kind),
    Insert(ObjId, usize, Scalar),
    InsertObject(ObjId, usize, Kind),
    Delete(ObjId, Prop),
    Increment(ObjId, Prop, i64),
    /// Inserts text and deletes the given number of units after it.
    Splice(ObjId, usize, usize, String),
    Mark(ObjId, TextMark, Expand),
    Block(ObjId, usize),
}

impl Call {
    /// Returns the object that the call writes to.
    pub(crate) const fn object(&self) -> ObjId {
        match *self {
            Self::Put(object, ..)
            | Self::PutObject(object, ..)
            | Self::Insert(object, ..)
            | Self::InsertObject(object, ..)
            | Self::Delete(object, _)
            | Self::Increment(object, ..)
            | Self::Splice(object, ..)
            | Self::Mark(object, ..)
            | Self::Block(object, _) => object,
        }
    }

    /// Performs the call in a transaction.
    pub(crate) fn perform(&self, tx: &mut OwnedTransaction) -> Result<(), AutomergeError> {
        match self {
            Self::Put(object, prop, value) => {
                tx.put(object.to_automerge(), prop.to_automerge(), value.to_automerge())
            }
            Self::PutObject(object, prop, kind) => tx
                .put_object(object.to_automerge(), prop.to_automerge(), kind.to_automerge())
                .map(drop),
            Self::Insert(object, index, value) => {
                tx.insert(object.to_automerge(), *index, value.to_automerge())
            }
            Self::InsertObject(object, index, kind) => {
                tx.insert_object(object.to_automerge(), *index, kind.to_automerge()).map(drop)
            }
            Self::Delete(object, prop) => tx.delete(object.to_automerge(), prop.to_automerge()),
            Self::Increment(object, prop, by) => {
                tx.increment(object.to_automerge(), prop.to_automerge(), *by)
            }
            Self::Splice(object, index, delete, text) => {
                let delete = delete.cast_signed();
                tx.splice_text(object.to_automerge(), *index, delete, text)
            }
            Self::Mark(object, mark, expand) => {
                let TextMark { start, end, name, value } = mark;
                let value = value.to_automerge();
                let mark = automerge::marks::Mark::new(name.clone(), value, *start, *end);
                tx.mark(object.to_automerge(), mark, expand.to_automerge())
            }
            Self::Block(object, index) => tx.split_block(object.to_automerge(), *index).map(drop),
        }
    }
}

/// How much the pending change counts against each validation limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) operations: usize,
    /// The number of operations other than deletes, which rule A3 limits.
    pub(crate) rows: usize,
    /// Predecessors (A3).
    pub(crate) preds: usize,
    /// Bytes of values. Under rule A3, a change with more bytes may have more operations.
    pub(crate) values: usize,
    /// Bytes of keys and mark names.
    pub(crate) names: usize,
    pub(crate) marks: usize,
    pub(crate) objects: usize,
}

impl Usage {
    /// Adds two sets of counts. Can't overflow: all fields measure data in memory.
    pub(crate) const fn with(self, more: &Self) -> Self {
        Self {
            operations: self.operations + more.operations,
            rows: self.rows + more.rows,
            preds: self.preds + more.preds,
            values: self.values + more.values,
            names: self.names + more.names,
            marks: self.marks + more.marks,
            objects: self.objects + more.objects,
        }
    }

    /// Bytes of values and names.
    pub(crate) const fn bytes(&self) -> usize {
        self.values + self.names
    }

    /// Returns what the change adds to the document's weight (rule B9), excluding the term that
    /// depends on the number of actors.
    pub(crate) const fn weight(&self) -> u64 {
        2 + self.operations as u64 + 64 * self.marks as u64 + 4 * self.objects as u64
    }

    /// Whether the change is within the limits of rules A2, A3 and A7, and well below the size
    /// limit of rule A1.
    pub(crate) const fn fits(&self) -> bool {
        use crate::documents::proto::{MAX_CHUNK, MAX_MARKS, MAX_OPERATIONS};
        self.operations <= MAX_OPERATIONS
            && self.rows <= self.values + SLACK
            && self.preds <= 2 * self.operations + SLACK
            && self.marks <= MAX_MARKS
            && self.bytes() <= MAX_CHUNK / 2
    }
}

/// Consecutive operations that created or wrote to elements of one object.
#[derive(Clone, Copy, Debug)]
struct ElementRun {
    start: u32,
    len: u32,
    object: ObjId,
    /// The element written to, or `None` if each operation created an element.
    into: Option<OpRef>,
}

/// A savepoint in the pending edits.
#[derive(Clone, Debug)]
pub(crate) struct Mark {
    calls: usize,
    next: u32,
    operations: usize,
    usage: Usage,
    runs: usize,
    objects: usize,
}

/// The edits since the last commit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pending {
    /// The first operation's number.
    first: u32,
    operations: usize,
    calls: Vec<Call>,
    usage: Usage,
    /// Sorted by operation number.
    runs: Vec<ElementRun>,
    /// The operation number and depth of each created object, ascending.
    objects: Vec<(u32, u32)>,
}

impl Pending {
    pub(crate) fn after(last_op: u32) -> Self {
        Self { first: last_op + 1, ..Self::default() }
    }

    pub(crate) const fn operations(&self) -> usize {
        self.operations
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.usage.bytes()
    }

    pub(crate) const fn usage(&self) -> &Usage {
        &self.usage
    }

    pub(crate) fn calls(&self) -> &[Call] {
        &self.calls
    }

    /// Returns the next operation number. Can't overflow: a change has at most 100,000 operations,
    /// all numbered below 2^31 (rule A9).
    pub(crate) const fn next(&self) -> u32 {
        self.first + self.operations as u32
    }

    /// Whether a pending operation has this number.
    pub(crate) const fn contains(&self, counter: u32) -> bool {
        self.operations > 0 && counter >= self.first
    }

    /// Records a call and the number of pending operations after it.
    pub(crate) fn record_call(&mut self, call: Call, operations: usize) {
        self.calls.push(call);
        self.operations = operations;
    }

    pub(crate) fn add_usage(&mut self, more: &Usage) {
        self.usage = self.usage.with(more);
    }

    /// Records operations that created elements of `object`, or wrote to one.
    pub(crate) fn record_run(&mut self, start: u32, len: u32, object: ObjId, into: Option<OpRef>) {
        if let Some(last) = self.runs.last_mut()
            && (last.start + last.len, last.object, last.into, None) == (start, object, into, into)
        {
            last.len += len;
            return;
        }
        self.runs.push(ElementRun { start, len, object, into });
    }

    pub(crate) fn record_object(&mut self, counter: u32, depth: u32) {
        self.objects.push((counter, depth));
    }

    /// Returns the element of `object` that a pending operation created or wrote to.
    pub(crate) fn element(&self, object: ObjId, op: OpRef) -> Option<OpRef> {
        let after = self.runs.partition_point(|run| run.start <= op.counter);
        let run = self.runs[..after].last()?;
        let holds = op.counter - run.start < run.len && run.object == object;
        holds.then(|| run.into.unwrap_or(op))
    }

    /// Returns the numbers of the operations that created objects.
    pub(crate) fn created(&self) -> impl Iterator<Item = u32> {
        self.objects.iter().map(|(made, _)| *made)
    }

    pub(crate) fn depth(&self, counter: u32) -> Option<u32> {
        let at = self.objects.binary_search_by_key(&counter, |(made, _)| *made).ok()?;
        Some(self.objects[at].1)
    }

    pub(crate) const fn savepoint(&self) -> Mark {
        Mark {
            calls: self.calls.len(),
            next: self.first + self.operations as u32,
            operations: self.operations,
            usage: self.usage,
            runs: self.runs.len(),
            objects: self.objects.len(),
        }
    }

    /// Discards everything recorded since a savepoint.
    pub(crate) fn truncate(&mut self, to: &Mark) {
        self.calls.truncate(to.calls);
        self.operations = to.operations;
        self.usage = to.usage;
        self.runs.truncate(to.runs);
        if let Some(last) = self.runs.last_mut() {
            // The last range of operations may have been extended since the savepoint.
            last.len = last.len.min(to.next - last.start);
        }
        self.objects.truncate(to.objects);
    }
}
