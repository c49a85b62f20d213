//! Checks that any input is either read to the end as a snapshot or rejected.

#![no_main]

use aether_consensus::proto::{
    checkpoints::Checkpoints, item::Item, quorum_rules::QuorumRules, snapshot::SnapshotDecoder,
};
use aether_core::Hash;
use aether_light::GroupId;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let group = GroupId::from_hash(Hash::from_bytes([7; 32]));
    if let Ok((head, mut rows)) = SnapshotDecoder::new(&group, data) {
        assert_eq!(&data[36..36 + head.encode().len()], head.encode());
        while let Ok(Some(_)) = rows.next_row() {}
    }
    if let Ok(item) = Item::decode(data) {
        assert_eq!(item.encode(), data);
    }
    if let Some(stated) = QuorumRules::decode(data) {
        assert_eq!(stated.encode(), data);
    }
    let _ = Checkpoints::decode(data);
});
