//! The wire format of a service session.
//!
//! A session is one stream: the side that opened it calls, and the other serves. The stream is a
//! plain sequence of frames. Version 1 (the version is part of the stream's protocol name),
//! integers big endian:
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 4 | length `n` of the rest of the frame, 9 to 65,536 |
//! | 4 | 1 | kind |
//! | 5 | 8 | call number, assigned by the caller; 0 if the frame belongs to no call |
//! | 13 | n - 9 | body, by kind |
//!
//! | kind | frame | sent by | body |
//! |---|---|---|---|
//! | 0 | [`Payload::Request`] | caller | CBOR map, see [`Request`] |
//! | 1 | [`Payload::Chunk`] | caller | the next 1 to 16,384 bytes of the request's body |
//! | 2 | [`Payload::Cancel`] | caller | skipped |
//! | 3 | [`Payload::Reply`] | server | CBOR map: 0 length, or 1 an error, or neither: items follow |
//! | 4 | [`Payload::Part`] | server | 1 to 16,384 bytes of the reply, or of an unfinished item |
//! | 5 | [`Payload::Item`] | server | the last 0 to 16,384 bytes of an item |
//! | 6 | [`Payload::End`] | server | CBOR map: 1 an error, or nothing |
//! | 7 | [`Payload::Grant`] | both | 4 bytes, not 0: additional credit for this call, in bytes |
//! | 8 | [`Payload::GoingAway`] | server | skipped |
//!
//! A request is a CBOR map with these keys: 0, the service (text, 1 to 64 bytes); 1, the endpoint
//! (text, 1 to 64 bytes); 2, milliseconds until the deadline; 3, flags (bit 0: idempotent, bit 1:
//! the reply is a stream of items); 4, the optional trace (25 bytes: the trace id, the parent id
//! and the flags of W3C Trace Context, section 3.2.2, version 00); 5, the length of the body in
//! bytes. An error is a CBOR map with these keys: 0, the code (see [`Code`]); 1, the message (text,
//! at most 512 bytes); 2, optional milliseconds to wait before a retry; 3, the application's own
//! code (only with code 9).
//!
//! Later releases may add kinds, keys and flags; unknown ones are skipped. Nothing is allocated
//! based on a length that the remote claims. Decoded frames don't share the receive buffer, so a
//! small chunk never keeps a large buffer alive.

use aether_core::wire::{Reader, WireError};
use bytes::{Buf, Bytes, BytesMut};
pub use head::{CallError, Code, Request};

pub use crate::traces::Trace;

mod head;

/// Maximum frame size in bytes, excluding the length field.
pub const MAX_FRAME: usize = 64 * 1024;

/// Maximum bytes of a body, reply or item in one frame.
pub const MAX_CHUNK: usize = 16 * 1024;

/// Maximum length of a service or endpoint name, in bytes.
pub const MAX_NAME: usize = 64;

/// Maximum length of an error message, in bytes.
pub const MAX_MESSAGE: usize = 512;

/// Sizes of the length field, and of the kind and call number that follow it.
const LENGTH: usize = 4;
const HEADER: usize = 9;

/// A frame of a service session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The number of the call that the frame belongs to, or 0 if none.
    pub call: u64,
    /// The frame's content.
    pub payload: Payload,
}

/// The content of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// Starts a call.
    Request(Request),
    /// The next bytes of the call's body.
    Chunk(Bytes),
    /// Cancels the call.
    Cancel,
    /// The reply header: the length of a single reply, the start of an item stream, or an error.
    Reply(Result<Shape, CallError>),
    /// The next bytes of a single reply, or of an unfinished item.
    Part(Bytes),
    /// The last bytes of an item.
    Item(Bytes),
    /// Ends the item stream, with an error if it failed.
    End(Option<CallError>),
    /// Grants flow-control credit for this many more bytes on this call.
    Grant(u32),
    /// The server accepts no new calls. Accepted calls still finish.
    GoingAway,
}

/// The shape of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A single reply of this many bytes.
    Whole(u32),
    /// A stream of items, terminated by an `End` frame.
    Items,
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
    /// A name is empty or too long.
    #[error("invalid name length: {len} bytes")]
    Name {
        /// Length found.
        len: usize,
    },
    /// A chunk of data is too long, or is empty in a frame that requires data.
    #[error("invalid chunk length: {len} bytes")]
    Piece {
        /// Length found.
        len: usize,
    },
    /// The body doesn't match the frame's kind.
    #[error("the frame is malformed")]
    Malformed(#[from] WireError),
}

impl Frame {
    /// Creates a frame for a call.
    pub const fn new(call: u64, payload: Payload) -> Self {
        Self { call, payload }
    }

