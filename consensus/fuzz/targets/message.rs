//! Checks that a decoded message encodes to the same bytes.

#![no_main]

use aether_consensus::proto::{
    barriers, compact::Compact, comparison::Report, elections::Elections, history,
    message::Message,
};
use aether_consensus::sharing::proto::Frame;
use aether_core::Hash;
use aether_light::GroupId;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let group = GroupId::from_hash(Hash::from_bytes([7; 32]));
    if let Ok(message) = Message::decode(&group, data) {
        assert_eq!(message.encode(), data);
    }
    if let Ok(compact) = Compact::decode(data) {
        assert_eq!(compact.encode(), data);
        let _ = compact.block(&group, |_| None);
    }
    if let Ok(report) = Report::decode(data) {
        assert_eq!(Report::decode(&report.encode()), Ok(report));
    }
    if let Ok(Some(message)) = barriers::Message::decode(data) {
        assert_eq!(message.encode(), data);
    }
    if let Ok(message) = history::Message::decode(&group, data) {
        assert_eq!(message.encode(), data);
    }
    if let Ok(Some(frame)) = Frame::decode(data) {
        assert_eq!(frame.encode(), data);
    }
    let _ = Elections::decode(data);
});
