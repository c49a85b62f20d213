//! The queue of frames that a link has yet to write, bounded in bytes.

use std::collections::VecDeque;

use tokio::sync::mpsc;

use super::link::Frame;

/// Above this many queued bytes, spaces take turns sending entries. One space alone stays below.
const CONGESTED_BYTES: usize = 2 << 20;
/// Maximum queued bytes. Only a peer that keeps asking and doesn't read gets this far.
const MAX_UNSENT_BYTES: usize = 128 << 20;
/// The memory that a queued frame takes in addition to its content.
const FRAME_OVERHEAD: usize = 128;
/// The capacity of a link's channel, which allocates only what it holds.
pub(super) const MAX_UNSENT: usize = MAX_UNSENT_BYTES / FRAME_OVERHEAD;

/// The driver's end of a link's channel.
#[derive(Debug)]
pub(super) struct Outbox {
    frames: mpsc::Sender<Frame>,
    /// The sizes of the frames that were in the channel at the last look, and their sum.
    sizes: VecDeque<usize>,
    bytes: usize,
}

impl Outbox {
    pub(super) const fn new(frames: mpsc::Sender<Frame>) -> Self {
        Self { frames, sizes: VecDeque::new(), bytes: 0 }
    }

    /// Queues a frame. Returns `false` if the queue is full or the link has ended.
    pub(super) fn push(&mut self, frame: Frame) -> bool {
        let size = FRAME_OVERHEAD + frame.content_len();
        if self.unsent_bytes() + size > MAX_UNSENT_BYTES || self.frames.try_send(frame).is_err() {
            return false;
        }
        self.sizes.push_back(size);
        self.bytes += size;
        true
    }

    pub(super) fn is_congested(&mut self) -> bool {
        self.unsent_bytes() > CONGESTED_BYTES
    }

    fn unsent_bytes(&mut self) -> usize {
        let unsent = self.frames.max_capacity() - self.frames.capacity();
        let written = self.sizes.len().saturating_sub(unsent);
        self.bytes -= self.sizes.drain(..written).sum::<usize>();
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_on_bytes_not_frames() {
        let (frames, mut unsent) = mpsc::channel(MAX_UNSENT);
        let mut outbox = Outbox::new(frames);
        assert!((0..20_000).all(|_| outbox.push(Frame::Offer([7; 32]))));
        assert!(outbox.is_congested());
        while unsent.try_recv().is_ok() {}
        assert!(!outbox.is_congested());
        let large = Frame::Message([7; 8], vec![0; 1 << 20].into());
        assert_eq!((0..200).filter(|_| outbox.push(large.clone())).count(), 127);
    }
}
