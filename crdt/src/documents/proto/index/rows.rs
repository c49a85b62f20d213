//! Records of past operations, which later operations may reference.
//!
//! A **row** is the record that an operation leaves in the document when it sets a value, creates
//! an object, or begins or ends a mark. Deletes and increments leave no row, so their operation
//! numbers are skipped. An actor's rows are sorted by operation number. Any number of consecutive
//! inserts of one kind into one object form a single [`Span`], even across changes, so a text typed
//! from front to back takes 32 bytes.
//!
//! A row's object, key and kind are immutable. Its visibility can change and isn't stored here.

use std::collections::BTreeMap;

use super::super::{Kind, order::Link};

/// An operation id within the index: the index of the actor's log and the operation number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) struct Id {
    pub(in super::super) log: u32,
    pub(in super::super) counter: u32,
}

impl Id {
    /// The root object, or the head of a sequence. No operation has number 0.
    pub(in super::super) const NONE: Self = Self { log: 0, counter: 0 };
}

/// The location of a row in its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Place {
    /// At the map key with this number.
    Key(u32),
    /// Overwrites the value of this element.
    In(Id),
    /// A new element inserted after this one.
    After(Id),
}

/// The kind of value that an operation wrote. Validation doesn't need the value itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum RowKind {
    Value,
    Counter,
    Object,
    /// The start or end of a mark. Other operations may only reference it to insert after it.
    Mark,
}

/// One row, or a run of rows each inserted after the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct Span {
    pub(in super::super) start: u32,
    pub(in super::super) len: u32,
    pub(in super::super) object: Id,
    /// The location of the first row. Each further row follows the previous one.
    pub(in super::super) place: Place,
    pub(in super::super) row_kind: RowKind,
}

impl Span {
    /// Whether the insert `next` extends this span.
    pub(in super::super) fn continues(&self, log: u32, next: &Self) -> bool {
        let last = Id { log, counter: next.start - 1 };
        matches!(self.place, Place::After(_))
            && self.start + self.len == next.start
            && next.place == Place::After(last)
            && (self.object, self.row_kind) == (next.object, next.row_kind)
    }
}

/// The rows of one actor.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct Rows {
    pub(in super::super) spans: Vec<Span>,
    /// One link per span of text inserts, keyed by the span's first operation number.
    pub(in super::super) links: Vec<(u32, Link)>,
}

impl Rows {
    /// Returns the span that contains this operation number, by binary search.
    pub(in super::super) fn find(&self, counter: u32) -> Option<Span> {
        let after = self.spans.partition_point(|span| span.start <= counter);
        let span = self.spans[..after].last()?;
        (counter - span.start < span.len).then_some(*span)
    }

    /// Returns the link of the span that starts at this number, by binary search.
    pub(in super::super) fn link(&self, start: u32) -> Option<Link> {
        let at = self.links.binary_search_by_key(&start, |(start, _)| *start).ok()?;
        Some(self.links[at].1)
    }
}

/// An object other than the root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct Object {
    pub(in super::super) kind: Kind,
    /// The nesting depth; 1 for a child of the root.
    pub(in super::super) depth: u32,
}

/// What a change adds to the index. The additions are visible to the change's later operations, and
/// are indexed only if all its operations are valid.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct Staged {
    /// The number of rows by which the change extends its actor's last span.
    pub(in super::super) extended: u32,
    pub(in super::super) rows: Rows,
    pub(in super::super) objects: BTreeMap<Id, Object>,
    /// Newly interned map keys and their numbers.
    pub(in super::super) keys: BTreeMap<Box<str>, u32>,
}
