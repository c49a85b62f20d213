//! The strict decoder of Automerge changes.
//!
//! A [`Change`] is a batch of operations by one actor: a *change chunk* of Automerge's binary
//! format (<https://automerge.org/automerge-binary-format-spec>) as written by release 0.12.
//! Automerge's own decoder accepts more than its encoder produces, which is unsafe for shared
//! documents. A saved document stores a table of operations rather than changes; on load, Automerge
//! re-encodes every change from it and rejects the file if a hash differs. Applying one change with
//! an overlong integer thus makes a document permanently unloadable. Changes are therefore decoded
//! strictly.
//!
//! *Invariant*: `Change::decode(bytes)` is `Ok` ⟹ `bytes` is exactly what Automerge would write for
//! the decoded operations.
//!
//! # Rules A
//!
//! These rules depend only on the bytes, so every replica reaches the same verdict regardless of
//! its state. Whether the referenced objects, elements and predecessors exist is checked by
//! [`rules`] B, once the change's causal past has arrived.
//!
//! | rule | requirement |
//! |---|---|
//! | A1 | type 1; at most 1 MiB minus 64 bytes; correct length and checksum; all encodings minimal, in order, without trailing bytes; text is UTF-8 |
//! | A2 | 1 to 100,000 operations |
//! | A3 | non-delete operations ≤ 4,096 + bytes of the chunk; predecessors ≤ 2 × operations + 4,096 |
//! | A4 | at most 4,096 dependencies; a message of at most 1 KiB; 0 ≤ time < 2^40 |
//! | A5 | the actor is the author's actor in this document, as given by the caller |
//! | A6 | every actor index is in range, and every other actor is referenced |
//! | A7 | known actions in the shapes below; keys ≤ 1 KiB; mark names 1 to 128 bytes, mark values ≤ 4 KiB; at most 1,024 marks |
//! | A8 | \|initial counter value\| ≤ 2^53, \|increment\| ≤ 2^32 |
//! | A9 | first operation's number + operations ≤ 2^31 |
//! | A10 | a predecessor is referenced at most once per change, except by increments |
//!
//! The allowed shapes; anything else violates A7:
//!
//! | operation | key | inserts | value | predecessors |
//! |---|---|---|---|---|
//! | set | string or element | no | any scalar | any |
//! | make map, list, text | string or element | no | null | any |
//! | set | head or element | yes | any scalar | none |
//! | make map, list, text | head or element | yes | null | none |
//! | delete | string or element | no | null | at least one |
//! | increment | string or element | no | int | at least one |
//! | mark begin, directly followed by its end in the same object | head or element | yes | scalar and name; null, no name | none |
//!
//! # Two passes
//!
//! Columns are run-length encoded, so a hundred bytes can claim a hundred million operations. The
//! first pass sums the runs without expanding them and fails at the limits. It takes O(bytes) time
//! and allocates only the dependency and actor lists, which the input contains in full. The second
//! pass expands the runs in O(operations + predecessors), bounded by A2 and A3.
//!
//! [`rules`]: crate::proto::document::rules

pub mod byline;
mod chunk;
mod column;
pub mod copy;
pub mod derived;
pub mod detached;
pub mod op;
pub(crate) mod outline;
pub(crate) mod rewrite;
mod rows;

use std::fmt;

use aether_core::{Domain, wire::Writer};

pub use self::{
    chunk::Column,
    column::ColumnError,
    rows::{Action, Key, Kind, ObjectId, OpId, Row, Value},
};
use super::{
    entry::Collection,
    id::{FeedId, SpaceId},
};

/// Maximum size of a change in bytes: 1 MiB minus the entry's overhead (A1).
pub const MAX_CHUNK: usize = (1 << 20) - 64;
/// Maximum number of operations in a change (A2).
pub const MAX_OPERATIONS: usize = 100_000;
/// The slack in rule A3: how far the number of operations may exceed the chunk's size in bytes, and
/// how far the number of predecessors may exceed two per operation.
pub const SLACK: usize = 4_096;
/// Maximum number of dependencies of a change (A4).
pub const MAX_DEPS: usize = 4_096;
/// Maximum size of a change's message in bytes (A4).
pub const MAX_MESSAGE: usize = 1_024;
/// Exclusive upper bound on timestamps: 2^40 seconds since the Unix epoch (A4).
pub const MAX_TIME: i64 = 1 << 40;
/// Maximum size of a map key in bytes (A7).
pub const MAX_KEY: usize = 1_024;
/// Maximum size of a mark's name in bytes (A7).
pub const MAX_MARK_NAME: usize = 128;
/// Maximum size of a mark's value in bytes (A7).
pub const MAX_MARK_VALUE: usize = 4_096;
/// Maximum number of marks in a change, each a begin and an end (A7).
pub const MAX_MARKS: usize = 1_024;
/// Maximum magnitude of a counter's initial value (A8).
pub const MAX_COUNTER: i64 = 1 << 53;
/// Maximum magnitude of an increment (A8).
pub const MAX_INCREMENT: i64 = 1 << 32;
/// Exclusive upper bound on operation numbers: 2^31 (A9).
pub const MAX_OP: u64 = 1 << 31;

