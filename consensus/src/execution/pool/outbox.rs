//! Local commands that haven't been sent yet, and the pace at which they are.
//!
//! Votes share a link with commands, and would wait behind all that a member has sent. So a member
//! keeps only about as many bytes in flight as became final in the last second. On a fast link that
//! doubles with each block, and on a slow one it keeps the link's queue short.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

use crate::simplex::proto::item::{Commands, MAX_LOT};

/// With fewer bytes in flight, a batch is always sent. A part of a large command has fewer.
const MIN_WINDOW: usize = 64 << 10;
/// The time over which finalized bytes widen the window.
const HORIZON: Duration = Duration::from_secs(1);
/// The milliseconds by which a command may expire early, so that it can join a batch.
const EXPIRY_SLACK: u64 = 50;

/// Whether later commands wait for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Kept,
    /// They may overtake it.
    Free,
}

/// Commands that will form one item of a block.
pub(super) struct OpenBatch<R> {
    /// The encoding of [`Commands`].
    pub(super) commands: Vec<u8>,
    pub(super) replies: Vec<R>,
    pub(super) expires: u64,
}

pub(super) struct Outbox<R> {
    /// The batches of each [`Order`]. The last of each may still grow.
    queues: [VecDeque<OpenBatch<R>>; 2],
    /// The queue that is served first next time.
    turn: usize,
    bytes: usize,
    /// The times and sizes of the recently finalized batches, and the sum of those sizes.
    finalized: VecDeque<(Instant, usize)>,
    finalized_bytes: usize,
}

impl<R> Outbox<R> {
    pub(super) const fn new() -> Self {
        let queues = [VecDeque::new(), VecDeque::new()];
        Self { queues, turn: 0, bytes: 0, finalized: VecDeque::new(), finalized_bytes: 0 }
    }

    /// Returns the number of batches.
    pub(super) fn len(&self) -> usize {
        self.queues.iter().map(VecDeque::len).sum()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, command: &[u8], reply: R, expires: u64, order: Order) {
        let queue = &mut self.queues[order as usize];
        let has_room = |open: &OpenBatch<R>| {
            open.commands.len() <= MAX_LOT / 2 && expires.wrapping_sub(open.expires) <= EXPIRY_SLACK
        };
        if !queue.back().is_some_and(has_room) {
            if let Some(closed) = queue.back_mut().filter(|last| last.commands.len() < MAX_LOT / 2)
            {
                closed.commands.shrink_to_fit();
            }
            let commands = Vec::with_capacity(MAX_LOT);
            queue.push_back(OpenBatch { commands, replies: Vec::new(), expires });
        }
        let open = queue.back_mut().expect("a batch was pushed above");
        let before = open.commands.len();
        Commands::push(&mut open.commands, command);
        self.bytes += open.commands.len() - before;
        open.replies.push(reply);
    }

    /// Whether a batch may be sent, beside the bytes that are in flight.
    pub(super) const fn is_due(&self, in_flight: usize) -> bool {
        self.bytes > 0 && in_flight < MIN_WINDOW + self.finalized_bytes
    }

    /// Takes the next batch. The two queues take turns.
    pub(super) fn pop(&mut self) -> Option<OpenBatch<R>> {
        let queue = if self.queues[self.turn].is_empty() { 1 - self.turn } else { self.turn };
        let batch = self.queues[queue].pop_front()?;
        self.turn = 1 - queue;
        self.bytes -= batch.commands.len();
        Some(batch)
    }

    /// Takes the replies of the batches whose expiry is no longer valid.
    pub(super) fn expire(&mut self, is_valid: impl Fn(u64) -> bool) -> Vec<R> {
        let mut replies = Vec::new();
        for queue in &mut self.queues {
            queue.retain_mut(|batch| {
                if !is_valid(batch.expires) {
                    self.bytes -= batch.commands.len();
                    replies.append(&mut batch.replies);
                }
                is_valid(batch.expires)
            });
        }
        replies
    }

    pub(super) fn on_finalized(&mut self, now: Instant, bytes: usize) {
        self.finalized.push_back((now, bytes));
        self.finalized_bytes += bytes;
        while let Some((at, bytes)) = self.finalized.front().copied()
            && now > at + HORIZON
        {
            self.finalized.pop_front();
            self.finalized_bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::now;

    const PART: usize = 63 << 10;

    #[test]
    fn any_link_is_kept_full_and_its_queue_short() {
        let agreement = Duration::from_millis(300);
        for bytes_per_second in [80e3, 400e3, 4e6, 20e6] {
            let one = Duration::from_secs_f64(PART as f64 / bytes_per_second);
            let mut outbox = Outbox::new();
            let mut time = now();
            let mut free_at = time;
            let mut final_at = VecDeque::new();
            for part in 0..1000 {
                outbox.push(&[0; PART], (), 0, Order::Kept);
                while !outbox.is_due(final_at.len() * PART) {
                    time = final_at.pop_front().unwrap();
                    outbox.on_finalized(time, PART);
                }
                outbox.pop().unwrap();
                assert!(part < 500 || free_at >= time, "idle at {bytes_per_second}");
                assert!(free_at <= time + HORIZON + 2 * one, "queued at {bytes_per_second}");
                free_at = free_at.max(time) + one;
                final_at.push_back(free_at + agreement);
            }
        }
    }

    #[test]
    fn a_command_overtakes_only_those_of_a_free_order() {
        for (order, expected) in [(Order::Kept, [1, 2, 3, 4]), (Order::Free, [4, 1, 2, 3])] {
            let mut outbox = Outbox::new();
            (1..=3).for_each(|part| outbox.push(&[0; PART], part, 0, order));
            outbox.push(&[0], 4, 0, Order::Kept);
            let sent = std::iter::from_fn(|| outbox.pop()).flat_map(|batch| batch.replies);
            assert_eq!(Vec::from_iter(sent), expected);
        }
    }

    #[test]
    fn a_command_that_waits_expires_at_its_own_time() {
        let mut outbox = Outbox::new();
        for expires in [1000, 1000 + EXPIRY_SLACK, 2000, 1999] {
            outbox.push(&[0], expires, expires, Order::Kept);
        }
        assert_eq!(outbox.expire(|expires| expires >= 2000), [1000, 1000 + EXPIRY_SLACK, 1999]);
        assert_eq!(outbox.pop().unwrap().replies, [2000]);
        assert_eq!(outbox.bytes(), 0);
    }
}
