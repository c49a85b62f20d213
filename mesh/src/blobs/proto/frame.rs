//! The wire format of a blob stream.
//!
//! A stream carries one blob from a *provider* to the *requester* that opened it. The blob's id is
//! thus sent only once, the stream's flow control provides backpressure, a small blob never waits
//! behind a large one, and a side that is done just closes the stream. Streams are almost free on
//! QUIC and Yamux.
//!
//! The requester names the blob ([`Frame::Get`]). The provider advertises the groups it holds
//! ([`Frame::Held`]), again whenever it gains more, or reports that it holds nothing
//! ([`Frame::NotHeld`]). The requester sends pipelined requests for groups ([`Frame::Ask`]). Each
//! request is answered with pieces or ended early, and requests are answered in order.
//!
//! The stream is a plain sequence of frames. Version 1 (the version is part of the stream's name,
//! `blob/1`), integers big endian:
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 4 | length `n` of the rest of the frame, 1 to 294,912 |
//! | 4 | 1 | kind |
//! | 5 | n - 1 | body, by kind |
//!
//! | kind | frame | sent by | body |
//! |---|---|---|---|
//! | 0 | [`Frame::Get`] | requester | the blob's id, 32 bytes; once, as the first frame |
//! | 1 | [`Frame::Ask`] | requester | request number (4), groups (runs, at most 64; at most 1024 groups) |
//! | 2 | [`Frame::Cancel`] | requester | request number (4) |
//! | 3 | [`Frame::Held`] | provider | size of the blob in bytes (8), groups (runs, at most 1024, within the size) |
//! | 4 | [`Frame::NotHeld`] | provider | empty |
//! | 5 | [`Frame::Piece`] | provider | request number (4), the encoding of the request's next piece |
//! | 6 | [`Frame::End`] | provider | request number (4), reason (1) |
//! | 7 | [`Frame::Busy`] | provider | request number (4; 0: the whole stream), milliseconds (4) |
//!
//! A list of runs (ranges of consecutive groups) is encoded as a 2-byte count, followed by each
//! run's first group (8 bytes) and length in groups (8 bytes). Runs are ascending and at least one
//! group apart. Request numbers increase from 1.
//!
//! Both sides split a request into pieces with [`first_piece`](super::first_piece), so a piece's
//! position isn't sent. A piece is the Bao encoding of its groups for the blob size that the
//! provider claims, without the length header. It contains the hashes from the root to the groups,
//! and the groups themselves, in pre-order. Each piece can therefore be verified on its own. The
//! hashes repeated in each piece are about 1% of its size.
//!
//! Later releases may add kinds and reasons: unknown kinds are skipped, and unknown reasons count
//! as a failure. Nothing is allocated based only on a length that the remote claims.

use std::{ops::Range, time::Duration};

use aether_core::{
    BlobId,
    wire::{Reader, WireError, Writer},
};
use bytes::{Buf, Bytes, BytesMut};

use super::{GROUP, PIECE, Ranges, groups_of};

/// The name of the stream.
pub const STREAM: &str = "blob/1";

/// Maximum frame size in bytes, excluding the length field.
pub const MAX_FRAME: usize = 288 * 1024;

/// Maximum encoded size of a piece: its groups, its inner hashes, and the path from the root of the
/// largest blob.
pub const MAX_PIECE: usize = (PIECE * GROUP) as usize + 64 * (PIECE as usize + 64);

/// Once this many bytes of a frame have arrived, the buffer for the rest is allocated in one step.
const PREALLOC_THRESHOLD: usize = 32 * 1024;

/// Maximum number of group ranges in one request.
pub const MAX_ASK_RUNS: usize = 64;

/// Maximum number of groups in one request: 16 MiB.
pub const MAX_ASK_GROUPS: u64 = 1024;

/// Maximum number of outstanding requests on one stream.
pub const MAX_ASKS: usize = 16;

/// Maximum number of group ranges in an advertisement. A provider with more ranges sends the
/// longest ones.
pub const MAX_HELD_RUNS: usize = 1024;

const LENGTH: usize = 4;