/// The writer of a change: one actor slot of one author in one document. Exactly 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActorId(pub [u8; 16]);

const ACTOR: Domain = Domain::new("aether 2026-11 document actor v1");

impl ActorId {
    /// Derives the actor for an actor slot (A5): the first 16 bytes of BLAKE3, context `aether
    /// 2026-11 document actor v1`, over space, document, feed and slot. Thus no author can use
    /// another's actor, and a restored backup, being a new incarnation, never reuses a sequence
    /// number.
    pub fn of(space: &SpaceId, document: &Collection, feed: &FeedId, slot: u8) -> Self {
        let mut writer = Writer::with_capacity(SpaceId::LEN + 16 + FeedId::LEN + 1);
        writer.array(space.as_hash().as_bytes()).array(document.id());
        feed.write(&mut writer);
        writer.u8(slot);
        let hash = ACTOR.hash(&writer.finish());
        Self(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }
}

/// The SHA-256 hash that identifies a change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChangeHash(pub [u8; 32]);

impl fmt::Debug for ChangeHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// A change that satisfies the decoding rules A1 to A10. Strings and bytes are borrowed from the
/// input.
#[derive(Clone, Debug, PartialEq)]
pub struct Change<'a> {
    /// The hash that identifies the change.
    pub hash: ChangeHash,
    /// The author's actor, followed by the other referenced actors in ascending order. An [`OpId`]
    /// indexes into this list.
    pub actors: Vec<ActorId>,
    /// The claimed sequence number among the actor's changes.
    pub seq: u64,
    /// The number of the first operation; the rest are numbered consecutively.
    pub start_op: u32,
    /// The dependencies, in ascending order.
    pub deps: Vec<ChangeHash>,
    /// The time claimed by the author, in seconds since the Unix epoch.
    pub time: i64,
    /// The author's commit message.
    pub message: Option<&'a str>,
    /// The operations, in order. Never empty.
    pub rows: Vec<Row<'a>>,
    preds: Vec<OpId>,
}

impl<'a> Change<'a> {
    /// Decodes a change by `actor`, enforcing rules A1 to A10 of the [module](self).
    ///
    /// Costs one SHA-256 over `bytes` and O(bytes) steps. If that pass succeeds, costs a further
    /// O(operations + predecessors) steps, 112 B per operation and 16 B per predecessor. Never
    /// panics.
    pub fn decode(bytes: &'a [u8], actor: &ActorId) -> Result<Self, DecodeError> {
        let chunk = chunk::Chunk::parse(bytes)?;
        if chunk.actors.first() != Some(actor) {
            return Err(DecodeError::Actor);
        }
        let mut steps = 0;
        let totals = rows::scan(&chunk.columns, chunk.actors.len(), bytes.len(), &mut steps)?;
        let end = chunk.start_op.checked_add(totals.operations as u64);
        let start_op = match (end, u32::try_from(chunk.start_op)) {
            (Some(end), Ok(start_op)) if end <= MAX_OP => start_op,
            _ => return Err(DecodeError::OperationNumber),
        };
        let (rows, preds) = rows::expand(&chunk.columns, &chunk.actors, &totals)?;
        Ok(Self {
            hash: chunk.hash,
            actors: chunk.actors,
            seq: chunk.seq,
            start_op,
            deps: chunk.deps,
            time: chunk.time,
            message: chunk.message,
            rows,
            preds,
        })
    }

    /// Returns the actor that wrote the change.
    pub fn actor(&self) -> ActorId {
        self.actors[0]
    }

    /// Returns the actor in an operation id that occurs in this change.
    ///
    /// # Panics
    /// If the id is from another change and its actor index is out of range.
    pub fn actor_of(&self, id: OpId) -> ActorId {
        self.actors[id.actor as usize]
    }

    /// Returns the operations that a row overwrites, deletes or increments, sorted by number and
    /// then by the actor's bytes.
    ///
    /// # Panics
    /// If the row is from another change and its predecessors are out of range.
    pub fn preds(&self, row: &Row<'_>) -> &[OpId] {
        &self.preds[row.preds.clone()]
    }
}

/// A rule for changes: A1 to A10 are about their format, and B1 to B9 about their causal past.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the rules are described in the module docs")]
pub enum Rule {
    A1,
    A2,
    A3,
    A4,
    A5,
    A6,
    A7,
    A8,
    A9,
    A10,
    B1,
    B2,
    B3,
    B4,
    B5,
    B6,
    B7,
    B8,
    B9,
}

