//! See `src/fuzz.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| aether_cdn::fuzz::headers(data));