/// A frame on a blob stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// Names the stream's blob, and requests an advertisement of the groups held.
    Get(BlobId),
    /// A request for groups.
    Ask {
        /// The request number, greater than all earlier ones.
        ask: u32,
        /// The requested groups. Never empty.
        groups: Ranges,
    },
    /// Cancels the rest of a request. Pieces already in flight still arrive.
    Cancel {
        /// The request number.
        ask: u32,
    },
    /// Advertises the chunk groups that the provider holds, replacing any earlier advertisement.
    Held {
        /// The blob's size in bytes. The provider can prove the size if it holds the last chunk
        /// group.
        size: u64,
        /// The chunk groups that the provider holds, none of them beyond `size`. Empty if it holds
        /// none yet.
        groups: Ranges,
    },
    /// The provider doesn't hold this blob, or no longer does. This is the last frame.
    NotHeld,
    /// The next piece of a request.
    Piece {
        /// The request number.
        ask: u32,
        /// The encoded piece; at most [`MAX_PIECE`] bytes.
        encoding: Bytes,
    },
    /// Ends a request before all of it was sent.
    End {
        /// The request number.
        ask: u32,
        /// The reason.
        why: EndReason,
    },
    /// The provider has no capacity for a request. With request number 0, it refuses the whole
    /// stream and sends no further frames.
    Busy {
        /// The request number, or 0.
        ask: u32,
        /// The delay before retrying, in whole milliseconds, at most 2^32 - 1.
        retry_after: Duration,
    },
}

/// The reason a request ended before all of it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(alias = "Why")]
pub enum EndReason {
    /// Some of the groups aren't held. 0 on the wire.
    NotHeld,
    /// The request was cancelled. 1 on the wire.
    Cancelled,
    /// The provider can't read the data now. 2 on the wire, or any code from a later release.
    Failed,
}

/// An error decoding a frame. The stream can't be read any further.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The frame length is invalid.
    #[error("invalid frame length: {len} bytes")]
    Length {
        /// Length found.
        len: usize,
    },
    /// The list of group ranges is too large, unexpectedly empty, out of order, or extends past the
    /// end of the blob.
    #[error("chunk groups are out of bounds or out of order")]
    Groups,
    /// The request number is 0.
    #[error("invalid request number 0")]
    Number,
    /// The body doesn't match the frame's kind.
    #[error("the frame is malformed")]
    Malformed(#[from] WireError),
}

