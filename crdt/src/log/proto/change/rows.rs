//! Decoding of operations in two passes over the columns, and validation of their fields (rules A2,
//! A3, A6 to A10).

mod scan;
mod shape;

use std::ops::Range;

use super::{
    ActorId, Column, DecodeError, MAX_COUNTER, MAX_INCREMENT,
    chunk::Columns,
    column::{Booleans, ColumnError, Delta, Reader, Rle},
};

pub(super) use scan::{Totals, scan};
use shape::ShapeChecker;

/// The id of an operation, and of the object or sequence element that it created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId {
    /// The operation's number: at least 1.
    pub counter: u32,
    /// Index in the change's [`actors`](super::Change::actors).
    pub actor: u32,
}

/// The object that an operation applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectId {
    /// The root map of the document.
    Root,
    /// The object created by this operation.
    Made(OpId),
}

/// The location of an operation in its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Key<'a> {
    /// A map's key.
    Map(&'a str),
    /// Before a sequence's first element.
    Head,
    /// This element of a sequence, or the position after it for an insert.
    Element(OpId),
}

/// The kind of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A map from strings to values.
    Map,
    /// A sequence of values.
    List,
    /// A sequence of characters, with marks.
    Text,
}

/// A scalar.
#[derive(Clone, Copy, Debug, PartialEq)]
#[expect(missing_docs, reason = "the names are Automerge's")]
pub enum Value<'a> {
    Null,
    Boolean(bool),
    Uint(u64),
    Int(i64),
    F64(f64),
    Str(&'a str),
    Bytes(&'a [u8]),
    /// The initial value. Increments are separate operations.
    Counter(i64),
    /// Milliseconds since the Unix epoch.
    Timestamp(i64),
}

/// The action of an operation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Action<'a> {
    /// Creates an object with the operation's id.
    Make(Kind),
    /// Puts a value.
    Set(Value<'a>),
    /// Deletes its predecessors. Leaves no row in the document.
    Delete,
    /// Adds to the counters that are its predecessors.
    Increment(i64),
    /// Starts a mark; the next operation ends it.
    MarkBegin {
        /// The mark's name.
        name: &'a str,
        /// The mark's value; null removes the mark of that name.
        value: Value<'a>,
        /// Whether text inserted at the start gets the mark.
        expand: bool,
    },
    /// Ends the mark started by the previous operation.
    MarkEnd {
        /// Whether text inserted at the end gets the mark.
        expand: bool,
    },
}

/// One operation.
#[derive(Clone, Debug, PartialEq)]
pub struct Row<'a> {
    /// The object that the operation applies to.
    pub object: ObjectId,
    /// The location in the object.
    pub key: Key<'a>,
    /// Whether the operation inserts a new element after the key.
    pub insert: bool,
    /// The action.
    pub action: Action<'a>,
    /// The operation's range in the change's list of predecessors.
    pub(super) preds: Range<usize>,
}

/// The second pass: decodes each operation. [`scan()`] has already checked that the columns are
/// canonical and have the right lengths.
pub(super) fn expand<'a>(
    columns: &Columns<'a>,
    actors: &[ActorId],
    totals: &Totals,
) -> Result<(Vec<Row<'a>>, Vec<OpId>), DecodeError> {
    let mut rows = Vec::with_capacity(totals.operations);
    let mut preds = Vec::with_capacity(totals.preds);
    let mut expander = Expander::new(columns);
    let mut shapes = ShapeChecker::default();
    for place in 0..totals.operations {
        let raw = expander.next(actors, &mut preds)?;
        let row = shapes.check(place, raw)?;
        rows.push(row);
    }
    shapes.finish(totals.operations)?;
    check_unique_preds(&rows, &preds)?;
    Ok((rows, preds))
}