/// An error decoding a change. No replica may store it; [`DecodeError::rule`] gives the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The change has too many bytes.
    #[error("change too large: the limit is {MAX_CHUNK} bytes")]
    TooLarge,
    /// The first four bytes aren't Automerge's magic number.
    #[error("not an Automerge chunk: wrong magic bytes")]
    Magic,
    /// The chunk is a document, a compressed change, a bundle, or of an unknown type.
    #[error("unsupported chunk type {0}: expected an uncompressed change")]
    Type(u8),
    /// The length doesn't match the header.
    #[error("the chunk's length does not match its header")]
    Length,
    /// The checksum isn't a prefix of the hash.
    #[error("checksum mismatch")]
    Checksum,
    /// A field before the columns is malformed.
    #[error("a field before the columns is malformed")]
    Field(#[source] ColumnError),
    /// The dependencies aren't in ascending order.
    #[error("the dependencies are not in ascending order")]
    DepOrder,
    /// The other actors aren't in ascending order, or include the author.
    #[error("the list of other actors is not in ascending order, or includes the author")]
    ActorOrder,
    /// An actor id isn't 16 bytes long.
    #[error("invalid actor id: expected 16 bytes")]
    ActorLength,
    /// A column is unknown, out of order, compressed or empty.
    #[error("column {0:#x} is unknown, compressed, empty or out of order")]
    UnknownColumn(u64),
    /// Bytes after the last column.
    #[error("unexpected bytes after the last column")]
    Extra,
    /// A column is malformed.
    #[error("column {0:?} is malformed")]
    Column(Column, #[source] ColumnError),
    /// The columns of an object's id disagree.
    #[error("invalid object id: incomplete or zero")]
    Object,
    /// The columns of a key disagree.
    #[error("invalid key: expected a string, a list element or the list head")]
    Key,
    /// An operation's predecessors aren't in ascending order, or one is zero.
    #[error("an operation's predecessors are not in ascending order, or include zero")]
    PredOrder,
    /// No operation, or too many.
    #[error("invalid number of operations in a change: expected 1 to 100,000")]
    Operations,
    /// Too many rows for the size of the chunk.
    #[error("too many operations for the size of the chunk")]
    Rows,
    /// Too many predecessors for the number of operations.
    #[error("too many predecessors for the number of operations")]
    Preds,
    /// Too many dependencies.
    #[error("too many dependencies in a change: the limit is 4,096")]
    Deps,
    /// The message is too long.
    #[error("change message too long: the limit is 1 KiB")]
    Message,
    /// The timestamp is before 1970 or exceeds the maximum.
    #[error("the timestamp is out of range")]
    Time,
    /// The actor doesn't belong to the author.
    #[error("the change's actor id does not belong to its author")]
    Actor,
    /// An actor index is out of range.
    #[error("actor index out of range")]
    ActorIndex,
    /// A listed actor isn't referenced by any operation.
    #[error("a listed actor is not referenced by any operation")]
    UnusedActor,
    /// An action is unknown or creates a table.
    #[error("unsupported action {0}")]
    Action(u64),
    /// A value has an unknown type.
    #[error("unsupported value type {0}")]
    ValueType(u8),
    /// An operation has an invalid combination of fields.
    #[error("operation {0} has an invalid combination of fields")]
    Shape(usize),
    /// A key is too long.
    #[error("key too long: the limit is 1 KiB")]
    KeyLength,
    /// A mark's name is empty or too long.
    #[error("invalid mark name: expected 1 to 128 bytes")]
    MarkName,
    /// A mark's value is too long.
    #[error("mark value too large: the limit is 4 KiB")]
    MarkValue,
    /// Too many marks.
    #[error("too many marks in a change: the limit is 1,024")]
    Marks,
    /// A counter's initial value is too large.
    #[error("initial counter value out of range: expected -2^53 to 2^53")]
    Counter,
    /// An increment is too large.
    #[error("increment out of range: expected -2^32 to 2^32")]
    Increment,
    /// An operation number is too large.
    #[error("operation number too large: must be below 2^31")]
    OperationNumber,
    /// A predecessor is referenced by two operations.
    #[error("a predecessor is referenced twice")]
    PredTwice,
}

impl DecodeError {
    /// Returns the violated rule.
    pub const fn rule(&self) -> Rule {
        match self {
            Self::TooLarge
            | Self::Magic
            | Self::Type(_)
            | Self::Length
            | Self::Checksum
            | Self::Field(_)
            | Self::DepOrder
            | Self::ActorOrder
            | Self::ActorLength
            | Self::UnknownColumn(_)
            | Self::Extra
            | Self::Column(..)
            | Self::Object
            | Self::Key
            | Self::PredOrder => Rule::A1,
            Self::Operations => Rule::A2,
            Self::Rows | Self::Preds => Rule::A3,
            Self::Deps | Self::Message | Self::Time => Rule::A4,
            Self::Actor => Rule::A5,
            Self::ActorIndex | Self::UnusedActor => Rule::A6,
            Self::Action(_)
            | Self::ValueType(_)
            | Self::Shape(_)
            | Self::KeyLength
            | Self::MarkName
            | Self::MarkValue
            | Self::Marks => Rule::A7,
            Self::Counter | Self::Increment => Rule::A8,
            Self::OperationNumber => Rule::A9,
            Self::PredTwice => Rule::A10,
        }
    }
}
