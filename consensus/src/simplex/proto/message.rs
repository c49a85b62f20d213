//! The messages exchanged between members of a group.

use std::sync::Arc;

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};
use aether_light::{Certificate, Evidence, EvidenceError, GroupId, SignedVote};

use super::{
    block::{Block, BlockError},
    record::Nonce,
};

/// The maximum message length, in bytes.
pub const MAX_MESSAGE: usize = 4 << 20;

/// The maximum number of blocks per chunk.
pub const MAX_CHUNK: usize = 8192;

/// Consecutive finalized blocks, with the certificate of the last. The others are final because
/// they are its ancestors.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Chunk {
    /// The blocks in ascending order, without gaps.
    pub blocks: Vec<Arc<Block>>,
    /// The certificate that finalizes the last block.
    pub finalization: Certificate,
}

/// A message between two members, sent over an authenticated link.
///
/// | first byte | rest |
/// |---|---|
/// | 1 | proposal: vote (115), block |
/// | 2 | vote (83 or 115) |
/// | 3 | certificate |
/// | 4 | evidence |
/// | 5 | hello: epoch (8), number (8), nonce (16), start (16) |
/// | 6 | welcome: epoch (8), number (8), start (16), 0 or 1 and the known number (8), 0 or 1 and a certificate |
/// | 7 | ask: view (8) |
/// | 8 | want: block hash (32) |
/// | 9 | block |
/// | 10 | range: height (8) |
/// | 11 | chunk: certificate, and each block prefixed with its length (4) |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    /// A block proposed by the view's leader. The signature is also the leader's notarize vote.
    Proposal {
        /// The leader's vote.
        vote: SignedVote,
        /// The block.
        block: Arc<Block>,
    },
    /// A vote by the sender.
    Vote(SignedVote),
    /// A certificate that ended a view or finalized a block.
    Certificate(Certificate),
    /// Evidence that a validator equivocated.
    Evidence(Evidence),
    /// A validator's request for permission to vote, sent after it starts.
    Hello {
        /// The epoch.
        epoch: u64,
        /// The incarnation number that the sender wants to vote under, according to its log.
        number: u64,
        /// The nonce that distinguishes incarnations with the same number.
        nonce: Nonce,
        /// The nonce that distinguishes restarts within one incarnation.
        start: Nonce,
    },
    /// The reply to a hello.
    Welcome {
        /// The hello's epoch.
        epoch: u64,
        /// The hello's incarnation number.
        number: u64,
        /// The hello's start nonce.
        start: Nonce,
        /// An equal or higher incarnation number that the sender already knows, or `None` if it
        /// recorded the hello's number.
        known: Option<u64>,
        /// The certificate that ended the sender's previous view; `None` at an epoch's start.
        latest: Option<Certificate>,
    },
    /// A request for the certificates that ended the views above `after`.
    Ask {
        /// The view.
        after: u64,
    },
    /// A request for a block that is not final yet.
    Want {
        /// The block hash.
        block: Hash,
    },
    /// A requested block.
    Block(Arc<Block>),
    /// A request for the finalized blocks above a height.
    Range {
        /// The height.
        after: u64,
    },
    /// The reply to a range request.
    Chunk(Chunk),
}

