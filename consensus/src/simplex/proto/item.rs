//! The items of a block's payload.

use aether_core::wire::{Reader, WireError, Writer};
use aether_light::{Evidence, EvidenceError};

/// The maximum encoded size of a command, in bytes.
pub const MAX_COMMAND: usize = 64 << 10;

/// The id of a command sender, which the sender chooses at random.
pub type Session = [u8; 16];

/// The size in bytes at which a command batch is full.
pub const MAX_LOT: usize = 64 << 10;

/// The id of a command batch or barrier. Each id is applied once, however often it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandBatchId {
    /// The sender.
    pub session: Session,
    /// The sequence number, starting at 1.
    pub number: u64,
}

/// An item of a block's payload.
///
/// | first byte | rest |
/// |---|---|
/// | 1 | command batch: session (16), number (8), expiry (8), and [`Commands`] |
/// | 2 | barrier: session (16), number (8), expiry (8) |
/// | 3 | [`Evidence`] |
/// | 4 | [the rules that a quorum has](crate::proto::quorum_rules), which is no `Item` |
///
/// Integers are big endian. Expiries are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::large_enum_variant, reason = "an item is read, looked at, and let go")]
pub enum Item<'a> {
    /// A batch of commands that one member submitted together, which amortizes the per-item
    /// overhead.
    Batch {
        /// The batch's id.
        id: CommandBatchId,
        /// The expiry time. A block skips the batch if the block's timestamp is after this time, or
        /// more than an hour before it.
        expires: u64,
        /// The encoded commands.
        commands: Commands<'a>,
    },
    /// A no-op for linearizable reads: a member that applies it has applied all earlier items.
    Barrier {
        /// The barrier's id.
        id: CommandBatchId,
        /// The expiry, as for a batch.
        expires: u64,
    },
    /// Evidence that a validator equivocated.
    Evidence(Evidence),
}

impl<'a> Item<'a> {
    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        match self {
            Self::Batch { id, expires, commands } => {
                write_id(writer.u8(1), id, *expires).slice(commands.0);
            }
            Self::Barrier { id, expires } => drop(write_id(writer.u8(2), id, *expires)),
            Self::Evidence(evidence) => drop(writer.u8(3).slice(&evidence.encode())),
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, too long, or from a newer release. This invalidates its block.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, ItemError> {
        let mut reader = Reader::new(bytes);
        match reader.u8()? {
            1 => {
                let (id, expires) = read_id(&mut reader)?;
                Ok(Self::Batch { id, expires, commands: Commands::read(reader.rest())? })
            }
            2 => {
                let (id, expires) = read_id(&mut reader)?;
                reader.end()?;
                Ok(Self::Barrier { id, expires })
            }
            3 => Ok(Self::Evidence(Evidence::decode(reader.rest())?)),
            kind => Err(ItemError::Kind { kind }),
        }
    }

    /// Returns the id of an encoded batch or barrier, without checking the rest of it.
    pub fn peek_id(bytes: &[u8]) -> Option<CommandBatchId> {
        let [1 | 2, rest @ ..] = bytes else { return None };
        read_id(&mut Reader::new(rest)).ok().map(|(id, _)| id)
    }

    /// Returns the id and expiry of a batch or barrier.
    pub const fn id(&self) -> Option<(CommandBatchId, u64)> {
        match self {
            Self::Batch { id, expires, .. } | Self::Barrier { id, expires } => {
                Some((*id, *expires))
            }
            Self::Evidence(_) => None,
        }
    }
}

/// The commands of a batch, in order, each prefixed with its length as a [varint](Reader::varint).
/// Never empty.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Commands<'a>(&'a [u8]);

impl<'a> Commands<'a> {
    /// Appends a command to a buffer for [`read`](Self::read).
    ///
    /// # Panics
    /// If the command is longer than [`MAX_COMMAND`].
    pub fn push(bytes: &mut Vec<u8>, command: &[u8]) {
        assert!(command.len() <= MAX_COMMAND, "command too large, the limit is 65,536 bytes");
        let mut writer = Writer::from(std::mem::take(bytes));
        writer
            .varint(u64::try_from(command.len()).expect("length was checked above"))
            .slice(command);
        *bytes = writer.finish();
    }

