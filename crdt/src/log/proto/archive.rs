//! Archives: a whole space in one file, for a backup, a move or an export.
//!
//! State is a pure function of entries, so an archive needs only the genesis, the entries that a
//! replica retains, and fork evidence. It is treated like input from a peer: the importer verifies
//! all entries, so the archive need not be trusted.
//!
//! # Layout
//!
//! Version 1; integers are big endian. The file starts with
//!
//! | bytes | field |
//! |---|---|
//! | 8 | magic `89 61 65 74 68 65 72 0a`: not text, and altered by tools that treat it as text |
//! | 1 | version, 1 |
//! | 2 + n | length of the [genesis](super::space::Genesis), and the genesis |
//! | 8 | checksum |
//!
//! Records follow, with no bytes after the last one:
//!
//! | bytes | field |
//! |---|---|
//! | 1 | kind: 1 entry, 2 evidence, 3 credential, 4 end, 5 piece, 6 page |
//! | 4 | length of the body |
//! | n | body |
//! | 8 | checksum |
//!
//! | record | body |
//! |---|---|
//! | entry | length of its header (2), header, payload unless it was discarded |
//! | evidence | length of the header with the smaller hash (2), that header, the other |
//! | credential | the first header of a feed with no retained entries |
//! | page | a page of a [checkpoint](super::checkpoint) |
//! | piece | an attachment's id (32) and size (8), and the next bytes of its content |
//! | end | number of preceding records other than pieces (8), BLAKE3 of all bytes before this hash (32) |
//!
//! A checksum is the first 8 bytes of BLAKE3 of all preceding bytes of the file. The context of all
//! these hashes is `aether 2026-11 space archive v1`. So corruption is detected at the affected
//! record, and truncation by the missing end record.
//!
//! # Order
//!
//! Records are ordered so that a sequential importer never has to wait. An entry comes after its
//! parent and after the entries that it cites. If a cited entry was evicted, the citing entry comes
//! after the records that justify the eviction. This is the replica's ingestion order, with two
//! exceptions. First, owners' own feeds come before all others, since they cite nothing and list
//! the discarded payloads. Second, an entry that cites an evicted entry is deferred. If a fork
//! caused the eviction, the citing entry follows the fork evidence. If a member's removal did, it
//! goes at the end, after the first header (the credential) of any cited feed that has no entries
//! left. Two replicas with the same entries may write them in different orders.
//!
//! Pages come before all other records. Pieces come after all other records, file by file.
//!
//! If a removal pins a third branch of a forked feed, that branch can't be imported this way, and
//! is fetched from peers.
//!
//! # Cost
//!
//! An [`Encoder`] or [`Decoder`] holds one entry in memory, at most a MiB, and hashes all bytes
//! once. An [`Export`] also needs about 140 bytes per deferred entry.

mod decoder;
mod export;

use aether_core::{BlobId, Domain, Hash, Hasher, wire::Writer};

pub use self::{
    decoder::{ArchiveError, Decoder, Part},
    export::Export,
};
use super::{
    entry::{MAX_HEADER, MAX_PAYLOAD},
    space::Genesis,
};

const ARCHIVE: Domain = Domain::new("aether 2026-11 space archive v1");

const MAGIC: [u8; 8] = *b"\x89aether\n";
const VERSION: u8 = 1;

const ENTRY: u8 = 1;
const EVIDENCE: u8 = 2;
const CREDENTIAL: u8 = 3;
const END: u8 = 4;
const PIECE: u8 = 5;
const PAGE: u8 = 6;

const CHECKSUM_LEN: usize = 8;
/// Bytes before the genesis: magic, version, length.
const PREAMBLE_LEN: usize = MAGIC.len() + 1 + 2;
/// Bytes before a record's body: kind, length.
const HEAD_LEN: usize = 1 + 4;
/// Maximum length of a record's body.
const MAX_BODY: usize = 2 + MAX_HEADER + MAX_PAYLOAD;

/// A record of an archive, following the genesis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// An entry, or without a header, a page of a [checkpoint](super::checkpoint).
    Entry {
        /// [`Header::encode`](super::entry::Header::encode).
        header: Vec<u8>,
        /// Its payload.
        payload: Vec<u8>,
    },
    /// Two headers with the same feed and number, which prove that the author forked.
    Evidence {
        /// The header with the smaller hash.
        first: Vec<u8>,
        /// The other header.
        second: Vec<u8>,
    },
    /// Proof of the write authority of a feed that the next entry cites, if that feed has no
    /// retained entries.
    Credential {
        /// The feed's first header.
        header: Vec<u8>,
    },
}

