//! Decodes a transaction from a peer, and recovers its sender. Also decodes a genesis.

#![no_main]

use std::sync::LazyLock;

use aether_consensus::{Prepare, StateMachine as _};
use aether_evm::{Bytes, ChainConfig, Command, Machine};
use libfuzzer_sys::fuzz_target;

static PREPARE: LazyLock<Prepare<Command>> =
    LazyLock::new(|| Machine::new(ChainConfig::new(1)).prepare().expect("it recovers senders"));

fuzz_target!(|data: &[u8]| {
    drop(ChainConfig::decode(&[b"aether evm\n", data].concat()));
    let command = Command::Transaction(Bytes::copy_from_slice(data));
    // The second time, the sender is in the cache.
    PREPARE(&[command.clone(), command]);
});
