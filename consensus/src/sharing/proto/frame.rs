//! The frames between two mempools. Integers are big endian.
//!
//! | first byte | rest |
//! |---|---|
//! | 0 | a count (2), and for each transaction its age (8), its length (4) and its bytes |
//! | 1 | a count (2), and as many accounts (32) |
//! | 2 | the round of a ping (8) |
//! | 3 | the round of a pong (8) |
//! | 4 | a bookmark's key (32), position (8), moves (8), signature (64), length (4) and data |
//! | 5 | the key of a bookmark that is wanted (32) |

use std::sync::Arc;

use aether_core::{
    PublicKey,
    wire::{Reader, WireError, Writer},
};

use super::{Bookmark, Id};

/// The maximum size of a transaction.
pub const MAX_TRANSACTION: usize = 192 << 10;
/// The maximum size of a frame.
pub const MAX_FRAME: usize = 256 << 10;
/// The maximum number of transactions or accounts in a frame.
pub(super) const MAX_ITEMS: usize = 256;

/// A message between two mempools.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Frame {
    /// Transactions, each with the milliseconds for which it has waited.
    Transactions(Vec<(u64, Arc<[u8]>)>),
    /// Accounts whose next nonce a client has just asked for.
    Asked(Vec<Id>),
    /// Asks for a pong.
    Ping(u64),
    /// The validator has handled all that came before a ping, and has sent all that it held then.
    Pong(u64),
    /// A bookmark that has been added, moved or asked for.
    Bookmark(Bookmark),
    /// Asks a validator for a bookmark.
    WantBookmark(PublicKey),
}

impl Frame {
    /// Encodes the frame.
    pub fn encode(&self) -> Vec<u8> {
        let count = |len: usize| u16::try_from(len).unwrap_or(u16::MAX);
        let mut writer = Writer::default();
        match self {
            Self::Transactions(transactions) => {
                writer.u8(0).u16(count(transactions.len()));
                for (age, bytes) in transactions {
                    let len = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
                    writer.u64(*age).u32(len).slice(bytes);
                }
                &mut writer
            }
            Self::Asked(accounts) => {
                writer.u8(1).u16(count(accounts.len())).slice(accounts.as_flattened())
            }
            Self::Ping(round) => writer.u8(2).u64(*round),
            Self::Pong(round) => writer.u8(3).u64(*round),
            Self::Bookmark(bookmark) => bookmark.write(writer.u8(4)),
            Self::WantBookmark(key) => writer.u8(5).slice(key.as_bytes()),
        };
        writer.finish()
    }

    /// Decodes a frame. Returns `None` for a kind of a later release.
    ///
    /// # Errors
    /// The frame is malformed, or exceeds a limit.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        let mut reader = Reader::new(bytes);
        let frame = match reader.u8()? {
            0 => Self::Transactions(list(&mut reader, |reader| {
                let age = reader.u64()?;
                let len = at_most(reader.u32()? as usize, MAX_TRANSACTION)?;
                Ok((age, reader.slice(len)?.into()))
            })?),
            1 => Self::Asked(list(&mut reader, |reader| reader.array())?),
            2 => Self::Ping(reader.u64()?),
            3 => Self::Pong(reader.u64()?),
            4 => Self::Bookmark(Bookmark::read(&mut reader)?),
            5 => Self::WantBookmark(PublicKey::from_bytes(reader.array()?)),
            _ => return Ok(None),
        };
        reader.end()?;
        Ok(Some(frame))
    }
}

const fn at_most(len: usize, max: usize) -> Result<usize, WireError> {
    if len <= max { Ok(len) } else { Err(WireError::TooLong { len, max }) }
}

fn list<T>(
    reader: &mut Reader<'_>,
    item: impl Fn(&mut Reader<'_>) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    (0..at_most(reader.u16()?.into(), MAX_ITEMS)?).map(|_| item(reader)).collect()
}