/// A part of an attachment's content. An empty file has one empty piece.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FilePiece {
    /// The hash of the whole content.
    pub id: BlobId,
    /// The size of the whole content.
    pub size: u64,
    /// The bytes that follow those of the file's earlier pieces.
    pub bytes: Vec<u8>,
}

impl FilePiece {
    /// The number of bytes that an export puts in one piece.
    pub const MAX: u64 = 256 << 10;
}

/// Summary statistics of an archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// Number of entries and pages.
    pub entries: u64,
    /// Number of feeds with fork evidence.
    pub evidence: u64,
    /// Number of credentials.
    pub credentials: u64,
    /// File size in bytes.
    pub bytes: u64,
}

impl Contents {
    const fn records(&self) -> u64 {
        self.entries.saturating_add(self.evidence).saturating_add(self.credentials)
    }
}

/// An archive encoder. Each call returns the next bytes of the file.
#[derive(Clone, Debug)]
pub struct Encoder {
    hasher: Hasher,
    contents: Contents,
}

impl Encoder {
    /// Starts an archive of this space.
    pub fn begin(genesis: &Genesis) -> (Self, Vec<u8>) {
        let mut encoder = Self { hasher: ARCHIVE.hasher(), contents: Contents::default() };
        let mut writer = Writer::with_capacity(PREAMBLE_LEN + Genesis::MAX + CHECKSUM_LEN);
        writer.array(&MAGIC).u8(VERSION).bytes16(&genesis.encode());
        let front = encoder.append_checksum(writer.finish());
        (encoder, front)
    }

    /// Encodes a record.
    ///
    /// # Panics
    /// If a header or payload exceeds its maximum length.
    pub fn record(&mut self, record: &Record) -> Vec<u8> {
        let (kind, first, rest) = match record {
            Record::Entry { header, payload } => {
                assert!(payload.len() <= MAX_PAYLOAD, "payload exceeds the maximum length");
                self.contents.entries += 1;
                if header.is_empty() {
                    let mut writer = start_record(PAGE, payload.len());
                    writer.slice(payload);
                    return self.append_checksum(writer.finish());
                }
                (ENTRY, header, payload)
            }
            Record::Evidence { first, second } => {
                assert!(second.len() <= MAX_HEADER, "header exceeds the maximum length");
                self.contents.evidence += 1;
                (EVIDENCE, first, second)
            }
            Record::Credential { header } => {
                assert!(header.len() <= MAX_HEADER, "header exceeds the maximum length");
                self.contents.credentials += 1;
                let mut writer = start_record(CREDENTIAL, header.len());
                writer.slice(header);
                return self.append_checksum(writer.finish());
            }
        };
        assert!(first.len() <= MAX_HEADER, "header exceeds the maximum length");
        let mut writer = start_record(kind, 2 + first.len() + rest.len());
        writer.bytes16(first).slice(rest);
        self.append_checksum(writer.finish())
    }

    /// Encodes a piece of a file.
    pub fn piece(&mut self, piece: &FilePiece) -> Vec<u8> {
        let mut writer = start_record(PIECE, BlobId::LEN + 8 + piece.bytes.len());
        writer.array(piece.id.as_bytes()).u64(piece.size).slice(&piece.bytes);
        self.append_checksum(writer.finish())
    }

    /// Encodes the end record.
    pub fn end(mut self) -> (Vec<u8>, Contents) {
        let mut writer = start_record(END, 8 + Hash::LEN);
        writer.u64(self.contents.records());
        let mut bytes = writer.finish();
        let all = self.hasher.clone().update(&bytes).finish();
        bytes.extend_from_slice(all.as_bytes());
        let bytes = self.append_checksum(bytes);
        (bytes, self.contents)
    }

    /// Returns the totals encoded so far.
    pub const fn contents(&self) -> Contents {
        self.contents
    }

    fn append_checksum(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        let check = checksum(self.hasher.update(&bytes));
        bytes.extend_from_slice(&check);
        self.hasher.update(&check);
        self.contents.bytes += bytes.len() as u64;
        bytes
    }
}

fn start_record(kind: u8, len: usize) -> Writer {
    let mut writer = Writer::with_capacity(HEAD_LEN + len + CHECKSUM_LEN);
    writer.u8(kind).u32(u32::try_from(len).expect("the record length fits in a u32"));
    writer
}

fn checksum(hasher: &Hasher) -> [u8; CHECKSUM_LEN] {
    *hasher.finish().as_bytes().first_chunk().expect("a hash has 32 bytes")
}

#[cfg(test)]
mod tests;
