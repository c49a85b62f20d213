//! Reading archives.

use aether_core::{BlobId, Hash, Hasher, wire::Reader};

use super::{
    ARCHIVE, CHECKSUM_LEN, CREDENTIAL, Contents, END, ENTRY, EVIDENCE, FilePiece, HEAD_LEN, MAGIC,
    MAX_BODY, PAGE, PIECE, PREAMBLE_LEN, Record, VERSION, checksum,
};
use crate::log::proto::{
    entry::{MAX_HEADER, MAX_PAYLOAD},
    space::{Genesis, GenesisError},
};

/// A decoded part of an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// The space's genesis. Always the first part, and only the first.
    Genesis(Genesis),
    /// An entry or evidence. Only its checksum has been verified.
    Record(Record),
}

/// The state of a decoder.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    Preamble,
    Records,
    Ended,
    Failed(ArchiveError),
}

/// A streaming archive decoder for chunks of any length. After each [`push`](Self::push), call
/// [`poll`](Self::poll) until it returns no more parts. Memory use is then one chunk and one
/// record.
#[derive(Clone, Debug)]
pub struct Decoder {
    hasher: Hasher,
    stage: Stage,
    contents: Contents,
    /// The input. Bytes before `start` are consumed.
    buffer: Vec<u8>,
    start: usize,
}

impl Default for Decoder {
    fn default() -> Self {
        Self {
            hasher: ARCHIVE.hasher(),
            stage: Stage::Preamble,
            contents: Contents::default(),
            buffer: Vec::new(),
            start: 0,
        }
    }
}

impl Decoder {
    /// Appends the next input bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.drain(..self.start);
        self.start = 0;
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next part, or `None` if more bytes are needed or the archive has ended.
    /// Pieces of files are checked and skipped.
    ///
    /// # Errors
    /// The file isn't an archive, or is corrupt. The error is permanent.
    pub fn poll(&mut self) -> Result<Option<Part>, ArchiveError> {
        self.poll_with(&mut Vec::new())
    }

    /// Like [`poll`](Self::poll), but appends the pieces of files that it passes to `pieces`.
    ///
    /// # Errors
    /// As [`poll`](Self::poll).
    pub fn poll_with(&mut self, pieces: &mut Vec<FilePiece>) -> Result<Option<Part>, ArchiveError> {
        loop {
            let before = pieces.len();
            let part = self.step(pieces)?;
            if pieces.len() == before {
                return Ok(part);
            }
        }
    }

    fn step(&mut self, pieces: &mut Vec<FilePiece>) -> Result<Option<Part>, ArchiveError> {
        let found = match &self.stage {
            Stage::Preamble => self.preamble().map(|genesis| genesis.map(Part::Genesis)),
            Stage::Records => self.record(pieces).map(|record| record.map(Part::Record)),
            Stage::Ended if self.start < self.buffer.len() => {
                Err(ArchiveError::Behind { at: self.contents.bytes })
            }
            Stage::Ended => Ok(None),
            Stage::Failed(error) => Err(error.clone()),
        };
        found.inspect_err(|error| self.stage = Stage::Failed(error.clone()))
    }

    /// Signals the end of input, and returns the archive's totals.
    ///
    /// # Errors
    /// The archive isn't intact.
    pub fn end(&self) -> Result<Contents, ArchiveError> {
        match &self.stage {
            Stage::Ended if self.start == self.buffer.len() => Ok(self.contents),
            Stage::Ended => Err(ArchiveError::Behind { at: self.contents.bytes }),
            Stage::Failed(error) => Err(error.clone()),
            Stage::Preamble if !self.is_magic() => Err(ArchiveError::Other),
            Stage::Preamble | Stage::Records => {
                let left = self.buffer.len().saturating_sub(self.start) as u64;
                let at = self.contents.bytes.saturating_add(left);
                Err(ArchiveError::Torn { record: self.number(), at })
            }
        }
    }

    /// Returns the totals decoded so far.
    pub const fn contents(&self) -> Contents {
        self.contents
    }

    fn remaining(&self) -> &[u8] {
        self.buffer.get(self.start..).unwrap_or_default()
    }

    /// Whether the input so far matches the magic bytes.
    fn is_magic(&self) -> bool {
        let left = self.remaining();
        !left.is_empty() && left.iter().zip(&MAGIC).all(|(found, magic)| found == magic)
    }

    /// Returns the number of the next record, starting at 1; 0 is the preamble.
    fn number(&self) -> u64 {
        match self.stage {
            Stage::Preamble => 0,
            _ => self.contents.records().saturating_add(1),
        }
    }

    fn preamble(&mut self) -> Result<Option<Genesis>, ArchiveError> {
        let left = self.remaining();
        if !left.is_empty() && !self.is_magic() {
            return Err(ArchiveError::Other);
        }
        let Some(front) = left.first_chunk::<PREAMBLE_LEN>() else { return Ok(None) };
        let version = front[MAGIC.len()];
        if version != VERSION {
            return Err(ArchiveError::Version { version });
        }
        let len =
            usize::from(u16::from_be_bytes([front[PREAMBLE_LEN - 2], front[PREAMBLE_LEN - 1]]));
        if len > Genesis::MAX {
            return Err(self.corruption(PREAMBLE_LEN));
        }
        let Some(front) = self.take(PREAMBLE_LEN + len)? else { return Ok(None) };
        let genesis = Genesis::decode(front.get(PREAMBLE_LEN..).unwrap_or_default())?;
        self.stage = Stage::Records;
        Ok(Some(genesis))
    }

