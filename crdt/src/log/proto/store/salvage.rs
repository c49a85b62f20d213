//! Salvage: reading the rows from which a damaged entry store can be rebuilt.
//!
//! These are the checkpoints, entries, fork evidence and feed credentials; all other rows are
//! derived from them. The caller offers them to an empty store in ingestion order, where they are
//! verified as if a peer had sent them.

use aether_core::wire::{Reader, WireError};

use super::pages;
use crate::log::proto::{
    archive::Record,
    entry::Header,
    id::{FeedId, Position},
    rows::{Base, Table},
};

const CREDENTIALS: u8 = Table::Credentials.byte();
const HEADERS: u8 = Table::Headers.byte();
const WITNESSES: u8 = Table::Witnesses.byte();
const STAGED: u8 = Table::Staged.byte();

/// The key prefixes of the rows to salvage.
pub const KEPT: [u8; 4] = [CREDENTIALS, HEADERS, WITNESSES, STAGED];

/// The key prefix of the rows whose values are the pages of checkpoints. They are offered first.
#[cfg(feature = "net")]
pub(crate) const PAGES: [u8; 2] = super::checkpoints::PAGES;

/// A salvaged row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Salvaged {
    /// The header of an entry.
    Entry {
        /// The entry's position in ingestion order.
        position: Position,
        /// The header's bytes.
        header: Vec<u8>,
    },
    /// One of two headers that prove a fork of a feed.
    Witness {
        /// The feed's local number.
        local: u32,
        /// The header's bytes.
        header: Vec<u8>,
    },
    /// The first header of a feed with no retained entries.
    Credential(Record),
    /// A staged entry: part of an incomplete pinned chain, or an entry in the trash.
    Staged {
        /// The entry's feed.
        feed: FeedId,
        /// The entry.
        record: Record,
    },
}

/// Decodes a row. Returns `None` if it holds nothing to salvage.
pub fn read(row: &[u8], value: &[u8]) -> Option<Salvaged> {
    try_read(row, value).ok().flatten()
}

fn try_read(row: &[u8], value: &[u8]) -> Result<Option<Salvaged>, WireError> {
    let (mut row, mut value) = (Reader::new(row), Reader::new(value));
    Ok(Some(match row.u8()? {
        HEADERS => {
            let position = Position::from_number(value.u64()?);
            Salvaged::Entry { position, header: value.rest().to_vec() }
        }
        WITNESSES => Salvaged::Witness { local: row.u32()?, header: value.rest().to_vec() },
        CREDENTIALS => Salvaged::Credential(Record::Credential { header: value.rest().to_vec() }),
        STAGED => {
            let feed = FeedId::read(&mut row)?;
            let len = usize::try_from(value.u32()?).unwrap_or(usize::MAX);
            let (header, payload) = (value.slice(len)?.to_vec(), value.rest().to_vec());
            Salvaged::Staged { feed, record: Record::Entry { header, payload } }
        }
        _ => return Ok(None),
    }))
}

/// Returns an entry with its payload, or without if that was discarded. Returns `None` if the entry
/// is missing or incomplete.
///
/// # Errors
/// The rows can't be read.
pub fn entry<B: Base>(
    rows: &B,
    position: Position,
    header: Vec<u8>,
    is_discarded: impl Fn(&Header) -> bool,
) -> Result<Option<Record>, B::Error> {
    let Ok(decoded) = Header::decode(&header) else { return Ok(None) };
    if is_discarded(&decoded) {
        return Ok(Some(Record::Entry { header, payload: Vec::new() }));
    }
    let len = usize::try_from(decoded.content().bytes).unwrap_or(usize::MAX);
    let payload = pages::part(rows, position, 0..len)?;
    Ok(payload.map(|payload| Record::Entry { header, payload }))
}
