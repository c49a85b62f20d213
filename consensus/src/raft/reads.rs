//! Linearizable reads by local callers. They are batched, with one request to the leader in flight
//! at a time.

use std::{collections::VecDeque, time::Duration};

use aether_core::Time;
use tokio::sync::oneshot;

/// The time after which the leader is asked again.
const RESEND: Duration = Duration::from_millis(300);

/// A caller that waits until the published state is recent enough.
pub(super) type Waiter = oneshot::Sender<()>;

#[derive(Debug)]
pub(super) struct Reads {
    /// The id of the latest request.
    id: u64,
    /// The reads that the pending request covers, and when to resend the request.
    asked: Option<(Vec<Waiter>, Time)>,
    /// The reads that arrived after the pending request was sent.
    queued: Vec<Waiter>,
    /// The reads that wait for an index to be applied.
    indexed: VecDeque<(u64, Vec<Waiter>)>,
}

impl Reads {
    /// Starts at a random id, so that a late reply to an earlier run matches no request of this
    /// run.
    pub(super) const fn new(id: u64) -> Self {
        Self { id, asked: None, queued: Vec::new(), indexed: VecDeque::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.asked.is_none() && self.queued.is_empty() && self.indexed.is_empty()
    }

    pub(super) fn push(&mut self, waiter: Waiter) {
        self.queued.push(waiter);
    }

    /// Returns the id of the read request to send to the leader, if a new request or a retry is
    /// due.
    pub(super) fn next_request(&mut self, now: Time, is_new_leader: bool) -> Option<u64> {
        match self.asked.take_if(|(_, at)| is_new_leader || *at <= now) {
            Some((waiters, _)) if !waiters.is_empty() => {
                // Reuse the id, so that a slow reply to the first attempt still counts.
                self.asked = Some((waiters, now + RESEND));
                return Some(self.id);
            }
            _ if self.asked.is_some() || self.queued.is_empty() => return None,
            _ => {}
        }
        let waiters = std::mem::take(&mut self.queued);
        (self.id, self.asked) = (self.id.wrapping_add(1), Some((waiters, now + RESEND)));
        Some(self.id)
    }

    pub(super) fn on_index(&mut self, id: u64, index: u64) {
        if let Some((waiters, _)) = self.asked.take_if(|_| id == self.id) {
            self.indexed.push_back((index, waiters));
        }
    }

    /// Wakes the reads that wait for an index up to `applied`.
    pub(super) fn release(&mut self, applied: u64) {
        while self.indexed.front().is_some_and(|(index, _)| *index <= applied)
            && let Some((_, waiters)) = self.indexed.pop_front()
        {
            waiters.into_iter().for_each(|waiter| _ = waiter.send(()));
        }
    }

    /// Forgets the reads whose callers have given up.
    pub(super) fn prune(&mut self) {
        let indexed = self.indexed.iter_mut().map(|(_, waiters)| waiters);
        let asked = self.asked.iter_mut().map(|(waiters, _)| waiters);
        for waiters in indexed.chain(asked).chain([&mut self.queued]) {
            waiters.retain(|waiter| !waiter.is_closed());
        }
        self.indexed.retain(|(_, waiters)| !waiters.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_never_uses_an_index_that_was_requested_before_it() {
        let mut reads = Reads::new(7);
        let ((first, mut early), (second, mut late)) = (oneshot::channel(), oneshot::channel());
        reads.push(first);
        assert_eq!(reads.next_request(Time::ZERO, false), Some(8));
        reads.push(second);
        assert_eq!(reads.next_request(Time::ZERO, false), None);
        assert_eq!(reads.next_request(Time::ZERO, true), Some(8));
        reads.on_index(8, 5);
        assert_eq!(reads.next_request(Time::ZERO, false), Some(9));
        reads.on_index(8, 5);
        reads.release(4);
        assert!(early.try_recv().is_err());
        reads.release(5);
        assert!(early.try_recv().is_ok() && late.try_recv().is_err());
    }
}
