//! See `src/sharded/fuzz.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| aether_kv::fuzz::shard(data));