    /// Parses a buffer filled by [`push`](Self::push).
    ///
    /// # Errors
    /// The input is malformed or empty, or a command is too long.
    pub fn read(bytes: &'a [u8]) -> Result<Self, ItemError> {
        prefetch(bytes);
        let (mut reader, mut total) = (Reader::new(bytes), 0);
        loop {
            let len = usize::try_from(reader.varint()?).unwrap_or(usize::MAX);
            total += len.min(MAX_COMMAND);
            if len > MAX_COMMAND {
                return Err(ItemError::Long { len });
            }
            reader.slice(len)?;
            if reader.clone().end().is_ok() {
                break;
            }
            if total > MAX_LOT {
                return Err(ItemError::Batch);
            }
        }
        Ok(Self(bytes))
    }

    /// Iterates over the encoded commands.
    pub fn iter(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut reader = Reader::new(self.0);
        std::iter::from_fn(move || {
            let len = usize::try_from(reader.varint().ok()?).ok()?;
            reader.slice(len).ok()
        })
    }
}

impl std::fmt::Debug for Commands<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} commands of {} bytes", self.iter().count(), self.0.len())
    }
}

/// Prefetches `bytes` by reading one byte of each cache line. The CPU overlaps these cache misses,
/// which it can't do while following one length prefix to the next.
fn prefetch(bytes: &[u8]) {
    std::hint::black_box(bytes.iter().step_by(64).fold(0, |all, byte| all ^ byte));
}

fn write_id<'a>(writer: &'a mut Writer, id: &CommandBatchId, expires: u64) -> &'a mut Writer {
    writer.array(&id.session).u64(id.number).u64(expires)
}

fn read_id(reader: &mut Reader<'_>) -> Result<(CommandBatchId, u64), WireError> {
    let id = CommandBatchId { session: reader.array()?, number: reader.u64()? };
    Ok((id, reader.u64()?))
}

/// An error decoding an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ItemError {
    /// A command is too long.
    #[error("command too large: {len} bytes, the limit is 65,536")]
    Long {
        /// Length in bytes.
        len: usize,
    },
    /// A batch has further commands after reaching its size limit.
    #[error("command batch too large: it continues after exceeding 65,536 bytes")]
    Batch,
    /// The kind byte is unknown.
    #[error("unknown block item kind {kind}")]
    Kind {
        /// The byte found.
        kind: u8,
    },
    /// The evidence is malformed.
    #[error("invalid evidence in a block item")]
    Evidence(#[from] EvidenceError),
    /// The input is truncated or has trailing bytes.
    #[error("malformed block item")]
    Torn(#[from] WireError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_read_as_they_were_written() {
        let id = CommandBatchId { session: [7; 16], number: 9 };
        let batch = |commands: &[&[u8]]| {
            let mut bytes = Vec::new();
            commands.iter().for_each(|command| Commands::push(&mut bytes, command));
            bytes
        };
        let (one, three) = (batch(&[&[]]), batch(&[&[1, 2, 3], &[], &[7; 300]]));
        let (one, three) = (Commands::read(&one).unwrap(), Commands::read(&three).unwrap());
        assert_eq!(three.iter().collect::<Vec<_>>(), [&[1, 2, 3][..], &[], &[7; 300]]);
        let items = [
            Item::Batch { id, expires: 5, commands: one },
            Item::Batch { id, expires: 5, commands: three },
            Item::Barrier { id, expires: 6 },
        ];
        for item in items {
            assert_eq!(Item::decode(&item.encode()), Ok(item));
            assert_eq!(item.id().map(|(id, _)| id), Some(id));
            assert_eq!(Item::peek_id(&item.encode()), Some(id));
        }
        // A full batch cannot have further commands.
        let half = [0; MAX_LOT / 2 + 1];
        assert!(Commands::read(&batch(&[&half, &half])).is_ok());
        assert_eq!(Commands::read(&batch(&[&half, &half, &[]])), Err(ItemError::Batch));
        assert!(Commands::read(&batch(&[&[0; MAX_COMMAND]])).is_ok());
        let long = [&[0x81, 0x80, 0x04][..], &[0; MAX_COMMAND + 1]].concat();
        assert_eq!(Commands::read(&long), Err(ItemError::Long { len: MAX_COMMAND + 1 }));
        assert!(Commands::read(&[]).is_err(), "there is one at least");
        let barrier = Item::Barrier { id, expires: 6 }.encode();
        assert!(Item::decode(&[&barrier[..], &[0]].concat()).is_err());
        assert_eq!(Item::decode(&[9]), Err(ItemError::Kind { kind: 9 }));
        assert!(Item::decode(&[]).is_err());
    }
}
