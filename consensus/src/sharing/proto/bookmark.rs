//! A client's position in a group's history, signed by a key that only its secret gives.

use std::sync::Arc;

use aether_core::{
    Domain, Hash, PublicKey, SecretKey, Signature,
    wire::{Reader, WireError, Writer},
};

const KEY: Domain = Domain::new("aether 2026-12 group bookmark key v1");
const BOOKMARK: Domain = Domain::new("aether 2026-12 group bookmark v1");

/// The most bytes of data with which a bookmark reaches other members.
pub(super) const MAX_DATA: usize = 192 << 10;

/// A position that only grows, and what a client wants to read from there on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bookmark {
    pub(super) key: PublicKey,
    pub(super) position: u64,
    /// How often it has been moved, also to the same position.
    pub(super) moves: u64,
    pub(super) data: Arc<[u8]>,
    signature: Signature,
}

pub(super) fn key_of(secret: &[u8]) -> SecretKey {
    SecretKey::from_bytes(*KEY.hash(secret).as_bytes())
}

fn digest(position: u64, moves: u64, data: &[u8]) -> Hash {
    let mut hasher = BOOKMARK.hasher();
    hasher.update(&position.to_be_bytes()).update(&moves.to_be_bytes()).update(data).finish()
}

impl Bookmark {
    /// The position to which a bookmark is moved to remove it.
    pub const REMOVED: u64 = u64::MAX;

    pub(super) fn sign(secret: &[u8], position: u64, moves: u64, data: Arc<[u8]>) -> Self {
        let key = key_of(secret);
        let signature = key.sign(&digest(position, moves, &data));
        Self { key: key.public(), position, moves, data, signature }
    }

    /// Returns the position.
    pub const fn position(&self) -> u64 {
        self.position
    }

    /// Returns the data that it was added with.
    pub fn data(&self) -> &[u8] {
        &self.data
    }

    pub(super) const fn is_removed(&self) -> bool {
        self.position == Self::REMOVED
    }

    /// Whether it is a later state of an `earlier` bookmark, and takes no more room.
    pub(super) fn replaces(&self, earlier: &Self) -> bool {
        (self.position, self.moves) > (earlier.position, earlier.moves)
            && self.data.len() <= earlier.data.len()
    }

    pub(super) fn is_signed(&self) -> bool {
        self.key.verify(&digest(self.position, self.moves, &self.data), &self.signature).is_ok()
    }

    pub(super) fn write<'a>(&self, writer: &'a mut Writer) -> &'a mut Writer {
        writer.slice(self.key.as_bytes()).u64(self.position).u64(self.moves);
        let len = u32::try_from(self.data.len()).unwrap_or(u32::MAX);
        writer.slice(self.signature.as_bytes()).u32(len).slice(&self.data)
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let key = PublicKey::from_bytes(reader.array()?);
        let position = reader.u64()?;
        let moves = reader.u64()?;
        let signature = Signature::from_bytes(reader.array()?);
        let len = reader.u32()? as usize;
        if len > MAX_DATA {
            return Err(WireError::TooLong { len, max: MAX_DATA });
        }
        Ok(Self { key, position, moves, data: reader.slice(len)?.into(), signature })
    }
}