/// Checks A10 by sorting the predecessors of non-increments and searching for duplicates.
fn check_unique_preds(rows: &[Row<'_>], preds: &[OpId]) -> Result<(), DecodeError> {
    let replacing = rows.iter().filter(|row| !matches!(row.action, Action::Increment(_)));
    let mut named: Vec<OpId> =
        replacing.flat_map(|row| &preds[row.preds.clone()]).copied().collect();
    named.sort_unstable();
    if named.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(DecodeError::PredTwice);
    }
    Ok(())
}

/// An operation decoded from its columns, before its shape is checked.
struct Raw<'a> {
    object: ObjectId,
    key: Key<'a>,
    insert: bool,
    action: u64,
    value: Value<'a>,
    /// The size of the value in bytes.
    value_len: usize,
    expand: bool,
    mark_name: Option<&'a str>,
    preds: Range<usize>,
}

/// A reader for each column.
struct Expander<'a> {
    object_actor: Rle<'a, u64>,
    object_counter: Rle<'a, u64>,
    key_actor: Rle<'a, u64>,
    key_counter: Delta<'a>,
    key_string: Rle<'a, &'a str>,
    insert: Booleans<'a>,
    action: Rle<'a, u64>,
    value_meta: Rle<'a, u64>,
    value: Reader<'a>,
    pred_count: Rle<'a, u64>,
    pred_actor: Rle<'a, u64>,
    pred_counter: Delta<'a>,
    expand: Booleans<'a>,
    mark_name: Rle<'a, &'a str>,
}

/// Attributes an error to a column.
fn at(column: Column) -> impl Fn(ColumnError) -> DecodeError {
    move |error| DecodeError::Column(column, error)
}

/// Builds an id from its two columns. The first pass has checked the actor.
fn op_id(actor: u64, counter: u64) -> Option<OpId> {
    let id = OpId { counter: u32::try_from(counter).ok()?, actor: u32::try_from(actor).ok()? };
    (id.counter > 0).then_some(id)
}

impl<'a> Expander<'a> {
    fn new(columns: &Columns<'a>) -> Self {
        Self {
            object_actor: Rle::new(columns.get(Column::ObjectActor)),
            object_counter: Rle::new(columns.get(Column::ObjectCounter)),
            key_actor: Rle::new(columns.get(Column::KeyActor)),
            key_counter: Delta::new(columns.get(Column::KeyCounter)),
            key_string: Rle::new(columns.get(Column::KeyString)),
            insert: Booleans::new(columns.get(Column::Insert)),
            action: Rle::new(columns.get(Column::Action)),
            value_meta: Rle::new(columns.get(Column::ValueMeta)),
            value: Reader::new(columns.get(Column::Value)),
            pred_count: Rle::new(columns.get(Column::PredCount)),
            pred_actor: Rle::new(columns.get(Column::PredActor)),
            pred_counter: Delta::new(columns.get(Column::PredCounter)),
            expand: Booleans::new(columns.get(Column::Expand)),
            mark_name: Rle::new(columns.get(Column::MarkName)),
        }
    }

