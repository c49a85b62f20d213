//! Fuzzes link frames, including roster, directory and finder messages.

#![no_main]

use aether_core::wire;
use aether_mesh::proto::{link::Frame, roster::Exchange};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    if let Ok(exchange) = wire::from_cbor::<Exchange>(data) {
        assert_eq!(wire::from_cbor(&wire::to_cbor(&exchange)).ok(), Some(exchange));
    }
    let Ok(frame) = Frame::decode(data) else { return };
    assert_eq!(Frame::decode(&frame.encode()), Ok(frame));
});
