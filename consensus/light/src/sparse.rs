//! Sparse Merkle trees: a single hash for a map, with membership and non-membership proofs.
//!
//! A key's path among the 2²⁵⁶ leaves is its hash, with the first byte replaced by the key's first
//! byte. Keys with the same first byte thus share a subtree, so a small set of frequently changed
//! rows stays cheap to update, whatever else the tree holds. An empty subtree hashes to zeros, a
//! subtree with one entry to that entry's hash regardless of height, and any other to the hash of
//! its children. The root is therefore independent of insertion order, and a proof among `n`
//! entries has about log₂ `n` hashes. (Dahlberg, Pulls and Peeters, "Efficient Sparse Merkle
//! Trees", 2016, with the single-entry shortcut of Jellyfish Merkle trees: Gao, Hu and Wu, 2021.)

use aether_core::{
    Domain, Hash,
    wire::{Reader, WireError, Writer},
};

const KEY: Domain = Domain::new("aether 2026-12 sparse key v2");
const VALUE: Domain = Domain::new("aether 2026-12 sparse value v1");
const ENTRY: Domain = Domain::new("aether 2026-12 sparse entry v1");
const NODE: Domain = Domain::new("aether 2026-12 sparse node v1");

/// The hash of an empty subtree.
pub const EMPTY: Hash = Hash::from_bytes([0; 32]);

/// The maximum number of hashes in a proof: one per bit of a path.
const MAX_SIBLINGS: usize = 256;

/// A leaf of the tree: a hashed key and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The hash of the key.
    pub place: Hash,
    /// The hash of the value.
    pub value: Hash,
}

impl Entry {
    /// Creates the entry for a key and its value.
    pub fn new(key: &[u8], value: &[u8]) -> Self {
        Self { place: place(key), value: VALUE.hash(value) }
    }
}

/// Returns a key's path: its hash, with the first byte replaced by the key's first byte.
pub fn place(key: &[u8]) -> Hash {
    let mut place = *KEY.hash(key).as_bytes();
    if let Some(first) = key.first() {
        place[0] = *first;
    }
    Hash::from_bytes(place)
}

/// Whether a path descends to the right child at `depth`. The root has depth 0.
///
/// # Panics
/// If `depth` is beyond the last bit.
pub fn is_right(place: &Hash, depth: usize) -> bool {
    place.as_bytes()[depth / 8] >> (7 - depth % 8) & 1 == 1
}

/// Hashes two hashes. A [`Hasher`](aether_core::Hasher) takes three times as long on so few bytes,
/// and a tree has many nodes.
fn hash_pair(domain: Domain, left: &Hash, right: &Hash) -> Hash {
    let mut both = [0; 2 * Hash::LEN];
    both[..Hash::LEN].copy_from_slice(left.as_bytes());
    both[Hash::LEN..].copy_from_slice(right.as_bytes());
    domain.hash(&both)
}

/// A subtree: all paths that share a bit prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[doc(alias = "Part")]
pub enum Subtree {
    /// No entries.
    #[default]
    Empty,
    /// A single entry.
    One(Entry),
    /// Several entries, with the hash of the two children.
    More(Hash),
}

impl Subtree {
    /// Combines two siblings into their parent.
    #[must_use]
    pub fn join(self, right: Self) -> Self {
        match (self, right) {
            (one, Self::Empty) if !matches!(one, Self::More(_)) => one,
            (Self::Empty, Self::One(entry)) => Self::One(entry),
            (left, right) => Self::More(hash_pair(NODE, &left.hash(), &right.hash())),
        }
    }

    /// Returns the subtree's hash.
    pub fn hash(&self) -> Hash {
        match self {
            Self::Empty => EMPTY,
            Self::One(Entry { place, value }) => hash_pair(ENTRY, place, value),
            Self::More(hash) => *hash,
        }
    }
}

/// A proof of a key's value in a map, or of its absence.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 2 | number of siblings | at most 256 |
/// | 32 each | siblings, from the root down | |
/// | 1 or 65 | 1, then the entry's path and value; else 0 | |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SparseProof {
    /// The sibling hashes along the key's path, from the root down.
    pub siblings: Vec<Hash>,
    /// The only entry in the subtree where the path ends. It may belong to another key.
    pub entry: Option<Entry>,
}

impl SparseProof {
    /// Computes the root of a map in which `key` has `value`, or is absent if `value` is `None`.
    /// Returns `None` if the proof contradicts that. The caller must compare the result with the
    /// map's actual root.
    pub fn root(&self, key: &[u8], value: Option<&[u8]>) -> Option<Hash> {
        let place = place(key);
        let is_match = match value {
            Some(value) => self.entry == Some(Entry::new(key, value)),
            None => self.entry.is_none_or(|entry| entry.place != place),
        };
        if !is_match || self.siblings.len() > MAX_SIBLINGS {
            return None;
        }
        let mut hash = self.entry.map_or(Subtree::Empty, Subtree::One).hash();
        for (depth, sibling) in self.siblings.iter().enumerate().rev() {
            let (left, right) =
                if is_right(&place, depth) { (sibling, &hash) } else { (&hash, sibling) };
            hash = hash_pair(NODE, left, right);
        }
        Some(hash)
    }

    /// Writes the encoding described in the table above.
    ///
    /// # Panics
    /// If there are more siblings than a path has bits.
    pub fn write(&self, writer: &mut Writer) {
        assert!(
            self.siblings.len() <= MAX_SIBLINGS,
            "too many siblings in a proof, the limit is 256"
        );
        writer.u16(u16::try_from(self.siblings.len()).expect("length was checked above"));
        for sibling in &self.siblings {
            writer.array(sibling.as_bytes());
        }
        match &self.entry {
            None => writer.u8(0),
            Some(entry) => writer.u8(1).array(entry.place.as_bytes()).array(entry.value.as_bytes()),
        };
    }

    /// Reads a value written by [`write`](Self::write).
    ///
    /// # Errors
    /// The input is malformed, or a length is out of bounds.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let len = usize::from(reader.u16()?);
        if len > MAX_SIBLINGS {
            return Err(WireError::TooLong { len, max: MAX_SIBLINGS });
        }
        let siblings = (0..len).map(|_| Ok(Hash::from_bytes(reader.array()?)));
        let siblings = siblings.collect::<Result<_, WireError>>()?;
        let entry = match reader.u8()? {
            0 => None,
            1 => Some(Entry {
                place: Hash::from_bytes(reader.array()?),
                value: Hash::from_bytes(reader.array()?),
            }),
            // Report an unknown tag as truncated input, since the length of its fields is unknown.
            _ => return Err(WireError::TooShort),
        };
        Ok(Self { siblings, entry })
    }
}
