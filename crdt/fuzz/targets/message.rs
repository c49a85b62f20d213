//! A decoded sync message or notice is unchanged by encoding and decoding it again.

#![no_main]

use aether_crdt::proto::sync::{Message, Notice};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    if let Ok(Some(notice)) = Notice::decode(data) {
        assert_eq!(Notice::decode(&notice.encode()), Ok(Some(notice)));
    }
    let Ok(Some(message)) = Message::decode(data) else { return };
    assert_eq!(Message::decode(&message.encode()), Ok(Some(message)));
});
