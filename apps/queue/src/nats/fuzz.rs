//! Fuzzing of the NATS protocol.

pub use super::jetstream::fuzz::jetstream;
use super::{
    protocol::{Op, Refusal, parse},
    session::{Connect, RouteConnect, is_address},
};
use crate::subjects;

/// Parses what a client or another node sends to the NATS listener.
pub fn nats(data: &[u8]) {
    for is_route in [false, true] {
        let mut rest = data;
        while let Ok(Some((op, len))) = parse(rest, is_route) {
            assert_eq!(parse(&rest[..len - 1], is_route), Ok(None), "a part waits for the rest");
            check(op);
            rest = &rest[len..];
        }
    }
}

fn check(op: Op<'_>) {
    match op {
        Op::Connect { json } => {
            let _ = serde_json::from_slice::<Connect>(json);
            let _ = serde_json::from_slice::<RouteConnect>(json);
            is_address(&String::from_utf8_lossy(json));
        }
        Op::Publish { message, groups } => {
            let mut bytes = Vec::new();
            message.write_to_route(&mut bytes, groups);
            match parse(&bytes, true) {
                // The sizes that a route adds can take a line over the limit.
                Err(Refusal::LongLine) => {}
                parsed => assert_eq!(parsed, Ok(Some((op, bytes.len())))),
            }
        }
        Op::Subscribe { pattern, sid, .. } if subjects::is_pattern(pattern) => {
            let [one, other] = [pattern, sid].map(String::from_utf8_lossy);
            assert!(one.starts_with(subjects::stem(&one)));
            assert_eq!(subjects::overlaps(&one, &other), subjects::overlaps(&other, &one));
        }
        _ => {}
    }
}
