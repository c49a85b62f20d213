//! Splitting of large commands into parts, and their reassembly from finalized blocks.
//!
//! The pool, blocks and deduplication treat a [`Part`] as an ordinary command. A part is not valid
//! CBOR, so a group whose state machine accepts no large commands skips it. A large command is
//! applied at the position of the part that completes it, and the order of its parts does not
//! matter.
//!
//! | a faulty member could | but |
//! |---|---|
//! | put other bytes into a command | each part proves that it belongs under the command's root |
//! | start commands and never finish them | a part expires, and at most [`MAX_HELD`] are held |
//! | push out the parts of others | the oldest go first, and a part has at least 32 KiB: so it takes 32 MiB of blocks |
//! | make others' parts expire early | a repeated part keeps its latest expiry |
//!
//! A command must fit in its member's share of the pool, which is `Options::max_waiting` divided by
//! one more than the number of validators. By default that is 12.8 MiB with four validators, and 4
//! MiB with fifteen. A member holds at most 63 MiB of incomplete commands, in memory and on disk. A
//! row may have up to 256 MiB, whatever the limit of commands.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{
    Domain, Hash,
    merkle::{self, Proof},
    wire::{Reader, WireError, Writer},
};

use crate::simplex::proto::item::MAX_COMMAND;

const ID: Domain = Domain::new("aether 2026-12 consensus large command id v1");

/// The maximum encoded size of a command that is split into parts, in bytes.
pub const MAX_LARGE_COMMAND: usize = 8 << 20;
/// The maximum number of parts held for incomplete commands. They total at most 63 MiB.
pub const MAX_HELD: usize = 1024;

/// The maximum bytes of a command in one part. Eight such parts fit in a block.
const MAX_DATA: usize = 63 << 10;
/// The first byte of a part. This value is reserved in CBOR (RFC 8949, section 3).
const TAG: u8 = 0xfc;

/// Returns the number of parts of a command, and the size of each part but the last.
const fn layout(len: usize) -> (usize, usize) {
    let count = len.div_ceil(MAX_DATA);
    (count, len.div_ceil(count))
}

/// Splits a command into encoded [`Part`]s. The nonce distinguishes identical commands.
///
/// # Panics
/// If the command has at most [`MAX_COMMAND`] bytes, or more than [`MAX_LARGE_COMMAND`].
pub fn split(command: &[u8], nonce: [u8; 16]) -> Vec<Vec<u8>> {
    assert!(
        (MAX_COMMAND + 1..=MAX_LARGE_COMMAND).contains(&command.len()),
        "command length is out of range for splitting"
    );
    let len = u32::try_from(command.len()).expect("length was checked above");
    let chunks = command.chunks(layout(command.len()).1);
    let leaves: Vec<Hash> = chunks.clone().map(merkle::leaf_hash).collect();
    let root = merkle::root(&leaves);
    let encode = |(index, data): (u16, &[u8])| {
        let Proof { siblings } = Proof::new(&leaves, index.into()).expect("each chunk has a leaf");
        let mut writer = Writer::with_capacity(MAX_COMMAND);
        writer.u8(TAG).array(&nonce).u32(len).array(root.as_bytes()).u16(index);
        writer.u8(u8::try_from(siblings.len()).expect("a proof has under 256 siblings"));
        for sibling in &siblings {
            writer.array(sibling.as_bytes());
        }
        writer.slice(data);
        writer.finish()
    };
    (0..).zip(chunks).map(encode).collect()
}

/// A verified piece of a large command.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 1 | tag | `0xfc` |
/// | 16 | nonce | |
/// | 4 | length of the command | above 64 KiB, at most 8 MiB |
/// | 32 | Merkle root over the data of all parts | |
/// | 2 | index | |
/// | 1, 32 each | number of siblings, and the siblings | they prove the data |
/// | rest | data | the command is split evenly into as few parts of at most 63 KiB as possible |
///
/// Integers are big endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    /// The hash of the nonce, the length and the root.
    command: Hash,
    command_len: usize,
    index: u16,
    data: &'a [u8],
}

