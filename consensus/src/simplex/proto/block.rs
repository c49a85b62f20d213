//! Blocks: a header and the payload it commits to.

use std::sync::Arc;

use aether_core::{
    Hash, merkle,
    wire::{Reader, WireError, Writer},
};
use aether_light::{GroupId, Header, HeaderError, Inclusion};

/// The maximum payload size in bytes, including the items' length prefixes.
pub const MAX_PAYLOAD: usize = 512 << 10;

/// The unit of agreement: an ordered list of items.
///
/// A block is encoded as its [`Header`] followed by its items, each prefixed with its length as a
/// [varint](Reader::varint). The payload root is a Merkle root (RFC 9162) whose leaves are the
/// items.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Block {
    header: Header,
    payload: Payload,
    hash: Hash,
}

/// The payload of a block under construction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Payload {
    items: Vec<Arc<[u8]>>,
    leaves: Vec<Hash>,
    /// The length of the encoding.
    bytes: usize,
}

impl Payload {
    /// Appends an item. Returns `false`, and adds nothing, if it does not fit.
    #[must_use]
    pub fn push(&mut self, item: &[u8]) -> bool {
        self.push_hashed(item, merkle::leaf_hash(item))
    }

    /// Like [`push`](Self::push), with a precomputed [leaf hash](merkle::leaf_hash).
    #[must_use]
    pub fn push_hashed(&mut self, item: &[u8], leaf: Hash) -> bool {
        self.push_shared(item.into(), leaf)
    }

    /// Like [`push_hashed`](Self::push_hashed), without a copy.
    #[must_use]
    pub fn push_shared(&mut self, item: Arc<[u8]>, leaf: Hash) -> bool {
        let bytes = self.bytes + prefix(&item).len() + item.len();
        let fits = bytes <= MAX_PAYLOAD;
        if fits {
            self.bytes = bytes;
            self.items.push(item);
            self.leaves.push(leaf);
        }
        fits
    }

    /// Iterates over the items and their leaf hashes, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<[u8]>, &Hash)> {
        self.items.iter().zip(&self.leaves)
    }

    /// Returns the number of items.
    pub fn len(&self) -> usize {
        self.leaves.len()
    }

    /// Whether there are no items.
    pub fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }
}

impl Block {
    /// Creates a block, setting the header's item count and payload root from `payload`.
    pub fn new(group: &GroupId, header: Header, payload: Payload) -> Self {
        let items =
            u32::try_from(payload.leaves.len()).expect("a payload's item count fits in a u32");
        let header = Header { items, payload: merkle::root(&payload.leaves), ..header };
        Self { hash: header.hash(group), header, payload }
    }

    /// Returns the header.
    pub const fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the block hash.
    pub const fn hash(&self) -> &Hash {
        &self.hash
    }

    /// Returns the [leaf hashes](merkle::leaf_hash) of the items, in order.
    pub fn leaves(&self) -> &[Hash] {
        &self.payload.leaves
    }

    /// Iterates over the items, in order.
    pub fn items(&self) -> impl Iterator<Item = &[u8]> {
        self.payload.items.iter().map(AsRef::as_ref)
    }

    /// Returns the inclusion proof for the item at `index`, or `None` if it is out of range.
    pub fn inclusion(&self, index: u32) -> Option<Inclusion> {
        let proof = merkle::Proof::new(self.leaves(), usize::try_from(index).ok()?)?;
        Some(Inclusion { index, proof })
    }

    /// Writes the bytes that [`decode`](Self::decode) reads.
    pub fn write(&self, writer: &mut Writer) {
        self.header.write(writer);
        for item in self.items() {
            writer.slice(&prefix(item)).slice(item);
        }
    }

    /// Returns the block's encoding as several buffers, which share the items instead of copying
    /// them.
    pub fn parts(&self) -> impl Iterator<Item = Arc<[u8]>> {
        let mut header = Writer::with_capacity(Header::MAX_LEN);
        self.header.write(&mut header);
        let prefixed = |item: &Arc<[u8]>| [prefix(item).into(), Arc::clone(item)];
        std::iter::once(header.finish().into()).chain(self.payload.items.iter().flat_map(prefixed))
    }

