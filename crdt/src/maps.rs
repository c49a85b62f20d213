//! Typed handles to the maps, sets, counters and registers of a space.
//!
//! All four are one CRDT, [`map`](crate::proto::map), which the log applies as it stores entries.

mod authors;
mod counter;
mod key;
mod map;
mod name;
mod recent;
mod register;
mod set;
mod update;
mod watch;

use aether_store::ReadError;
use serde::{Serialize, de::DeserializeOwned};

pub(crate) use self::authors::{byline, bylines_map};
pub use self::{
    authors::Author,
    counter::Counter,
    key::{AsKey, Key},
    map::{Map, MapBatch},
    recent::{OwnFeeds, RecentWrites},
    register::Register,
    set::Set,
    update::UpdateError,
    watch::{Changed, Watch},
};
use crate::{
    log::proto::{
        entry::{Collection, Kind},
        map::EditError,
    },
    replication::{Space, WriteFailed},
};

impl Space {
    /// Returns the map with this name. As with all collections, the key and value types are a
    /// convention of the application. The first put [lists](Self::contents) the map, unless its
    /// name starts with `aether` and a space.
    ///
    /// Aether keeps its own records under such names, so don't choose one for new data. They
    /// aren't refused, since existing programs may use them. Changing the rows of `aether
    /// attachments` or `aether documents v2` can delete files or unlist documents on all nodes.
    pub fn map<K, V>(&self, name: &str) -> Map<K, V> {
        Map::new(self.clone(), name)
    }

    /// Returns the set with this name.
    pub fn set<K>(&self, name: &str) -> Set<K> {
        Set::new(self.clone(), Collection::new(Kind::Set, name))
    }

    /// Returns the counters with this name, one per key.
    pub fn counter<K>(&self, name: &str) -> Counter<K> {
        Counter::new(self.clone(), Collection::new(Kind::Counter, name))
    }

    /// Returns the register with this name, which holds a single value.
    pub fn register<V>(&self, name: &str) -> Register<V> {
        Register::new(self.clone(), Collection::new(Kind::Register, name))
    }
}

/// An error writing to a collection. Nothing was written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// A key or a value is too large.
    #[error(transparent)]
    Edit(#[from] EditError),
    /// serde can't encode the value.
    #[error("failed to encode the value as CBOR: {reason}")]
    Encode {
        /// The encoder's error message.
        reason: String,
    },
    /// The space rejected the write, or the node has stopped.
    #[error(transparent)]
    Failed(#[from] WriteFailed),
}

/// An error reading a collection.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LookupError {
    /// The space was closed or deleted on this node.
    #[error("the space was closed on this node: reopen or rejoin it")]
    Left,
    /// Reading from the store failed.
    #[error(transparent)]
    Store(ReadError),
    /// A stored value is not of the expected type.
    #[error("failed to decode the value as the expected type: {reason}")]
    Decode {
        /// The decoder's error message.
        reason: String,
    },
    /// A stored key is not of the expected type.
    #[error("failed to decode a key as the expected type")]
    Key,
}

impl From<ReadError> for LookupError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Closed { .. } => Self::Left,
            error => Self::Store(error),
        }
    }
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, WriteError> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes)
        .map_err(|error| WriteError::Encode { reason: error.to_string() })?;
    Ok(bytes)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, LookupError> {
    // ciborium refuses nesting deeper than 256.
    ciborium::from_reader(bytes).map_err(|error| LookupError::Decode { reason: error.to_string() })
}