impl<'a> Part<'a> {
    /// Decodes one of the outputs of [`split`]. Returns `None` for anything else.
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(&[TAG])?);
        let (nonce, len) = (reader.array::<16>().ok()?, reader.u32().ok()?);
        let (root, index) = (Hash::from_bytes(reader.array().ok()?), reader.u16().ok()?);
        let siblings = (0..reader.u8().ok()?).map(|_| reader.array().map(Hash::from_bytes));
        let proof = Proof { siblings: siblings.collect::<Result<_, _>>().ok()? };
        let (command_len, data) = (usize::try_from(len).ok()?, reader.rest());
        if !(MAX_COMMAND + 1..=MAX_LARGE_COMMAND).contains(&command_len) {
            return None;
        }
        let (count, size) = layout(command_len);
        let is_valid = data.len() == command_len.checked_sub(usize::from(index) * size)?.min(size)
            && proof.verify(&root, count as u64, index.into(), &merkle::leaf_hash(data));
        let command = ID.hash(&[&nonce[..], &len.to_be_bytes(), root.as_ref()].concat());
        is_valid.then_some(Self { command, command_len, index, data })
    }

    /// Returns the length of the whole command.
    pub const fn command_len(&self) -> usize {
        self.command_len
    }
}

/// The command's id and the part's index.
type Key = (Hash, u16);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Held {
    /// The height of the last block that contained the part.
    height: u64,
    expires: u64,
    data: Vec<u8>,
}

/// The finalized parts of incomplete commands. It is the same on all members at a given height.
///
/// Each part is stored as a row, which snapshots include. The key is the command's id (32) and the
/// index (2); the value is the height (8), the expiry (8) and the data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assembler {
    held: BTreeMap<Key, Held>,
    /// The parts added or removed since the changes were last taken.
    changed: BTreeSet<Key>,
}

impl Assembler {
    /// Adds a part from the block at `height`. Returns the whole command if this part completes it.
    pub fn insert(&mut self, part: &Part<'_>, height: u64, expires: u64) -> Option<Vec<u8>> {
        let key = (part.command, part.index);
        let expires = self.held.get(&key).map_or(expires, |held| held.expires.max(expires));
        self.held.insert(key, Held { height, expires, data: part.data.to_vec() });
        self.changed.insert(key);
        let all = self.held.range((part.command, 0)..=(part.command, u16::MAX));
        let all: Vec<Key> = all.map(|(key, _)| *key).collect();
        if all.len() == layout(part.command_len).0 {
            let data: Vec<Vec<u8>> = all.into_iter().map(|key| self.remove(key)).collect();
            return Some(data.concat());
        }
        if self.held.len() > MAX_HELD {
            let oldest = self.held.iter().min_by_key(|(_, held)| held.height);
            self.remove(*oldest.expect("the map is not empty").0);
        }
        None
    }

    fn remove(&mut self, key: Key) -> Vec<u8> {
        self.changed.insert(key);
        self.held.remove(&key).expect("the key is in the map").data
    }

    /// Drops the parts that expired before this block time.
    pub fn expire(&mut self, time: u64) {
        let expired = self.held.iter().filter(|(_, held)| held.expires < time);
        for key in expired.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.remove(key);
        }
    }

    /// Returns the rows changed since the last call. A value of `None` removes the row.
    pub fn take_changes(&mut self) -> BTreeMap<Vec<u8>, Option<Vec<u8>>> {
        let encode = |Held { height, expires, data }: &Held| {
            [&height.to_be_bytes()[..], &expires.to_be_bytes(), data].concat()
        };
        let row = |key: Key| {
            ([key.0.as_ref(), &key.1.to_be_bytes()].concat(), self.held.get(&key).map(encode))
        };
        std::mem::take(&mut self.changed).into_iter().map(row).collect()
    }

    /// Restores a stored row.
    ///
    /// # Errors
    /// The row is truncated or malformed.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), WireError> {
        let (mut key, mut value) = (Reader::new(key), Reader::new(value));
        let (command, index) = (Hash::from_bytes(key.array()?), key.u16()?);
        key.end()?;
        let (height, expires) = (value.u64()?, value.u64()?);
        self.held.insert((command, index), Held { height, expires, data: value.rest().to_vec() });
        Ok(())
    }
}

#[cfg(test)]
mod tests;