    /// Appends the encoded frame, as accepted by [`decode`](Self::decode). Error messages are
    /// truncated to [`MAX_MESSAGE`]. The caller must have checked the lengths of names and data
    /// chunks.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&[0; LENGTH]);
        out.push(self.payload.kind());
        out.extend_from_slice(&self.call.to_be_bytes());
        match &self.payload {
            Payload::Request(request) => request.encode(out),
            Payload::Reply(reply) => head::encode_reply(reply, out),
            Payload::End(error) => head::encode_end(error.as_ref(), out),
            Payload::Chunk(piece) | Payload::Part(piece) | Payload::Item(piece) => {
                out.extend_from_slice(piece);
            }
            Payload::Grant(bytes) => out.extend_from_slice(&bytes.to_be_bytes()),
            Payload::Cancel | Payload::GoingAway => {}
        }
        let len =
            u32::try_from(out.len() - start - LENGTH).expect("a frame's length fits in 32 bits");
        out[start..start + LENGTH].copy_from_slice(&len.to_be_bytes());
    }

    /// Removes the next complete frame from the front of `buffer`, or returns `None` if more bytes
    /// are needed. Frames of unknown kinds are skipped. An error is fatal to the stream.
    ///
    /// The buffer never needs more than [`MAX_FRAME`] plus 4 bytes to yield a frame.
    pub fn decode(buffer: &mut BytesMut) -> Result<Option<Self>, FrameError> {
        loop {
            let Some(length) = buffer.first_chunk::<LENGTH>() else {
                return Ok(None);
            };
            let len = u32::from_be_bytes(*length) as usize;
            if !(HEADER..=MAX_FRAME).contains(&len) {
                return Err(FrameError::Length { len });
            }
            let Some(bytes) = buffer.get(LENGTH..LENGTH + len) else {
                return Ok(None);
            };
            let frame = Self::read(bytes)?;
            buffer.advance(LENGTH + len);
            if frame.is_some() {
                return Ok(frame);
            }
        }
    }

    /// Returns the frame's cost in a driver's send buffer: its length in bytes, or slightly more.
    pub fn weight(&self) -> usize {
        /// Upper bound on the CBOR size of a header, excluding its strings.
        const HEAD: usize = 64;
        let error = |error: &CallError| HEAD + error.message.len();
        let body = match &self.payload {
            Payload::Request(request) => HEAD + request.service.len() + request.endpoint.len(),
            Payload::Reply(Ok(_)) | Payload::End(None) => HEAD,
            Payload::Reply(Err(reason)) | Payload::End(Some(reason)) => error(reason),
            Payload::Chunk(piece) | Payload::Part(piece) | Payload::Item(piece) => piece.len(),
            Payload::Grant(_) => size_of::<u32>(),
            Payload::Cancel | Payload::GoingAway => 0,
        };
        LENGTH + HEADER + body
    }

    /// Decodes a frame without its length field. Returns `None` for an unknown kind.
    fn read(bytes: &[u8]) -> Result<Option<Self>, FrameError> {
        let mut reader = Reader::new(bytes);
        let (kind, call) = (reader.u8()?, reader.u64()?);
        let body = reader.rest();
        let payload = match kind {
            0 => Payload::Request(Request::decode(body)?),
            1 => Payload::Chunk(read_piece(body, 1)?),
            2 => Payload::Cancel,
            3 => Payload::Reply(head::decode_reply(body)?),
            4 => Payload::Part(read_piece(body, 1)?),
            5 => Payload::Item(read_piece(body, 0)?),
            6 => Payload::End(head::decode_end(body)?),
            7 => Payload::Grant(read_grant(body)?),
            8 => Payload::GoingAway,
            _ => return Ok(None),
        };
        Ok(Some(Self { call, payload }))
    }
}

impl Payload {
    const fn kind(&self) -> u8 {
        match self {
            Self::Request(_) => 0,
            Self::Chunk(_) => 1,
            Self::Cancel => 2,
            Self::Reply(_) => 3,
            Self::Part(_) => 4,
            Self::Item(_) => 5,
            Self::End(_) => 6,
            Self::Grant(_) => 7,
            Self::GoingAway => 8,
        }
    }
}

fn read_piece(body: &[u8], min: usize) -> Result<Bytes, FrameError> {
    if !(min..=MAX_CHUNK).contains(&body.len()) {
        return Err(FrameError::Piece { len: body.len() });
    }
    Ok(Bytes::copy_from_slice(body))
}

fn read_grant(body: &[u8]) -> Result<u32, FrameError> {
    let mut reader = Reader::new(body);
    let bytes = reader.u32()?;
    reader.end()?;
    if bytes == 0 {
        return Err(FrameError::Piece { len: 0 });
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests;