    fn record(&mut self, pieces: &mut Vec<FilePiece>) -> Result<Option<Record>, ArchiveError> {
        let Some([kind, len @ ..]) = self.remaining().first_chunk::<HEAD_LEN>() else {
            return Ok(None);
        };
        let (kind, len) = (*kind, u32::from_be_bytes(*len));
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len > MAX_BODY {
            return Err(self.corruption(HEAD_LEN));
        }
        let record = self.number();
        let mut before = (kind == END).then(|| self.hasher.clone());
        let Some(taken) = self.take(HEAD_LEN + len)? else { return Ok(None) };
        let body = taken.get(HEAD_LEN..).unwrap_or_default();
        let found = match kind {
            ENTRY => read_pair(body, MAX_PAYLOAD)
                .map(|(header, payload)| Record::Entry { header, payload }),
            EVIDENCE => read_pair(body, MAX_HEADER)
                .map(|(first, second)| Record::Evidence { first, second }),
            CREDENTIAL => {
                (body.len() <= MAX_HEADER).then(|| Record::Credential { header: body.to_vec() })
            }
            PAGE => (body.len() <= MAX_PAYLOAD)
                .then(|| Record::Entry { header: Vec::new(), payload: body.to_vec() }),
            PIECE => {
                pieces.push(read_piece(body).ok_or(ArchiveError::Malformed { record })?);
                return Ok(None);
            }
            END => {
                let (counted, all) = taken.split_at(taken.len().saturating_sub(Hash::LEN));
                let hash = before.as_mut().map(|before| before.update(counted).finish());
                let is_end = len == 8 + Hash::LEN
                    && counted.ends_with(&self.contents.records().to_be_bytes())
                    && hash.is_some_and(|hash| hash.as_bytes() == all);
                self.stage = Stage::Ended;
                return if is_end { Ok(None) } else { Err(ArchiveError::Malformed { record }) };
            }
            kind => return Err(ArchiveError::Unknown { record, kind }),
        };
        let found = found.ok_or(ArchiveError::Malformed { record })?;
        match found {
            Record::Entry { .. } => self.contents.entries += 1,
            Record::Evidence { .. } => self.contents.evidence += 1,
            Record::Credential { .. } => self.contents.credentials += 1,
        }
        Ok(Some(found))
    }

    /// Consumes `len` bytes and verifies the checksum after them, if all are available.
    fn take(&mut self, len: usize) -> Result<Option<Vec<u8>>, ArchiveError> {
        let Some(found) = self.remaining().get(..len + CHECKSUM_LEN) else { return Ok(None) };
        let (bytes, found) = found.split_at(len);
        let (bytes, found) = (bytes.to_vec(), found.to_vec());
        if checksum(self.hasher.update(&bytes)) != *found {
            return Err(self.corruption(len + CHECKSUM_LEN));
        }
        self.hasher.update(&found);
        self.start += len + CHECKSUM_LEN;
        self.contents.bytes += (len + CHECKSUM_LEN) as u64;
        Ok(Some(bytes))
    }

    /// Returns the error for corruption within the next `len` bytes.
    fn corruption(&self, len: usize) -> ArchiveError {
        let from = self.contents.bytes;
        ArchiveError::Changed { record: self.number(), from, to: from.saturating_add(len as u64) }
    }
}

fn read_piece(body: &[u8]) -> Option<FilePiece> {
    let mut reader = Reader::new(body);
    let id = BlobId::from_bytes(reader.array().ok()?);
    Some(FilePiece { id, size: reader.u64().ok()?, bytes: reader.rest().to_vec() })
}

fn read_pair(body: &[u8], max: usize) -> Option<(Vec<u8>, Vec<u8>)> {
    let mut reader = Reader::new(body);
    let first = reader.bytes16(MAX_HEADER).ok()?.to_vec();
    let rest = reader.rest();
    (rest.len() <= max).then(|| (first, rest.to_vec()))
}

/// An error decoding an archive. Records are numbered from 1, and number 0 is the preamble. Byte
/// offsets start at 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The file doesn't start with the magic bytes.
    #[error("not a space archive; create one with `aether space export`")]
    Other,
    /// A later release wrote the archive.
    #[error("unsupported archive version {version}; upgrade to a newer release")]
    Version {
        /// Version found.
        version: u8,
    },
    /// The genesis is invalid.
    #[error("the archive's genesis record is invalid")]
    Genesis(#[from] GenesisError),
    /// The archive is truncated.
    #[error(
        "the archive is truncated at byte {at}, in record {record}; copy it again, or export the \
         space again"
    )]
    Torn {
        /// The truncated record.
        record: u64,
        /// The length of the input, in bytes.
        at: u64,
    },
    /// The archive is corrupt.
    #[error(
        "the archive is corrupt in record {record} (bytes {from} to {to}); copy it again, or \
         export the space again"
    )]
    Changed {
        /// The corrupt record.
        record: u64,
        /// Start of the byte range that contains the corruption.
        from: u64,
        /// End of that range, exclusive.
        to: u64,
    },
    /// A record has an unknown kind.
    #[error("record {record} of the archive has unsupported kind {kind}")]
    Unknown {
        /// The record's number.
        record: u64,
        /// Its kind.
        kind: u8,
    },
    /// A record has a valid checksum but violates the format.
    #[error("record {record} of the archive is malformed; export the space again")]
    Malformed {
        /// The record's number.
        record: u64,
    },
    /// Bytes follow the end record.
    #[error("unexpected data after the end of the archive; truncate the file to {at} bytes")]
    Behind {
        /// The offset at which the archive ends.
        at: u64,
    },
}
