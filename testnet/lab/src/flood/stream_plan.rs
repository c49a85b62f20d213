//! The traffic that the flooder sends on a stream.

use std::time::Duration;

use aether_mesh::proto::{
    blob::{self, BlobId},
    service::frame::{self as service, Payload, Request},
};

/// The header that both ends of multistream-select 1.0 send first.
pub(super) const HEADER: &[u8] = b"\x13/multistream/1.0.0\n";

/// The size of a blob's chunk group: 16 KiB.
const GROUP: u64 = 16 * 1024;

/// The maximum number of groups per blob request, and of outstanding requests.
const REQUEST_LIMITS: (u64, u32) = (1024, 16);

/// The flooder's behaviour on one stream.
pub(super) struct StreamPlan {
    /// The bytes to send first.
    pub(super) opening: Vec<u8>,
    /// The target's reply if it accepts.
    pub(super) expected: Vec<u8>,
    /// A generator of the chunks to send afterwards.
    pub(super) next_chunk: Box<dyn FnMut() -> Option<Vec<u8>> + Send>,
    /// Whether to keep reading after the negotiation.
    pub(super) is_reading: bool,
}

/// Negotiates a protocol and then sends nothing.
pub(super) fn idle(protocol: &str) -> StreamPlan {
    let opening = [HEADER, &line(protocol)].concat();
    StreamPlan {
        expected: opening.clone(),
        opening,
        next_chunk: Box::new(|| None),
        is_reading: true,
    }
}

/// Never completes negotiation: announces a protocol name of maximum length and omits its end.
pub(super) fn unnegotiated() -> StreamPlan {
    let name = [&[0xff, 0x7f][..], b"/", &[b'x'; 16_381]].concat();
    let opening = [HEADER, &name].concat();
    StreamPlan {
        opening,
        expected: HEADER.to_vec(),
        next_chunk: Box::new(|| None),
        is_reading: true,
    }
}

/// Sends a `len`-byte frame of a valid kind, except for its last byte.
pub(super) fn unfinished(protocol: &str, len: usize) -> StreamPlan {
    let announced = u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes();
    let mut left = Some([&announced[..], &vec![1; len - 1]].concat());
    StreamPlan { next_chunk: Box::new(move || left.take()), ..idle_unread(protocol) }
}

/// Sends service calls without reading the responses until the target's buffers must be full, then
/// frames of an unknown kind indefinitely.
pub(super) fn unread_calls(protocol: &str) -> StreamPlan {
    /// Half this many calls is enough for the responses to fill any stream's buffer.
    const CALLS: u64 = 16_384;
    const UNKNOWN: u8 = 99;
    let mut number = 0;
    let more = move || {
        let mut bytes = Vec::new();
        while bytes.len() < service::MAX_FRAME {
            if number < CALLS {
                number += 1;
                call(number, "nobody", 0).encode(&mut bytes);
            } else {
                let len = u32::try_from(service::MAX_FRAME).unwrap_or(u32::MAX);
                bytes.extend_from_slice(&len.to_be_bytes());
                bytes.push(UNKNOWN);
                bytes.resize(bytes.len() + service::MAX_FRAME - 1, 0);
            }
        }
        Some(bytes)
    };
    StreamPlan { next_chunk: Box::new(more), ..idle_unread(protocol) }
}

/// Sends service calls with incomplete bodies, indefinitely.
pub(super) fn half_calls(protocol: &str, service: &'static str) -> StreamPlan {
    /// The number of body bytes that may be sent before credit is granted.
    const INITIAL_CREDIT: usize = 32 * 1024;
    let mut number = 0;
    let more = move || {
        number += 1;
        let mut bytes = Vec::new();
        call(number, service, INITIAL_CREDIT + 1).encode(&mut bytes);
        for _ in 0..INITIAL_CREDIT / service::MAX_CHUNK {
            let chunk = Payload::Chunk(vec![7; service::MAX_CHUNK].into());
            service::Frame::new(number, chunk).encode(&mut bytes);
        }
        Some(bytes)
    };
    StreamPlan { next_chunk: Box::new(more), is_reading: true, ..idle(protocol) }
}

fn call(number: u64, service: &str, len: usize) -> service::Frame {
    let request = Request {
        service: service.into(),
        endpoint: "count".into(),
        remaining: Duration::from_secs(3600),
        idempotent: true,
        streaming: false,
        trace: None,
        length: u32::try_from(len).unwrap_or(u32::MAX),
    };
    service::Frame::new(number, Payload::Request(request))
}

/// Requests a whole blob as many times as allowed, and reads none of it.
pub(super) fn unread_blob(protocol: &str, (id, size): (BlobId, u64)) -> StreamPlan {
    let mut bytes = Vec::new();
    blob::frame::Frame::Get(id).encode(&mut bytes);
    for ask in 1..=REQUEST_LIMITS.1 {
        let groups = (0..size.div_ceil(GROUP).min(REQUEST_LIMITS.0)).into();
        blob::frame::Frame::Ask { ask, groups }.encode(&mut bytes);
    }
    let mut left = Some(bytes);
    StreamPlan { next_chunk: Box::new(move || left.take()), ..idle_unread(protocol) }
}

fn idle_unread(protocol: &str) -> StreamPlan {
    StreamPlan { is_reading: false, ..idle(protocol) }
}

/// Encodes a protocol name for multistream-select: a varint length, the name, and a newline.
fn line(protocol: &str) -> Vec<u8> {
    let mut line = Vec::new();
    let mut len = protocol.len() + 1;
    while len > 0x7f {
        line.push((len & 0x7f) as u8 | 0x80);
        len >>= 7;
    }
    line.push(len as u8);
    line.extend_from_slice(protocol.as_bytes());
    line.push(b'\n');
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_its_length_as_a_varint() {
        assert_eq!(line("/multistream/1.0.0"), HEADER);
        let long = line(&"x".repeat(299));
        assert_eq!((long.len(), &long[..3]), (302, &[0xac, 0x02, b'x'][..]));
    }

    #[test]
    fn what_is_never_finished_lacks_one_byte() {
        let mut speech = unfinished("/x", 64);
        let said = (speech.next_chunk)().unwrap();
        assert_eq!((said.len(), &said[..4]), (4 + 63, &[0, 0, 0, 64][..]));
        assert!((speech.next_chunk)().is_none());
        let speech = unnegotiated();
        let name = &speech.opening[HEADER.len()..];
        assert_eq!(name.len(), 2 + 0x3fff - 1);
    }

    #[test]
    fn calls_are_what_a_server_reads() {
        let mut speech = half_calls("/x", "primes");
        for number in 1..3 {
            let mut buffer = (speech.next_chunk)().unwrap().as_slice().into();
            let mut pieces = 0;
            while let Some(frame) = service::Frame::decode(&mut buffer).unwrap() {
                assert_eq!(frame.call, number);
                if let Payload::Chunk(piece) = frame.payload {
                    pieces += piece.len();
                }
            }
            assert_eq!((pieces, buffer.len()), (32 * 1024, 0));
        }
    }
}
