//! See `src/pipelines/proto/fuzz.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| aether_jobs::fuzz::event(data));
