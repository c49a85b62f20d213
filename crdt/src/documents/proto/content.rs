//! Document content as seen by readers and writers: values, objects and their ids.
//!
//! An object is identified by the operation that created it, an [`OpRef`], which is permanent and
//! the same on every replica. Ids may be untrusted: an unknown id causes an error, not a panic.

mod text;

use std::{collections::BTreeMap, fmt};

use automerge::ObjType;

pub use text::{Expand, Mark, Span, TextUnit};

use super::{ActorId, Kind};

/// The character that represents a block when a text is read as a string.
pub const PLACEHOLDER: char = '\u{fffc}';

/// An operation id. Ordered as in Automerge: by counter, then by actor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpRef {
    /// The operation's number.
    pub counter: u32,
    /// The actor that wrote the operation.
    pub actor: ActorId,
}

impl fmt::Debug for OpRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, second, ..] = self.actor.0;
        write!(f, "{}@{first:02x}{second:02x}", self.counter)
    }
}

impl OpRef {
    /// Converts to an Automerge id. The actor index hint is deliberately invalid, which forces
    /// Automerge to look up the actor.
    pub(super) fn to_automerge(self) -> automerge::ObjId {
        let actor = automerge::ActorId::from(self.actor.0);
        automerge::ObjId::Id(self.counter.into(), actor, usize::MAX)
    }

    /// Returns a cursor on the operation's element, or `None` if the number is invalid.
    pub(super) fn to_cursor(self) -> Option<automerge::Cursor> {
        let actor = automerge::ActorId::from(self.actor.0).to_hex_string();
        automerge::Cursor::try_from(format!("{}@{actor}", self.counter)).ok()
    }

    /// Returns `None` for the root, and for ids that no accepted change can have created.
    pub(super) fn of(id: &automerge::ObjId) -> Option<Self> {
        let automerge::ObjId::Id(counter, actor, _) = id else { return None };
        let actor = ActorId(actor.to_bytes().try_into().ok()?);
        Some(Self { counter: u32::try_from(*counter).ok()?, actor })
    }
}

/// A map, list or text of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjId {
    /// The root map of every document.
    Root,
    /// The object created by this operation.
    Made(OpRef),
}

impl ObjId {
    pub(super) fn to_automerge(self) -> automerge::ObjId {
        match self {
            Self::Root => automerge::ROOT,
            Self::Made(made) => made.to_automerge(),
        }
    }

    pub(super) fn of(id: &automerge::ObjId) -> Option<Self> {
        match id {
            automerge::ObjId::Root => Some(Self::Root),
            id @ automerge::ObjId::Id(..) => OpRef::of(id).map(Self::Made),
        }
    }
}

/// A location in an object: a map key, or an index into a list or text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Prop {
    /// A key of a map.
    Key(String),
    /// An index: elements of a list, [units](TextUnit) of a text.
    Index(usize),
}

impl From<&str> for Prop {
    fn from(key: &str) -> Self {
        Self::Key(key.into())
    }
}

impl From<String> for Prop {
    fn from(key: String) -> Self {
        Self::Key(key)
    }
}

impl From<usize> for Prop {
    fn from(index: usize) -> Self {
        Self::Index(index)
    }
}

impl Prop {
    pub(super) fn to_automerge(&self) -> automerge::Prop {
        match self {
            Self::Key(key) => automerge::Prop::Map(key.clone()),
            Self::Index(index) => automerge::Prop::Seq(*index),
        }
    }

    pub(super) fn of(prop: automerge::Prop) -> Self {
        match prop {
            automerge::Prop::Map(key) => Self::Key(key),
            automerge::Prop::Seq(index) => Self::Index(index),
        }
    }
}

/// A value that is not an object.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the variant names are self-explanatory")]
pub enum Scalar {
    Null,
    Boolean(bool),
    Uint(u64),
    Int(i64),
    F64(f64),
    Str(String),
    Bytes(Vec<u8>),
    /// The initial value plus all increments, including concurrent ones. Reading is linear in the
    /// number of increments, so use the space's standalone `Counter` type for frequent counting.
    Counter(i64),
    /// Milliseconds since the Unix epoch.
    Timestamp(i64),
}

impl Scalar {
    pub(super) fn to_automerge(&self) -> automerge::ScalarValue {
        use automerge::ScalarValue as Other;
        match self {
            Self::Null => Other::Null,
            Self::Boolean(value) => Other::Boolean(*value),
            Self::Uint(value) => Other::Uint(*value),
            Self::Int(value) => Other::Int(*value),
            Self::F64(value) => Other::F64(*value),
            Self::Str(value) => Other::Str(value.as_str().into()),
            Self::Bytes(value) => Other::Bytes(value.clone()),
            Self::Counter(value) => Other::counter(*value),
            Self::Timestamp(value) => Other::Timestamp(*value),
        }
    }

    pub(super) fn of(value: &automerge::ScalarValue) -> Self {
        use automerge::ScalarValue as Other;
        match value {
            // Accepted changes have no values of unknown type (A7).
            Other::Null | Other::Unknown { .. } => Self::Null,
            Other::Boolean(value) => Self::Boolean(*value),
            Other::Uint(value) => Self::Uint(*value),
            Other::Int(value) => Self::Int(*value),
            Other::F64(value) => Self::F64(*value),
            Other::Str(value) => Self::Str(value.to_string()),
            Other::Bytes(value) => Self::Bytes(value.clone()),
            Other::Counter(value) => Self::Counter(value.into()),
            Other::Timestamp(value) => Self::Timestamp(*value),
        }
    }