impl Frame {
    /// Appends the encoded frame, as accepted by [`decode`](Self::decode). The caller must ensure
    /// that the frame is within bounds.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut writer = Writer::default();
        match self {
            Self::Get(id) => writer.u8(0).array(id.as_bytes()),
            Self::Ask { ask, groups } => write_runs(writer.u8(1).u32(*ask), groups),
            Self::Cancel { ask } => writer.u8(2).u32(*ask),
            Self::Held { size, groups } => write_runs(writer.u8(3).u64(*size), groups),
            Self::NotHeld => writer.u8(4),
            Self::Piece { ask, encoding } => writer.u8(5).u32(*ask).slice(encoding),
            Self::End { ask, why } => writer.u8(6).u32(*ask).u8(why.code()),
            Self::Busy { ask, retry_after } => {
                let millis = u32::try_from(retry_after.as_millis()).unwrap_or(u32::MAX);
                writer.u8(7).u32(*ask).u32(millis)
            }
        };
        let body = writer.finish();
        let len = u32::try_from(body.len()).expect("a frame's length fits in 32 bits");
        out.extend_from_slice(&len.to_be_bytes());
        out.extend_from_slice(&body);
    }

    /// Removes the next complete frame from the front of `buffer`, or returns `None` if more bytes
    /// are needed. Frames of unknown kinds are skipped. An error is fatal to the stream.
    ///
    /// The buffer never needs more than [`MAX_FRAME`] plus 4 bytes to yield a frame. Only `Piece`
    /// frames keep a reference to the buffer's memory.
    pub fn decode(buffer: &mut BytesMut) -> Result<Option<Self>, FrameError> {
        loop {
            let Some(length) = buffer.first_chunk::<LENGTH>() else {
                return Ok(None);
            };
            let len = u32::from_be_bytes(*length) as usize;
            if !(1..=MAX_FRAME).contains(&len) {
                return Err(FrameError::Length { len });
            }
            if buffer.len() < LENGTH + len {
                // Enough of the frame has arrived that the rest is likely to follow, so allocate it
                // all now, with room for enough of the next frame to do the same.
                if buffer.len() > PREALLOC_THRESHOLD {
                    buffer.reserve(LENGTH + len - buffer.len() + PREALLOC_THRESHOLD * 3 / 2);
                }
                return Ok(None);
            }
            buffer.advance(LENGTH);
            let frame = Self::read(buffer.split_to(len).freeze())?;
            if frame.is_some() {
                return Ok(frame);
            }
        }
    }

    /// Whether only a requester may send this frame.
    pub const fn is_of_requester(&self) -> bool {
        matches!(self, Self::Get(_) | Self::Ask { .. } | Self::Cancel { .. })
    }

    /// Decodes a frame without its length field. Returns `None` for an unknown kind.
    fn read(bytes: Bytes) -> Result<Option<Self>, FrameError> {
        let mut reader = Reader::new(&bytes);
        let frame = match reader.u8()? {
            0 => Self::Get(BlobId::from_bytes(reader.array()?)),
            1 => {
                let ask = read_number(&mut reader)?;
                let groups = read_runs(&mut reader, MAX_ASK_RUNS)?;
                if groups.is_empty() || groups.count() > MAX_ASK_GROUPS {
                    return Err(FrameError::Groups);
                }
                Self::Ask { ask, groups }
            }
            2 => Self::Cancel { ask: read_number(&mut reader)? },
            3 => {
                let size = reader.u64()?;
                let groups = read_runs(&mut reader, MAX_HELD_RUNS)?;
                if groups.runs().last().is_some_and(|run| run.end > groups_of(size)) {
                    return Err(FrameError::Groups);
                }
                Self::Held { size, groups }
            }
            4 => Self::NotHeld,
            5 => {
                let ask = read_number(&mut reader)?;
                let encoding = bytes.slice_ref(reader.rest());
                if encoding.len() > MAX_PIECE {
                    return Err(FrameError::Length { len: encoding.len() });
                }
                Self::Piece { ask, encoding }
            }
            6 => Self::End {
                ask: read_number(&mut reader)?,
                why: EndReason::from_code(reader.u8()?),
            },
            7 => {
                let (ask, millis) = (reader.u32()?, reader.u32()?);
                Self::Busy { ask, retry_after: Duration::from_millis(millis.into()) }
            }
            _ => return Ok(None),
        };
        reader.end()?;
        Ok(Some(frame))
    }
}

impl EndReason {
    const fn code(self) -> u8 {
        match self {
            Self::NotHeld => 0,
            Self::Cancelled => 1,
            Self::Failed => 2,
        }
    }

    const fn from_code(code: u8) -> Self {
        match code {
            0 => Self::NotHeld,
            1 => Self::Cancelled,
            _ => Self::Failed,
        }
    }
}

fn read_number(reader: &mut Reader<'_>) -> Result<u32, FrameError> {
    match reader.u32()? {
        0 => Err(FrameError::Number),
        ask => Ok(ask),
    }
}

fn write_runs<'a>(writer: &'a mut Writer, groups: &Ranges) -> &'a mut Writer {
    let count =
        u16::try_from(groups.runs().len()).expect("the frame's creator limits the number of runs");
    groups
        .runs()
        .iter()
        .fold(writer.u16(count), |writer, run| writer.u64(run.start).u64(run.end - run.start))
}

fn read_runs(reader: &mut Reader<'_>, max: usize) -> Result<Ranges, FrameError> {
    let count = usize::from(reader.u16()?);
    if count > max {
        return Err(FrameError::Groups);
    }
    // Bounded: at most 16 KiB.
    let mut runs: Vec<Range<u64>> = Vec::with_capacity(count);
    for _ in 0..count {
        let (start, len) = (reader.u64()?, reader.u64()?);
        runs.push(start..start.checked_add(len).ok_or(FrameError::Groups)?);
    }
    Ranges::from_runs(runs).ok_or(FrameError::Groups)
}

#[cfg(test)]
mod tests;
