//! A decoded map operation or directory record re-encodes to the same bytes.

#![no_main]

use aether_crdt::proto::{compact::Origin, directory::Record, map::Op};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    if let Some(record) = Record::decode(data) {
        assert_eq!(record.encode(), data);
    }
    assert!(Origin::decode(data).is_none() || Op::decode(data).is_err());
    let Ok(op) = Op::decode(data) else { return };
    assert_eq!(op.encode(), data);
});