    fn next(&mut self, actors: &[ActorId], preds: &mut Vec<OpId>) -> Result<Raw<'a>, DecodeError> {
        let object = self.object()?;
        let key = self.key()?;
        let insert = self.insert.next_value().map_err(at(Column::Insert))?;
        let action = self.action.next_value().map_err(at(Column::Action))?;
        let action = action.ok_or(DecodeError::Column(Column::Action, ColumnError::Null))?;
        let (value, value_len) = self.value()?;
        let preds = self.preds(actors, preds)?;
        let expand = self.expand.next_value().map_err(at(Column::Expand))?;
        let mark_name = self.mark_name.next_value().map_err(at(Column::MarkName))?;
        Ok(Raw { object, key, insert, action, value, value_len, expand, mark_name, preds })
    }

    fn object(&mut self) -> Result<ObjectId, DecodeError> {
        let actor = self.object_actor.next_value().map_err(at(Column::ObjectActor))?;
        let counter = self.object_counter.next_value().map_err(at(Column::ObjectCounter))?;
        match (actor, counter) {
            (None, None) => Ok(ObjectId::Root),
            (Some(actor), Some(counter)) => {
                op_id(actor, counter).map(ObjectId::Made).ok_or(DecodeError::Object)
            }
            (Some(_), None) | (None, Some(_)) => Err(DecodeError::Object),
        }
    }

    fn key(&mut self) -> Result<Key<'a>, DecodeError> {
        let actor = self.key_actor.next_value().map_err(at(Column::KeyActor))?;
        let counter = self.key_counter.next_value().map_err(at(Column::KeyCounter))?;
        let string = self.key_string.next_value().map_err(at(Column::KeyString))?;
        match (actor, counter, string) {
            (None, None, Some(string)) => Ok(Key::Map(string)),
            (None, Some(0), None) => Ok(Key::Head),
            (Some(actor), Some(counter), None) => {
                op_id(actor, counter.into()).map(Key::Element).ok_or(DecodeError::Key)
            }
            _ => Err(DecodeError::Key),
        }
    }

    fn value(&mut self) -> Result<(Value<'a>, usize), DecodeError> {
        let meta = self.value_meta.next_value().map_err(at(Column::ValueMeta))?;
        let meta = meta.ok_or(DecodeError::Column(Column::ValueMeta, ColumnError::Null))?;
        let bytes = self.value.take(meta >> 4).map_err(at(Column::Value))?;
        let value = Value::read(meta, bytes).map_err(at(Column::Value))?;
        match value {
            Value::Counter(start) if start.unsigned_abs() > MAX_COUNTER.unsigned_abs() => {
                Err(DecodeError::Counter)
            }
            _ => Ok((value, bytes.len())),
        }
    }

    /// Appends an operation's predecessors to `preds` and returns their range.
    fn preds(
        &mut self,
        actors: &[ActorId],
        preds: &mut Vec<OpId>,
    ) -> Result<Range<usize>, DecodeError> {
        let start = preds.len();
        let count = self.pred_count.next_value().map_err(at(Column::PredCount))?;
        let mut before = None;
        for _ in 0..count.unwrap_or(0) {
            let actor = self.pred_actor.next_value().map_err(at(Column::PredActor))?;
            let counter = self.pred_counter.next_value().map_err(at(Column::PredCounter))?;
            let id = actor.zip(counter).and_then(|(actor, counter)| op_id(actor, counter.into()));
            let id = id.ok_or(DecodeError::PredOrder)?;
            let actor = actors.get(id.actor as usize).ok_or(DecodeError::ActorIndex)?;
            let rank = Some((id.counter, actor));
            if before >= rank {
                return Err(DecodeError::PredOrder);
            }
            before = rank;
            preds.push(id);
        }
        Ok(start..preds.len())
    }
}

impl<'a> Value<'a> {
    /// Decodes a value whose type the first pass has checked. Rejects trailing bytes.
    fn read(meta: u64, bytes: &'a [u8]) -> Result<Self, ColumnError> {
        let mut reader = Reader::new(bytes);
        let value = match meta & 0xf {
            0 => Self::Null,
            1 => Self::Boolean(false),
            2 => Self::Boolean(true),
            3 => Self::Uint(reader.unsigned()?),
            4 => Self::Int(reader.signed()?),
            5 => Self::F64(f64::from_le_bytes(reader.array()?)),
            6 => Self::Str(reader.text(meta >> 4)?),
            7 => Self::Bytes(reader.take(meta >> 4)?),
            8 => Self::Counter(reader.signed()?),
            9 => Self::Timestamp(reader.signed()?),
            _ => return Err(ColumnError::Range),
        };
        if reader.is_empty() { Ok(value) } else { Err(ColumnError::Range) }
    }

    /// Returns the value if it is a valid increment.
    const fn as_increment(self) -> Option<i64> {
        match self {
            Self::Int(by) if by.unsigned_abs() <= MAX_INCREMENT.unsigned_abs() => Some(by),
            _ => None,
        }
    }
}
