//! Counting the memory of bodies, wherever they are.
//!
//! A buffer counts until its last reference is dropped, also when only a slow client still has it.
//!
//! A slow client of an evicted response goes on from the disk.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;

/// The bytes in one cache's buffers. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct Buffers(Arc<AtomicU64>);

impl Buffers {
    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts a buffer for as long as any part of the result exists.
    pub(crate) fn adopt(&self, buffer: Vec<u8>) -> Bytes {
        self.0.fetch_add(buffer.capacity() as u64, Ordering::Relaxed);
        Bytes::from_owner(Counted { buffer, buffers: self.clone() })
    }
}

struct Counted {
    buffer: Vec<u8>,
    buffers: Buffers,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.buffers.0.fetch_sub(self.buffer.capacity() as u64, Ordering::Relaxed);
    }
}
