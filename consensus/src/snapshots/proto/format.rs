//! The snapshot format: the serialized state after a block.
//!
//! | bytes | field | rule |
//! |---|---|---|
//! | 32 | the group | |
//! | 4 | length of the head | at most 64 MiB |
//! | | [`Head`] | |
//! | 2, 4 | lengths of a row's key and value | |
//! | | key, value | keys ascend |
//! | | further rows, to the end | |
//!
//! Integers are big endian. The encoding is deterministic.

use std::io::{self, Read};

use aether_core::wire::{Reader, WireError, Writer};
use aether_light::{GroupId, Header, HeaderError, StateRoot, ValidatorsError};

use crate::{elections::proto::epochs::Elections, simplex::proto::item::Session};

/// The maximum length of the head, in bytes.
const MAX_HEAD: u32 = 64 << 20;

/// The contents of a snapshot other than the application's rows.
///
/// | bytes | field |
/// |---|---|
/// | 182 or 214 | header of the last applied block |
/// | 64 | [root](StateRoot) of the state |
/// | 8 | height of the previous checkpoint |
/// | 4 | number of sessions |
/// | 16, 4, rest each | session, length, deduplication state |
/// | 4 | number of validators proved to have equivocated |
/// | 8, 2 each | epoch, index |
/// | 4, rest | the validator sets, length-prefixed: see [`Elections`] |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The header of the last applied block.
    pub header: Header,
    /// The state root.
    pub root: StateRoot,
    /// The height of the previous checkpoint.
    pub before: u64,
    /// The deduplication state of each session.
    pub sessions: Vec<(Session, Vec<u8>)>,
    /// The epoch and index of each equivocating validator reported to the application.
    pub offenders: Vec<(u64, u16)>,
    /// The validator set of the next block's epoch, and the validator sets requested for later
    /// epochs.
    pub elections: Elections,
}

impl Head {
    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.header.write(&mut writer);
        self.root.write(&mut writer);
        writer.u64(self.before).u32(length(self.sessions.len()));
        for (session, known) in &self.sessions {
            writer.array(session).u32(length(known.len())).slice(known);
        }
        writer.u32(length(self.offenders.len()));
        for (epoch, place) in &self.offenders {
            writer.u64(*epoch).u16(*place);
        }
        let elections = self.elections.encode();
        writer.u32(length(elections.len())).slice(&elections);
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is truncated or malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, HeadError> {
        let mut reader = Reader::new(bytes);
        let header = Header::read(&mut reader)?;
        let (root, before) = (StateRoot::read(&mut reader)?, reader.u64()?);
        let (mut sessions, mut offenders) = (Vec::new(), Vec::new());
        for _ in 0..reader.u32()? {
            let (session, len) = (reader.array()?, reader.u32()?);
            let len = usize::try_from(len).map_err(|_| WireError::TooShort)?;
            sessions.push((session, reader.slice(len)?.to_vec()));
        }
        for _ in 0..reader.u32()? {
            offenders.push((reader.u64()?, reader.u16()?));
        }
        let len = usize::try_from(reader.u32()?).map_err(|_| WireError::TooShort)?;
        let elections = Elections::decode(reader.slice(len)?)?;
        reader.end()?;
        Ok(Self { header, root, before, sessions, offenders, elections })
    }
}

/// An error decoding a snapshot's head.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeadError {
    /// The header is malformed.
    #[error("invalid block header in the snapshot")]
    Header(#[from] HeaderError),
    /// The validator set is malformed.
    #[error("invalid validator set in the snapshot")]
    Validators(#[from] ValidatorsError),
    /// The input is truncated or has trailing bytes.
    #[error("malformed snapshot header")]
    Torn(#[from] WireError),
}

fn length(len: usize) -> u32 {
    u32::try_from(len).expect("snapshot fields are under 4 GiB")
}

/// A reader that produces a snapshot's bytes from rows in ascending key order.
#[derive(Debug)]
pub struct SnapshotEncoder<I> {
    rows: I,
    ready: Vec<u8>,
    at: usize,
}

impl<I> SnapshotEncoder<I> {
    /// Creates an encoder for an encoded head and these rows.
    pub fn new(group: &GroupId, head: &[u8], rows: I) -> Self {
        let mut writer = Writer::with_capacity(36 + head.len());
        writer.array(group.as_hash().as_bytes()).u32(length(head.len())).slice(head);
        Self { rows, ready: writer.finish(), at: 0 }
    }
}

impl<I: Iterator<Item = io::Result<(Vec<u8>, Vec<u8>)>>> Read for SnapshotEncoder<I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.at == self.ready.len() {
            let Some(row) = self.rows.next() else { return Ok(0) };
            let (key, value) = row?;
            let mut writer = Writer::with_capacity(6 + key.len() + value.len());
            writer.u16(u16::try_from(key.len()).map_err(io::Error::other)?);
            writer.u32(length(value.len())).slice(&key).slice(&value);
            (self.ready, self.at) = (writer.finish(), 0);
        }
        let read = (&self.ready[self.at..]).read(buffer)?;
        self.at += read;
        Ok(read)
    }
}

/// A streaming decoder that yields a snapshot's head and then its rows.
#[derive(Debug)]
pub struct SnapshotDecoder<R> {
    bytes: R,
    last: Option<Vec<u8>>,
}

