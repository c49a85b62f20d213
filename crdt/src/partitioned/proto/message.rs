//! The requests and responses that nodes of a partitioned map exchange as service calls.

use aether_core::{
    Hash, PublicKey,
    wire::{Reader, WireError, Writer, from_cbor, to_cbor},
};
use minicbor::{
    Decode, Encode,
    bytes::{ByteArray, ByteVec},
};

use super::{Answer, Context, Level, Page};
use crate::{
    log::proto::{
        id::{EntryId, FeedId},
        map::{Element, MAX_KEY, MAX_VALUE},
        time::Hybrid,
    },
    replication::proto::sync::{MAX_ROWS, Row, read_rows, write_rows},
};

/// Maximum size of a request or response in bytes.
pub const MAX_MESSAGE: usize = 3 << 20;
/// Approximate maximum size of a page's elements in bytes.
pub const MAX_PAGE: usize = 1 << 20;
/// Maximum number of keys in a page.
pub const MAX_PAGE_KEYS: usize = 1024;

/// A request to another node. Encoded as a CBOR array that starts with the variant number.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(flat)]
pub enum MapRequest {
    /// Writes to the receiver's copy. The response is sent once enough owners hold the write.
    #[n(0)]
    Write {
        /// The partition.
        #[n(0)]
        partition: u16,
        /// The key.
        #[n(1)]
        key: ByteVec,
        /// The value; `None` removes the values observed at the key.
        #[n(2)]
        value: Option<ByteVec>,
        /// The consistency level: 1 one, 2 quorum, 3 all.
        #[n(3)]
        level: u8,
    },
    /// Reads a key from the receiver's copy.
    #[n(1)]
    Get {
        /// The partition.
        #[n(0)]
        partition: u16,
        /// The key.
        #[n(1)]
        key: ByteVec,
    },
    /// Reads a page of keys from the receiver's copy.
    #[n(2)]
    Scan {
        /// The partition.
        #[n(0)]
        partition: u16,
        /// The inclusive lower bound of the keys.
        #[n(1)]
        from: ByteVec,
        /// The maximum number of keys, capped at [`MAX_PAGE_KEYS`].
        #[n(2)]
        limit: u32,
    },
    /// Compares the receiver's copy with the sender's.
    #[n(3)]
    Compare {
        /// The partition.
        #[n(0)]
        partition: u16,
        /// The sender's [view](super::Placement::view).
        #[n(1)]
        view: ByteArray<32>,
        /// The sender's per-feed summaries (rows), ascending, in [`write_rows`] chunks of at most
        /// 256.
        #[n(2)]
        rows: Vec<ByteVec>,
    },
    /// Starts anti-entropy with a peer now, because one of the two is missing entries.
    #[n(4)]
    Hasten {
        /// The partition.
        #[n(0)]
        partition: u16,
        /// The peer's public key.
        #[n(1)]
        peer: ByteArray<32>,
    },
}

/// A node's response to a request.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(flat)]
pub enum MapResponse {
    /// The responder can't serve the request; another node may.
    #[n(0)]
    Declined {
        /// The reason. 1: not an owner, by the responder's view. 2: the copy is incomplete. 3: disk
        /// failure or shutdown. 4: too few owners held the write by the call's deadline; it may
        /// still take effect. 5: the response is too large.
        #[n(0)]
        why: u8,
    },
    /// The write is synced on `held` owners.
    #[n(1)]
    Written {
        /// The number of owners.
        #[n(0)]
        held: u16,
    },
    /// The responder's elements for the key.
    #[n(2)]
    Answer {
        /// The responder's [view](super::Placement::view).
        #[n(0)]
        view: ByteArray<32>,
        /// Whether the responder is a current rather than a former owner.
        #[n(1)]
        owns: bool,
        /// The causal context, encoded by [`write_context`].
        #[n(2)]
        context: ByteVec,
        /// The live elements, encoded by [`write_elements`].
        #[n(3)]
        elements: ByteVec,
    },
    /// A page of the responder's keys.
    #[n(3)]
    Page {
        /// The responder's [view](super::Placement::view).
        #[n(0)]
        view: ByteArray<32>,
        /// Whether the responder is a current rather than a former owner.
        #[n(1)]
        owns: bool,
        /// The causal context, encoded by [`write_context`].
        #[n(2)]
        context: ByteVec,
        /// The keys, ascending, each with its elements encoded by [`write_elements`].
        #[n(3)]
        keys: Vec<(ByteVec, ByteVec)>,
        /// Whether more keys follow.
        #[n(4)]
        more: bool,
    },
    /// The result of a comparison: a [`Comparison`](super::Comparison) without the digest.
    #[n(4)]
    Compared {
        /// Whether both nodes have the same view.
        #[n(0)]
        same_view: bool,
        /// Whether the responder owns the partition.
        #[n(1)]
        owns: bool,
        /// Whether the responder has a copy.
        #[n(2)]
        has_copy: bool,
        /// Whether the responder holds everything that the requester does.
        #[n(3)]
        covers_yours: bool,
        /// Whether the requester holds everything that the responder does.
        #[n(4)]
        covers_mine: bool,
    },
    /// Anti-entropy is starting.
    #[n(5)]
    Hastened {},
}

