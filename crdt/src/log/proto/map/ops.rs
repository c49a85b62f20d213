//! Operations on maps, sets, counters and registers, as encoded in an entry's payload.

use aether_core::wire::{Reader, WireError, Writer};

use crate::log::proto::{
    entry::{Kind, MAX_PAYLOAD},
    id::{Dot, FeedId, Tag},
};

/// Maximum size of a key in bytes.
pub const MAX_KEY: usize = 1024;

/// Maximum size of a value in bytes. Leaves space in the payload for the rest of the operation.
pub const MAX_VALUE: usize = MAX_PAYLOAD - 8192;

/// Maximum number of dots that one operation references.
pub const MAX_OVER: usize = 64;

/// The effect of an operation on its key, besides removing the referenced dots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Sets the value of a map key or register. A set element has an empty value.
    Put(Vec<u8>),
    /// Sets no value.
    Remove,
    /// Sets the feed's total for a counter: the sum added since the feed started or since its total
    /// was last removed.
    Count(i64),
}

/// An operation on one key of a collection: a change, and the dots that it removes.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 1 | change: 1 put, 2 remove, 3 count | |
/// | 2 + n | length of the key, and the key | at most 1,024 bytes |
/// | 1 | number of feeds | at most 64 |
/// | 40 each | feeds | strictly ascending, each used by a dot |
/// | 1 | number of dots | at most 64 |
/// | 21 each | dots: feed index (1), number (8), tag (8), index (4) | strictly ascending |
/// | rest | put: value; remove: nothing; count: total, signed (8) | at most 1,040,384 bytes |
///
/// Integers are big endian, and the encoding is canonical. The author's own earlier dots for the
/// key needn't be listed: a later operation on the same branch removes them.
///
/// Whether the author really observed the listed dots can't be verified, and nothing relies on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    key: Vec<u8>,
    over: Vec<Dot>,
    change: Change,
}

impl Op {
    /// Creates an operation on `key` that removes the dots in `over`, given in any order, and then
    /// applies `change`.
    ///
    /// # Errors
    /// A limit is exceeded. Use [`all`](Self::all) for more dots than fit in one operation.
    pub fn new(
        key: impl Into<Vec<u8>>,
        over: impl IntoIterator<Item = Dot>,
        change: Change,
    ) -> Result<Self, OpError> {
        let (key, mut over) = (key.into(), Vec::from_iter(over));
        over.sort_unstable();
        over.dedup();
        if key.len() > MAX_KEY {
            return Err(OpError::Key { len: key.len() });
        }
        if over.len() > MAX_OVER {
            return Err(OpError::Over { count: over.len() });
        }
        match &change {
            Change::Put(value) if value.len() > MAX_VALUE => {
                Err(OpError::Value { len: value.len() })
            }
            _ => Ok(Self { key, over, change }),
        }
    }

    /// Creates operations that remove any number of dots and then apply `change`: removals of 64
    /// dots each, then the change with the remainder. Within one entry they act as one operation.
    ///
    /// # Errors
    /// As [`new`](Self::new), except that the number of dots is unlimited.
    pub fn all(key: &[u8], over: &[Dot], change: Change) -> Result<Vec<Self>, OpError> {
        let mut chunks: Vec<&[Dot]> = over.chunks(MAX_OVER).collect();
        let last = chunks.pop().unwrap_or_default().to_vec();
        let mut ops = Vec::with_capacity(chunks.len() + 1);
        for chunk in chunks {
            ops.push(Self::new(key, chunk.to_vec(), Change::Remove)?);
        }
        ops.push(Self::new(key, last, change)?);
        Ok(ops)
    }

    /// Returns the key.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the dots that the operation removes, ascending.
    pub fn over(&self) -> &[Dot] {
        &self.over
    }

    /// Returns the change to the key.
    pub const fn change(&self) -> &Change {
        &self.change
    }

    /// Whether the operation is valid for this kind of collection. All kinds accept `Remove`. Maps
    /// also accept `Put`, sets accept `Put` with an empty value, and counters accept `Count`. A
    /// register is a map with only the empty key. Any other operation has no effect on any replica.
    #[must_use]
    pub const fn fits(&self, kind: Kind) -> bool {
        match (kind, &self.change) {
            (Kind::Map, Change::Put(_) | Change::Remove)
            | (Kind::Set, Change::Remove)
            | (Kind::Counter, Change::Count(_) | Change::Remove) => true,
            (Kind::Set, Change::Put(value)) => value.is_empty(),
            (Kind::Register, Change::Put(_) | Change::Remove) => self.key.is_empty(),
            _ => false,
        }
    }

