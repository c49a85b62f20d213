//! Copying bytes behind a short header.
//!
//! glibc copies more than 2 KiB with `rep movsb`. On AMD's Zen 3 that is twenty times slower if the
//! destination lies 1 to 31 bytes further into its page than the source. Allocators start large
//! buffers at a page, so nearly every copy behind a header is such a case. Short copies aren't.

use std::{iter::repeat_n, slice::Chunks, sync::Arc};

/// The longest copy that is fast at any address, in bytes.
pub const PIECE: usize = 2048;

/// Splits bytes into the pieces to copy one by one.
pub fn pieces(bytes: &[u8]) -> Chunks<'_, u8> {
    bytes.chunks(PIECE)
}

/// Like `Arc::from`, whose counters are such a header.
pub fn shared(bytes: &[u8]) -> Arc<[u8]> {
    let mut shared: Arc<[u8]> = repeat_n(0, bytes.len()).collect();
    let space = Arc::make_mut(&mut shared).chunks_mut(PIECE);
    space.zip(pieces(bytes)).for_each(|(space, piece)| space.copy_from_slice(piece));
    shared
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Writer;

    #[test]
    fn copies_are_whole_at_any_length() {
        for len in [0, 1, PIECE - 1, PIECE, PIECE + 1, 3 * PIECE + 5] {
            let bytes: Vec<u8> = (0..251).cycle().take(len).collect();
            assert_eq!(*shared(&bytes), bytes);
            let mut writer = Writer::default();
            writer.u8(7).slice(&bytes);
            assert_eq!(writer.finish(), [&[7], &bytes[..]].concat());
        }
    }
}
