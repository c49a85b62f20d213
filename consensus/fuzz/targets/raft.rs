//! Checks that Raft's messages, entries, bases and vitals survive being encoded again.

#![no_main]

use std::fmt::Debug;

use aether_consensus::raft::proto::{Base, Entry, Message, Vitals};
use aether_core::wire::{Reader, WireError, Writer};
use libfuzzer_sys::fuzz_target;

/// The bytes may differ, since the members of a group are accepted in any order.
fn check<T: Debug + PartialEq>(
    data: &[u8],
    read: fn(&mut Reader<'_>) -> Result<T, WireError>,
    write: fn(&T, &mut Writer),
) {
    let Ok(value) = read(&mut Reader::new(data)) else { return };
    let mut writer = Writer::default();
    write(&value, &mut writer);
    let bytes = writer.finish();
    assert!(bytes.len() <= data.len());
    let mut reader = Reader::new(&bytes);
    assert_eq!((read(&mut reader), reader.end()), (Ok(value), Ok(())));
}

fuzz_target!(|data: &[u8]| {
    check(data, Message::read, Message::write);
    check(data, Entry::read, Entry::write);
    check(data, Base::read, Base::write);
    check(data, Vitals::read, Vitals::write);
});