    /// Encodes the operation in the format above.
    pub fn encode(&self) -> Vec<u8> {
        let mut feeds: Vec<FeedId> = self.over.iter().map(|dot| dot.feed).collect();
        feeds.dedup();
        let mut writer = Writer::default();
        let byte =
            |count: usize| u8::try_from(count).expect("an operation references at most 64 dots");
        writer.u8(match &self.change {
            Change::Put(_) => 1,
            Change::Remove => 2,
            Change::Count(_) => 3,
        });
        writer.bytes16(&self.key).u8(byte(feeds.len()));
        for feed in &feeds {
            feed.write(&mut writer);
        }
        writer.u8(byte(self.over.len()));
        for dot in &self.over {
            let at = feeds.partition_point(|feed| *feed < dot.feed);
            writer.u8(byte(at)).u64(dot.number).array(dot.tag.as_bytes()).u32(dot.index);
        }
        match &self.change {
            Change::Put(value) => writer.slice(value),
            Change::Remove => &mut writer,
            Change::Count(total) => writer.array(&total.to_be_bytes()),
        };
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode) and rejects anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self, OpError> {
        let mut reader = Reader::new(bytes);
        let change = reader.u8()?;
        let key = reader.bytes16(MAX_KEY)?.to_vec();
        let over = read_over(&mut reader)?;
        let change = match change {
            1 => Change::Put(reader.rest().to_vec()),
            2 => Change::Remove,
            3 => Change::Count(i64::from_be_bytes(reader.array()?)),
            change => return Err(OpError::Change { change }),
        };
        reader.end()?;
        Self::new(key, over, change)
    }
}

fn read_over(reader: &mut Reader<'_>) -> Result<Vec<Dot>, OpError> {
    let count = usize::from(reader.u8()?);
    if count > MAX_OVER {
        return Err(OpError::Over { count });
    }
    let feeds = (0..count).map(|_| FeedId::read(reader)).collect::<Result<Vec<_>, _>>()?;
    let count = usize::from(reader.u8()?);
    if count > MAX_OVER {
        return Err(OpError::Over { count });
    }
    let mut over = Vec::with_capacity(count);
    for _ in 0..count {
        let feed = feeds.get(usize::from(reader.u8()?)).ok_or(OpError::Order)?;
        let (number, tag) = (reader.u64()?, Tag::from_bytes(reader.array()?));
        over.push(Dot { feed: *feed, number, tag, index: reader.u32()? });
    }
    // Since the dots are sorted, this list equals `feeds` only if `feeds` is sorted and has no
    // unused feed.
    let mut named: Vec<FeedId> = over.iter().map(|dot| dot.feed).collect();
    named.dedup();
    if !over.is_sorted_by(|one, next| one < next) || named != feeds {
        return Err(OpError::Order);
    }
    Ok(over)
}

/// An error creating or decoding an operation. An invalid operation has no effect on any replica,
/// and its entry stays valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpError {
    /// A key that is too long.
    #[error("key too long: {len} bytes, the limit is 1,024")]
    Key {
        /// Length in bytes.
        len: usize,
    },
    /// A value that is too long.
    #[error("value too large: {len} bytes, the limit is 1,040,384")]
    Value {
        /// Length in bytes.
        len: usize,
    },
    /// Too many dots or feeds.
    #[error("the operation overwrites too many earlier writes: {count}, the limit is 64")]
    Over {
        /// The number found.
        count: usize,
    },
    /// Dots or feeds are out of order, duplicated or unused.
    #[error(
        "the operation's list of overwritten writes is unsorted, has duplicates or does not match \
         its list of feeds"
    )]
    Order,
    /// The change type is unknown.
    #[error("unsupported change kind {change}")]
    Change {
        /// The byte found.
        change: u8,
    },
    /// The encoding is too short or too long.
    #[error("malformed map operation")]
    Torn(#[from] WireError),
}
