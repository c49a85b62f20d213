//! Ciphertexts, key records and grounds decode or fail, and nothing opens that no key holder made.

#![no_main]

use aether_core::SecretKey;
use aether_crdt::proto::{
    entry::{Authority, ContentKey, Draft, Grounds, KEY_RECORDS, KeyRecord, Place, SEALED},
    id::{FeedId, SpaceId},
    time::Wall,
};
use libfuzzer_sys::fuzz_target;

/// Returns valid bytes with the input laid over them, so that every field is reached.
fn damaged(mut valid: Vec<u8>, data: &[u8]) -> Vec<u8> {
    valid.iter_mut().rev().zip(data).for_each(|(byte, change)| *byte ^= change);
    valid
}

fuzz_target!(|data: &[u8]| {
    assert!(Grounds::decode(data).is_none_or(|grounds| grounds.encode() == data));
    assert!(KeyRecord::decode(data).is_none_or(|record| record.encode() == data));

    let author = SecretKey::from_bytes([1; 32]);
    let hash = Grounds::default().hash();
    let space = SpaceId::from_hash(hash);
    let feed = FeedId { author: author.public(), incarnation: 1 };
    let key = ContentKey::derive(&author, &space, &feed, &hash, &hash);
    let entry = |collection, ops: &[&[u8]]| {
        let mut draft = Draft::new();
        ops.iter().try_for_each(|op| draft.op(collection, op.to_vec()).map(drop)).ok()?;
        draft.sign(&author, Place::first(space, feed, Authority::Genesis), Wall::default()).ok()
    };

    let valid = key.encrypt(&space, &feed, 1, data);
    for op in [&valid, &damaged(valid.clone(), data), data] {
        if let Some(opened) = entry(SEALED, &[op]).and_then(|entry| entry.open(&key)) {
            assert!(op == valid && opened.plain().as_bytes() == data);
        }
    }
    let valid = key.record_for(&space, author.public()).expect("the key is valid");
    let ops = [&Grounds::default().encode(), &damaged(valid.encode(), data), data];
    for record in entry(KEY_RECORDS, &ops).iter().flat_map(|entry| entry.key_records()) {
        assert_eq!(record.open(&space, &author).is_some(), record == valid);
    }
});
