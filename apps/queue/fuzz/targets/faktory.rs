//! See `src/faktory/fuzz.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| aether_queue::fuzz::faktory(data));
