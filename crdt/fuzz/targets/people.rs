//! Messages about people decode or fail, and what decodes survives being encoded again.

#![no_main]

use std::sync::LazyLock;

use aether_core::SecretKey;
use aether_crdt::proto::{
    people::{Card, NodeKind, Profile, Reply, Request},
    space::{Genesis, Mode},
};
use libfuzzer_sys::fuzz_target;

/// A request with valid signatures. The input continues each of its prefixes.
static VALID: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let [person, node] = [1, 2].map(|seed| SecretKey::from_bytes([seed; 32]));
    let mut profile = Profile::new(Card::named(&person, "Ada"));
    let consent = Card::consent(&node, &person.public(), NodeKind::Device, "phone");
    profile.card.add(&person, node.public(), NodeKind::Device, "phone", consent);
    let genesis = Genesis::new(Mode::Private, [7; 16], "diary", [person.public()]);
    profile.list(&node, &genesis.expect("the owner is valid"));
    Request::Exchange(profile).encode()
});

fuzz_target!(|data: &[u8]| {
    let Some((len, rest)) = data.split_first_chunk() else { return };
    let bytes = [&VALID[..usize::from(u16::from_be_bytes(*len)) % VALID.len()], rest].concat();
    if let Some(request) = Request::decode(&bytes) {
        assert_eq!(Request::decode(&request.encode()), Some(request));
    }
    if let Some(reply) = Reply::decode(&bytes) {
        assert_eq!(Reply::decode(&reply.encode()), Some(reply));
    }
});