/// The reason why a node declined a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Declined {
    /// The node doesn't own the partition.
    NotOwner,
    /// The node's copy is incomplete.
    NotWhole,
    /// The node's disk failed, or the node is stopping.
    Failed,
    /// Too few owners hold the write.
    Short,
    /// The response is too large.
    TooLarge,
}

impl Declined {
    /// Returns the wire encoding.
    pub const fn to_byte(self) -> u8 {
        match self {
            Self::NotOwner => 1,
            Self::NotWhole => 2,
            Self::Failed => 3,
            Self::Short => 4,
            Self::TooLarge => 5,
        }
    }

    /// Decodes a reason. Unknown values, as from a later release, count as a failure.
    pub const fn from_byte(byte: u8) -> Self {
        match byte {
            1 => Self::NotOwner,
            2 => Self::NotWhole,
            4 => Self::Short,
            5 => Self::TooLarge,
            _ => Self::Failed,
        }
    }
}

impl From<Declined> for MapResponse {
    fn from(why: Declined) -> Self {
        Self::Declined { why: why.to_byte() }
    }
}

impl Level {
    /// Returns the wire encoding.
    pub const fn to_byte(self) -> u8 {
        match self {
            Self::One => 1,
            Self::Quorum => 2,
            Self::All => 3,
        }
    }

    /// Decodes a level, or returns `None` if the byte is unknown.
    pub const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::One),
            2 => Some(Self::Quorum),
            3 => Some(Self::All),
            _ => None,
        }
    }
}

impl MapRequest {
    /// Creates a comparison request.
    pub fn compare(partition: u16, view: &Hash, rows: &[Row]) -> Self {
        let rows = rows.chunks(MAX_ROWS).map(|some| ByteVec::from(write_rows(some))).collect();
        Self::Compare { partition, view: ByteArray::from(*view.as_bytes()), rows }
    }

    /// Encodes the request.
    pub fn encode(&self) -> Vec<u8> {
        to_cbor(self)
    }

    /// Decodes a request and checks its size limits.
    ///
    /// # Errors
    /// The request is malformed or too large.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        check_len(bytes.len(), MAX_MESSAGE)?;
        let request: Self = from_cbor(bytes)?;
        match &request {
            Self::Write { key, value, .. } => {
                check_len(key.len(), MAX_KEY)?;
                check_len(value.as_ref().map_or(0, |value| value.len()), MAX_VALUE)?;
            }
            Self::Get { key, .. } => check_len(key.len(), MAX_KEY)?,
            Self::Scan { from, .. } => check_len(from.len(), MAX_KEY + 1)?,
            Self::Compare { .. } | Self::Hasten { .. } => {}
        }
        Ok(request)
    }
}

/// Decodes the rows of a comparison. Returns `None` if they are invalid.
pub fn read_all_rows(chunks: &[ByteVec]) -> Option<Vec<Row>> {
    let mut all: Vec<Row> = Vec::new();
    for chunk in chunks {
        let rows = read_rows(chunk).ok()??;
        let follows = match (all.last(), rows.first()) {
            (Some(last), Some(first)) => last.feed() < first.feed(),
            _ => true,
        };
        if !follows {
            return None;
        }
        all.extend(rows);
    }
    Some(all)
}