impl Message {
    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        match self {
            Self::Proposal { vote, block } => {
                vote.write(writer.u8(1));
                block.write(&mut writer);
            }
            Self::Vote(vote) => vote.write(writer.u8(2)),
            Self::Certificate(certificate) => certificate.write(writer.u8(3)),
            Self::Evidence(evidence) => drop(writer.u8(4).slice(&evidence.encode())),
            Self::Hello { epoch, number, nonce, start } => {
                writer.u8(5).u64(*epoch).u64(*number).array(nonce).array(start);
            }
            Self::Welcome { epoch, number, start, known, latest } => {
                writer.u8(6).u64(*epoch).u64(*number).array(start);
                match known {
                    None => writer.u8(0),
                    Some(known) => writer.u8(1).u64(*known),
                };
                match latest {
                    None => drop(writer.u8(0)),
                    Some(latest) => latest.write(writer.u8(1)),
                }
            }
            Self::Ask { after } => drop(writer.u8(7).u64(*after)),
            Self::Want { block } => drop(writer.u8(8).array(block.as_bytes())),
            Self::Block(block) => block.write(writer.u8(9)),
            Self::Range { after } => drop(writer.u8(10).u64(*after)),
            Self::Chunk(chunk) => {
                chunk.finalization.write(writer.u8(11));
                for block in &chunk.blocks {
                    let bytes = block.encode();
                    writer.u32(u32::try_from(bytes.len()).expect("a block is under 4 GiB"));
                    writer.slice(&bytes);
                }
            }
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, out of bounds, or from a newer release.
    pub fn decode(group: &GroupId, bytes: &[u8]) -> Result<Self, MessageError> {
        if bytes.len() > MAX_MESSAGE {
            return Err(MessageError::Long { len: bytes.len() });
        }
        let mut reader = Reader::new(bytes);
        let message = match reader.u8()? {
            1 => {
                let vote = SignedVote::read(&mut reader)?;
                Self::Proposal { vote, block: read_block(group, &mut reader)? }
            }
            2 => Self::Vote(SignedVote::read(&mut reader)?),
            3 => Self::Certificate(Certificate::read(&mut reader)?),
            4 => Self::Evidence(Evidence::decode(reader.rest())?),
            5 => Self::Hello {
                epoch: reader.u64()?,
                number: reader.u64()?,
                nonce: reader.array()?,
                start: reader.array()?,
            },
            6 => Self::Welcome {
                epoch: reader.u64()?,
                number: reader.u64()?,
                start: reader.array()?,
                known: if read_flag(&mut reader)? { Some(reader.u64()?) } else { None },
                latest: match read_flag(&mut reader)? {
                    true => Some(Certificate::read(&mut reader)?),
                    false => None,
                },
            },
            7 => Self::Ask { after: reader.u64()? },
            8 => Self::Want { block: Hash::from_bytes(reader.array()?) },
            9 => Self::Block(read_block(group, &mut reader)?),
            10 => Self::Range { after: reader.u64()? },
            11 => Self::Chunk(read_chunk(group, &mut reader)?),
            kind => return Err(MessageError::Kind { kind }),
        };
        reader.end()?;
        Ok(message)
    }
}

fn read_block(group: &GroupId, reader: &mut Reader<'_>) -> Result<Arc<Block>, MessageError> {
    Ok(Arc::new(Block::decode(group, reader.rest())?))
}

fn read_flag(reader: &mut Reader<'_>) -> Result<bool, MessageError> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        mark => Err(MessageError::Mark { mark }),
    }
}

fn read_chunk(group: &GroupId, reader: &mut Reader<'_>) -> Result<Chunk, MessageError> {
    let (finalization, mut blocks) = (Certificate::read(reader)?, Vec::new());
    let mut rest = Reader::new(reader.rest());
    while rest.clone().end().is_err() {
        if blocks.len() == MAX_CHUNK {
            return Err(MessageError::Chunk);
        }
        let len = rest.u32()?;
        let len = usize::try_from(len).map_err(|_| WireError::TooShort)?;
        blocks.push(Arc::new(Block::decode(group, rest.slice(len)?)?));
    }
    Ok(Chunk { blocks, finalization })
}

/// An error decoding a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The message is too long.
    #[error("message too large: {len} bytes, the limit is 4 MiB")]
    Long {
        /// Length in bytes.
        len: usize,
    },
    /// The kind byte is unknown.
    #[error("unknown message kind {kind}")]
    Kind {
        /// The byte found.
        kind: u8,
    },
    /// The flag of an optional field is neither 0 nor 1.
    #[error("invalid presence flag {mark} for an optional field: expected 0 or 1")]
    Mark {
        /// The byte found.
        mark: u8,
    },
    /// A chunk has too many blocks.
    #[error("too many blocks in a chunk: the limit is 8,192")]
    Chunk,
    /// The block is malformed.
    #[error("invalid block in a message")]
    Block(#[from] BlockError),
    /// The evidence is malformed.
    #[error("invalid evidence in a message")]
    Evidence(#[from] EvidenceError),
    /// The input is truncated or has trailing bytes.
    #[error("malformed message")]
    Torn(#[from] WireError),
}

#[cfg(test)]
mod tests;
