//! Checks that log records round-trip, and that any sequence of them can be replayed.

#![no_main]

use aether_consensus::proto::record::{LogState, Record};
use aether_core::Hash;
use aether_light::GroupId;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let group = GroupId::from_hash(Hash::from_bytes([7; 32]));
    let mut records = Vec::new();
    // Split the input at a byte that few records contain.
    for bytes in data.split(|byte| *byte == 0xa5) {
        if let Ok(record) = Record::decode(&group, bytes) {
            assert_eq!(record.encode(), bytes);
            records.push(record);
        }
    }
    let memory = LogState::replay(0, &records);
    assert_eq!(LogState::replay(0, &memory.records()), memory);
});