impl<R: Read> SnapshotDecoder<R> {
    /// Reads the head, and returns it with a decoder for the rows.
    ///
    /// # Errors
    /// Reading fails, or the snapshot is malformed or belongs to another group.
    pub fn new(group: &GroupId, mut bytes: R) -> io::Result<(Head, Self)> {
        let mut begin = [0; 36];
        bytes.read_exact(&mut begin)?;
        let (own, len) = begin.split_at(32);
        let len = u32::from_be_bytes(len.try_into().expect("the slice has 4 bytes"));
        if own != group.as_hash().as_ref() || len > MAX_HEAD {
            return Err(invalid_data("wrong group id or oversized header"));
        }
        let head =
            Head::decode(&read_exactly(&mut bytes, len.into())?).map_err(io::Error::other)?;
        Ok((head, Self { bytes, last: None }))
    }

    /// Returns the next row, or `None` at the end.
    ///
    /// # Errors
    /// Reading fails, or the rows are truncated or out of order.
    pub fn next_row(&mut self) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        let mut lengths = Vec::new();
        self.bytes.by_ref().take(6).read_to_end(&mut lengths)?;
        let Some((key, value)) = lengths.split_at_checked(2).filter(|_| lengths.len() == 6) else {
            return if lengths.is_empty() { Ok(None) } else { Err(invalid_data("truncated row")) };
        };
        let key = u16::from_be_bytes(key.try_into().expect("the slice has 2 bytes"));
        let value = u32::from_be_bytes(value.try_into().expect("the slice has 4 bytes"));
        let key = read_exactly(&mut self.bytes, key.into())?;
        let value = read_exactly(&mut self.bytes, value.into())?;
        if self.last.as_ref().is_some_and(|last| *last >= key) {
            return Err(invalid_data("rows are out of order"));
        }
        self.last = Some(key.clone());
        Ok(Some((key, value)))
    }
}

/// Reads exactly `len` bytes, allocating only for the data that is actually present.
fn read_exactly(bytes: &mut impl Read, len: u64) -> io::Result<Vec<u8>> {
    let mut read = Vec::new();
    bytes.take(len).read_to_end(&mut read)?;
    if read.len() as u64 == len { Ok(read) } else { Err(invalid_data("unexpected end of data")) }
}

fn invalid_data(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid snapshot: {why}"))
}

#[cfg(test)]
mod tests {
    use aether_core::{Hash, SecretKey, merkle};
    use aether_light::{Applied, Validator, Validators};
    use proptest::prelude::*;

    use super::*;

    fn group() -> GroupId {
        GroupId::from_hash(Hash::from_bytes([1; 32]))
    }

    fn head() -> Head {
        let zero = Hash::from_bytes([0; 32]);
        let header = Header {
            height: 9,
            epoch: 0,
            view: 9,
            parent_view: 8,
            parent: zero,
            proposer: 0,
            time: 0,
            items: 0,
            payload: merkle::root(&[]),
            applied: Applied { height: 8, root: zero, snapshot: zero },
            next: None,
        };
        let sessions = vec![([1; 16], vec![1, 2, 3]), ([2; 16], Vec::new())];
        let key = SecretKey::from_bytes([1; 32]).public();
        let elections = Elections::new(4, Validators::new([Validator { key, stake: 1 }]).unwrap());
        let root = StateRoot { history: zero, rows: Hash::from_bytes([7; 32]) };
        Head { header, root, before: 3, sessions, offenders: vec![(0, 3)], elections }
    }

    type Rows = Vec<(Vec<u8>, Vec<u8>)>;

    fn write(rows: Rows) -> Vec<u8> {
        let rows = rows.into_iter().map(Ok);
        let mut bytes = Vec::new();
        SnapshotEncoder::new(&group(), &head().encode(), rows).read_to_end(&mut bytes).unwrap();
        bytes
    }

    fn read(bytes: &[u8]) -> io::Result<(Head, Rows)> {
        let (head, mut reading) = SnapshotDecoder::new(&group(), bytes)?;
        let mut rows = Rows::new();
        while let Some(row) = reading.next_row()? {
            rows.push(row);
        }
        Ok((head, rows))
    }

    proptest! {
        #[test]
        fn a_snapshot_is_read_as_it_was_written(
            rows in prop::collection::btree_map(any::<Vec<u8>>(), any::<Vec<u8>>(), 0..20),
        ) {
            let rows: Rows = rows.into_iter().collect();
            prop_assert_eq!(read(&write(rows.clone())).unwrap(), (head(), rows));
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = read(&[group().as_hash().as_ref(), &bytes[..]].concat());
            let _ = read(&[&write(Vec::new())[..], &bytes[..]].concat());
        }
    }

    #[test]
    fn a_torn_snapshot_is_refused() {
        let row = |key: u8| (vec![key], vec![key; 5]);
        let bytes = write(vec![row(1), row(2)]);
        let whole = [bytes.len(), bytes.len() - 12, bytes.len() - 24];
        for len in 0..=bytes.len() {
            assert_eq!(read(&bytes[..len]).is_ok(), whole.contains(&len), "{len} bytes");
        }
        assert!(read(&write(vec![row(2), row(1)])).is_err(), "out of order");
        assert!(read(&write(vec![row(1), row(1)])).is_err(), "twice");
        let mut other = bytes;
        other[0] ^= 1;
        assert!(read(&other).is_err(), "another group's");
    }
}
