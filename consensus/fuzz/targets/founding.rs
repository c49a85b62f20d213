//! Checks that a decoded genesis encodes to the same bytes.

#![no_main]

use aether_light::Genesis;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let Ok(genesis) = Genesis::decode(data) else { return };
    assert_eq!(genesis.encode().expect("a decoded genesis is within the limits"), data);
    genesis.id().expect("a decoded genesis is within the limits");
});
