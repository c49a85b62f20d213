//! Compression of a link's frames. Each is compressed alone, so that the size of one space's
//! message says nothing about another's content.

use std::io::Read as _;

use aether_core::Time;
use flate2::{
    Compression,
    bufread::{DeflateDecoder, DeflateEncoder},
};

/// Smaller frames are mostly hashes and signatures.
const MIN_LEN: usize = 512;
/// The bytes that a link may compress at once, and per microsecond after that. A link that carries
/// more is so fast that compressing would slow it down.
const BURST: usize = 1 << 20;
const BYTES_PER_MICRO: usize = 1;
/// The cost of setting up a compressor, as a number of bytes to compress.
const SETUP_COST: usize = 2048;
/// How many times as much a frame costs if it doesn't shrink.
const WASTE_FACTOR: usize = 16;

/// Compresses frames within a budget of processor time.
#[derive(Debug)]
pub(super) struct Deflater {
    spent: usize,
    at: Time,
}

impl Deflater {
    pub(super) const fn new() -> Self {
        Self { spent: 0, at: Time::ZERO }
    }

    /// Returns the compressed frame, if the budget allows it and it is an eighth smaller.
    pub(super) fn deflate(&mut self, now: Time, frame: &[u8]) -> Option<Vec<u8>> {
        let micros = usize::try_from(now.since(self.at).as_micros()).unwrap_or(usize::MAX);
        self.spent = self.spent.saturating_sub(micros.saturating_mul(BYTES_PER_MICRO));
        self.at = now;
        if frame.len() < MIN_LEN || self.spent >= BURST {
            return None;
        }
        let mut deflated = Vec::with_capacity(frame.len());
        DeflateEncoder::new(frame, Compression::default()).read_to_end(&mut deflated).ok()?;
        let has_shrunk = deflated.len() <= frame.len() / 8 * 7;
        self.spent += (SETUP_COST + frame.len()) * if has_shrunk { 1 } else { WASTE_FACTOR };
        has_shrunk.then_some(deflated)
    }
}

/// Compresses bytes that are sure to shrink, at little cost.
pub(super) fn deflate_quickly(bytes: &[u8]) -> Vec<u8> {
    let mut deflated = Vec::with_capacity(bytes.len() / 2);
    let read = DeflateEncoder::new(bytes, Compression::new(3)).read_to_end(&mut deflated);
    read.expect("reading from memory can't fail");
    deflated
}

/// Decompresses a frame. Returns `None` if it is invalid or longer than `max`.
pub(super) fn inflate(deflated: &[u8], max: usize) -> Option<Vec<u8>> {
    let mut frame = Vec::new();
    DeflateDecoder::new(deflated).take(max as u64 + 1).read_to_end(&mut frame).ok()?;
    (frame.len() <= max).then_some(frame)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rand_chacha::{
        ChaCha12Rng,
        rand_core::{Rng as _, SeedableRng as _},
    };

    use super::*;

    #[test]
    fn frames_round_trip_up_to_the_limit() {
        let frame = vec![7; 5000];
        let deflated = Deflater::new().deflate(Time::ZERO, &frame).unwrap();
        assert_eq!(inflate(&deflated, 5000), Some(frame));
        assert_eq!(inflate(&deflated, 4999), None);
        assert_eq!(inflate(&[255; 9], 5000), None);
    }

    #[test]
    fn incompressible_frames_suspend_compression() {
        let mut noise = vec![0; BURST / WASTE_FACTOR];
        ChaCha12Rng::from_seed([1; 32]).fill_bytes(&mut noise);
        let mut deflater = Deflater::new();
        assert_eq!(deflater.deflate(Time::ZERO, &noise), None);
        assert_eq!(deflater.deflate(Time::ZERO, &[7; 5000]), None);
        assert!(deflater.deflate(Time::ZERO + Duration::from_secs(1), &[7; 5000]).is_some());
    }
}
