//! Reads a genesis file, and applies a part of a hostile founder's state.

#![no_main]

use aether_consensus::conformance;
use aether_evm::{Bytes, ChainConfig, Command, GenesisFile, Machine};
use alloy_primitives::keccak256;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    if let Ok(file) = GenesisFile::parse(data) {
        let again = GenesisFile::parse(file.to_json().as_bytes()).expect("it reads what it wrote");
        assert_eq!(again.parts(), file.parts());
    }
    // Running members is slow, so only for an RLP list that starts with a hash.
    if let [0xf8, _, 0xa0, ..] = data
        && data.len() < 50_000
    {
        let mut config = ChainConfig::new(1);
        config.import = Some(keccak256(data));
        let blocks = [vec![Command::Import(Bytes::copy_from_slice(data))], vec![Command::Tick]];
        conformance::check(|| Machine::new(config.clone()), blocks).expect("the members agree");
    }
});
