//! Fuzzes link frames, including roster, directory and finder messages.

#![no_main]

use aether_mesh::proto::link::Frame;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let Ok(frame) = Frame::decode(data) else { return };
    assert_eq!(Frame::decode(&frame.encode()), Ok(frame));
});