    /// Like `==`, but a NaN is the same as itself.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self == other
            || matches!((self, other), (Self::F64(a), Self::F64(b)) if a.is_nan() && b.is_nan())
    }

    /// Whether it is the value that a field of its type has before anybody sets it.
    pub(super) fn is_blank(&self) -> bool {
        match self {
            Self::Null => true,
            Self::Boolean(value) => !value,
            Self::Uint(value) => *value == 0,
            Self::Int(value) | Self::Counter(value) | Self::Timestamp(value) => *value == 0,
            Self::F64(value) => *value == 0.0,
            Self::Str(value) => value.is_empty(),
            Self::Bytes(value) => value.is_empty(),
        }
    }

    /// Returns a lower bound on the encoded size. Under rule A3, a change with more bytes may have
    /// more operations.
    pub(super) const fn bytes(&self) -> usize {
        match self {
            Self::Null | Self::Boolean(_) => 0,
            Self::Uint(_) | Self::Int(_) | Self::Counter(_) | Self::Timestamp(_) => 1,
            Self::F64(_) => 8,
            Self::Str(value) => value.len(),
            Self::Bytes(value) => value.len(),
        }
    }
}

macro_rules! scalar_from {
    ($($from:ty => $into:expr),* $(,)?) => {
        $(impl From<$from> for Scalar {
            fn from(value: $from) -> Self {
                $into(value)
            }
        })*
    };
}

scalar_from! {
    bool => Self::Boolean,
    u64 => Self::Uint,
    u32 => |value| Self::Uint(u64::from(value)),
    i64 => Self::Int,
    i32 => |value| Self::Int(i64::from(value)),
    f64 => Self::F64,
    String => Self::Str,
    &str => |value: &str| Self::Str(value.into()),
    Vec<u8> => Self::Bytes,
}

/// The item at a location: a scalar, or a reference to an object.
#[derive(Clone, Debug, PartialEq)]
pub enum Node {
    /// A value.
    Scalar(Scalar),
    /// An object of that kind.
    Object(Kind, ObjId),
}

impl Node {
    /// Returns `None` for a table, which accepted changes can't create (A7).
    pub(super) fn of(value: &automerge::Value<'_>, id: &automerge::ObjId) -> Option<Self> {
        match value {
            automerge::Value::Scalar(value) => Some(Self::Scalar(Scalar::of(value))),
            automerge::Value::Object(kind) => Some(Self::Object(Kind::of(*kind)?, ObjId::of(id)?)),
        }
    }

    /// Returns the object's id, or `None` for a scalar.
    pub const fn object(&self) -> Option<ObjId> {
        match self {
            Self::Scalar(_) => None,
            Self::Object(_, object) => Some(*object),
        }
    }

    /// Converts to `Content`. An object becomes an empty object of the same kind.
    pub(super) fn to_shallow(&self) -> Content {
        match self {
            Self::Scalar(value) => Content::Scalar(value.clone()),
            Self::Object(Kind::Map, _) => Content::Map(BTreeMap::new()),
            Self::Object(Kind::List, _) => Content::List(Vec::new()),
            Self::Object(Kind::Text, _) => Content::Text(String::new()),
        }
    }
}

impl Kind {
    pub(super) const fn to_automerge(self) -> ObjType {
        match self {
            Self::Map => ObjType::Map,
            Self::List => ObjType::List,
            Self::Text => ObjType::Text,
        }
    }

    pub(super) const fn of(kind: ObjType) -> Option<Self> {
        match kind {
            ObjType::Map => Some(Self::Map),
            ObjType::List => Some(Self::List),
            ObjType::Text => Some(Self::Text),
            ObjType::Table => None,
        }
    }
}

/// A scalar, or an object with its entire content. Conflicts are resolved to the winning value.
/// Texts lose their marks, and each block becomes a [`PLACEHOLDER`].
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// A value.
    Scalar(Scalar),
    /// A map.
    Map(BTreeMap<String, Self>),
    /// A list.
    List(Vec<Self>),
    /// A text.
    Text(String),
}

impl<S: Into<Scalar>> From<S> for Content {
    fn from(value: S) -> Self {
        Self::Scalar(value.into())
    }
}

impl Content {
    /// Creates an empty map.
    pub const fn map() -> Self {
        Self::Map(BTreeMap::new())
    }

    pub(super) fn of(value: &automerge::hydrate::Value) -> Self {
        use automerge::hydrate::Value;
        match value {
            Value::Scalar(value) => Self::Scalar(Scalar::of(value)),
            Value::Map(map) => {
                let entries = map.iter().map(|(key, value)| (key.clone(), Self::of(&value.value)));
                Self::Map(entries.collect())
            }
            Value::List(list) => {
                Self::List(list.iter().map(|item| Self::of(&item.value)).collect())
            }
            Value::Text(text) => Self::Text(text.to_string()),
        }
    }
}

/// Converts an Automerge value and its operation id.
pub(super) fn tagged(
    (value, id): (automerge::Value<'_>, automerge::ObjId),
) -> Option<(Node, OpRef)> {
    Some((Node::of(&value, &id)?, OpRef::of(&id)?))
}