impl MapResponse {
    /// Encodes the response, or [`Declined::TooLarge`] if it exceeds the size limit.
    pub fn encode(&self) -> Vec<u8> {
        let bytes = to_cbor(self);
        if bytes.len() > MAX_MESSAGE { to_cbor(&Self::from(Declined::TooLarge)) } else { bytes }
    }

    /// Decodes a response.
    ///
    /// # Errors
    /// The response is malformed or too large.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        check_len(bytes.len(), MAX_MESSAGE)?;
        from_cbor(bytes)
    }

    /// Returns the view, whether the responder is an owner, and its answer for one key.
    pub fn answer(&self) -> Option<(Hash, bool, Answer)> {
        let Self::Answer { view, owns, context, elements } = self else { return None };
        let (context, elements) = (read_context(context).ok()?, read_elements(elements).ok()?);
        Some((Hash::from_bytes((*view).into()), *owns, Answer { context, elements }))
    }

    /// Returns the view, whether the responder is an owner, and its page of keys.
    pub fn page(&self) -> Option<(Hash, bool, Page)> {
        let Self::Page { view, owns, context, keys, more } = self else { return None };
        let mut read = Vec::with_capacity(keys.len());
        for (key, elements) in keys {
            read.push((key.to_vec(), read_elements(elements).ok()?));
        }
        // A scan resumes after the last key, so an empty page with `more` set would make it loop
        // forever.
        let is_sound =
            read.is_sorted_by(|(one, _), (next, _)| one < next) && (!*more || !read.is_empty());
        let page = Page { context: read_context(context).ok()?, keys: read, more: *more };
        is_sound.then(|| (Hash::from_bytes((*view).into()), *owns, page))
    }
}

/// Encodes a causal context: per feed, its id (40) and the number held (8, big endian).
pub fn write_context(context: &Context) -> Vec<u8> {
    let mut writer = Writer::with_capacity(context.len() * (FeedId::LEN + 8));
    for (feed, upto) in context {
        feed.write(&mut writer);
        writer.u64(*upto);
    }
    writer.finish()
}

/// Decodes the output of [`write_context`].
///
/// # Errors
/// The input is truncated.
pub fn read_context(bytes: &[u8]) -> Result<Context, WireError> {
    let mut rest = bytes;
    let mut context = Context::new();
    while !rest.is_empty() {
        let mut reader = Reader::new(rest);
        context.insert(FeedId::read(&mut reader)?, reader.u64()?);
        rest = reader.rest();
    }
    Ok(context)
}

/// Encodes elements back to back.
///
/// | bytes | field |
/// |---|---|
/// | 80 | entry: author, incarnation, number, hash |
/// | 4 | index of the operation in it |
/// | 8 | hybrid time |
/// | 4 + n | length of the value, and the value |
pub fn write_elements(elements: &[Element]) -> Vec<u8> {
    let mut writer = Writer::default();
    for element in elements {
        element.entry.write(&mut writer);
        writer.u32(element.index).u64(element.time.to_bits());
        let len = u32::try_from(element.value.len()).expect("a value is smaller than 1 MiB");
        writer.u32(len).slice(&element.value);
    }
    writer.finish()
}

/// Decodes the output of [`write_elements`].
///
/// # Errors
/// The input is truncated.
pub fn read_elements(bytes: &[u8]) -> Result<Vec<Element>, WireError> {
    let mut rest = bytes;
    let mut elements = Vec::new();
    while !rest.is_empty() {
        let mut reader = Reader::new(rest);
        let entry = EntryId::read(&mut reader)?;
        let (index, time) = (reader.u32()?, Hybrid::from_bits(reader.u64()?));
        let len = usize::try_from(reader.u32()?).map_err(|_| WireError::TooShort)?;
        let value = reader.slice(len)?.to_vec();
        elements.push(Element { entry, index, time, value });
        rest = reader.rest();
    }
    Ok(elements)
}

/// Returns the peer of a [`MapRequest::Hasten`].
pub fn named(peer: &ByteArray<32>) -> PublicKey {
    PublicKey::from_bytes((*peer).into())
}

fn check_len(len: usize, max: usize) -> Result<(), WireError> {
    if len > max { Err(WireError::TooLong { len, max }) } else { Ok(()) }
}