    /// Returns the encoding that [`decode`](Self::decode) reads.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(self.len());
        self.write(&mut writer);
        writer.finish()
    }

    /// Returns an upper bound on the encoded length.
    pub fn len(&self) -> usize {
        Header::MAX_LEN + self.payload.bytes
    }

    /// Whether the payload is empty.
    pub fn is_empty(&self) -> bool {
        self.payload.is_empty()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed or too long, or the payload does not match the header.
    pub fn decode(group: &GroupId, bytes: &[u8]) -> Result<Self, BlockError> {
        let mut reader = Reader::new(bytes);
        let header = Header::read(&mut reader)?;
        let bytes = reader.rest();
        if bytes.len() > MAX_PAYLOAD {
            return Err(BlockError::Long { len: bytes.len() });
        }
        let mut payload = Payload { bytes: bytes.len(), ..Payload::default() };
        let mut rest = Reader::new(bytes);
        while let Some(item) = next_item(&mut rest)? {
            payload.items.push(item.into());
            payload.leaves.push(merkle::leaf_hash(item));
        }
        let block = Self::new(group, header, payload);
        if block.header == header { Ok(block) } else { Err(BlockError::Payload) }
    }
}

/// Returns an item's length prefix.
fn prefix(item: &[u8]) -> Vec<u8> {
    let mut writer = Writer::with_capacity(3);
    writer.varint(u64::try_from(item.len()).expect("usize has at most 64 bits"));
    writer.finish()
}

fn next_item<'a>(rest: &mut Reader<'a>) -> Result<Option<&'a [u8]>, WireError> {
    if rest.clone().end().is_ok() {
        return Ok(None);
    }
    let len = usize::try_from(rest.varint()?).map_err(|_| WireError::Varint)?;
    rest.slice(len).map(Some)
}

/// An error decoding a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BlockError {
    /// The payload is too long.
    #[error("block payload too large: {len} bytes, the limit is 524,288")]
    Long {
        /// Length in bytes.
        len: usize,
    },
    /// The payload does not match the header.
    #[error("the block's payload does not match its header")]
    Payload,
    /// The header is malformed.
    #[error("invalid block header")]
    Header(#[from] HeaderError),
    /// An item is truncated.
    #[error("malformed block payload")]
    Torn(#[from] WireError),
}

#[cfg(test)]
pub(crate) mod tests {
    use aether_light::Applied;

    use super::*;

    fn group() -> GroupId {
        GroupId::from_hash(Hash::from_bytes([1; 32]))
    }

    pub(crate) fn block(items: &[&[u8]]) -> Block {
        let zero = Hash::from_bytes([0; 32]);
        let header = Header {
            height: 1,
            epoch: 0,
            view: 1,
            parent_view: 0,
            parent: *group().as_hash(),
            proposer: 0,
            time: 7,
            items: 0,
            payload: zero,
            applied: Applied { height: 0, root: zero, snapshot: zero },
            next: None,
        };
        let mut payload = Payload::default();
        for item in items {
            assert!(payload.push(item));
        }
        assert_eq!((payload.len(), payload.is_empty()), (items.len(), items.is_empty()));
        Block::new(&group(), header, payload)
    }

    #[test]
    fn a_block_reads_back_and_proves_its_items() {
        let items: [&[u8]; 3] = [b"one", b"", &[7; 300]];
        let block = block(&items);
        assert_eq!(Block::decode(&group(), &block.encode()), Ok(block.clone()));
        assert_eq!(block.items().collect::<Vec<_>>(), items);
        assert_eq!(block.parts().collect::<Vec<_>>().concat(), block.encode());
        for (index, item) in (0..).zip(items) {
            assert!(block.inclusion(index).unwrap().verify(block.header(), item));
        }
        assert_eq!(block.inclusion(3), None);
    }

    #[test]
    fn another_payload_is_refused_and_bounds_hold() {
        let bytes = block(&[b"one"]).encode();
        let mut altered = bytes.clone();
        *altered.last_mut().unwrap() ^= 1;
        assert_eq!(Block::decode(&group(), &altered), Err(BlockError::Payload));
        assert!(Block::decode(&group(), &bytes[..bytes.len() - 1]).is_err());
        let long = [&bytes[..], &vec![0; MAX_PAYLOAD]].concat();
        assert!(matches!(Block::decode(&group(), &long), Err(BlockError::Long { .. })));
        let mut payload = Payload::default();
        assert!(payload.push(&vec![0; MAX_PAYLOAD - 3]));
        assert!(!payload.push(b"x"));
        assert_eq!(payload.len(), 1);
    }
}
