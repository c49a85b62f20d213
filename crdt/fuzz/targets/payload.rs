//! A decoded payload retains its exact bytes, and its operations can be read as pieces of copies.

#![no_main]

use aether_core::{Hash, SecretKey};
use aether_crdt::proto::{
    document::change::copy::Assembler,
    entry::Payload,
    id::{FeedId, SpaceId},
};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let Ok(payload) = Payload::decode(data.to_vec()) else { return };
    assert_eq!(payload.as_bytes(), data);
    assert_eq!(
        payload.ops().count(),
        payload.groups().iter().map(|group| group.len()).sum::<usize>()
    );
    payload.content();
    let space = SpaceId::from_hash(Hash::from_bytes([0; 32]));
    let carrier = FeedId { author: SecretKey::from_bytes([1; 32]).public(), incarnation: 1 };
    let mut assembler = Assembler::default();
    for (_, op) in payload.ops() {
        assembler.push(&space, carrier, op);
    }
});
