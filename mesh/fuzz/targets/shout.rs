//! Fuzzes the messages of blob searches.

#![no_main]

use aether_mesh::proto::blob::finder::QueryMessage;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let Ok(query) = QueryMessage::decode(data) else { return };
    assert_eq!(QueryMessage::decode(&query.encode()), Ok(query));
});
