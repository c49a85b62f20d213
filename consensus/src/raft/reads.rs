//! Linearizable reads by local callers. They are batched, and the [`Pipeline`] paces the requests
//! to the leader.

use std::{collections::VecDeque, mem, time::Duration};

use aether_core::Time;
use tokio::sync::oneshot;

use super::pipeline::Pipeline;

/// The time after which the leader is asked again.
const RESEND: Duration = Duration::from_millis(300);

/// A caller that waits until the published state is recent enough.
pub(super) type Waiter = oneshot::Sender<()>;

#[derive(Debug)]
pub(super) struct Reads {
    /// The id of the latest request.
    id: u64,
    /// The unanswered requests, oldest first, each with the reads that had arrived before it.
    asked: VecDeque<(u64, Vec<Waiter>)>,
    resend_at: Time,
    pipeline: Pipeline,
    /// The reads that arrived after the latest request was sent.
    queued: Vec<Waiter>,
    /// The reads that wait for an index to be applied.
    indexed: VecDeque<(u64, Vec<Waiter>)>,
}

impl Reads {
    /// Starts at a random id, so that a late reply to an earlier run matches no request of this
    /// run.
    pub(super) const fn new(id: u64) -> Self {
        Self {
            id,
            asked: VecDeque::new(),
            resend_at: Time::ZERO,
            pipeline: Pipeline::new(1),
            queued: Vec::new(),
            indexed: VecDeque::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.asked.is_empty() && self.queued.is_empty() && self.indexed.is_empty()
    }

    pub(super) fn push(&mut self, waiter: Waiter) {
        self.queued.push(waiter);
    }

    /// Returns the time at which a request is due for the queued reads.
    pub(super) fn next_at(&self) -> Option<Time> {
        self.pipeline.next_at(self.asked.len()).filter(|_| !self.queued.is_empty())
    }

    /// Returns the id of the read request to send to the leader, if a new request or a retry is
    /// due. A retry repeats only the newest request, whose answer serves the older ones too. It
    /// keeps its id, so that a slow reply to the first attempt still counts.
    pub(super) fn next_request(&mut self, now: Time, is_new_leader: bool) -> Option<u64> {
        if self.next_at().is_some_and(|at| at <= now) {
            self.id = self.id.wrapping_add(1);
            self.asked.push_back((self.id, mem::take(&mut self.queued)));
            self.pipeline.on_sent(now);
        } else if !is_new_leader && now < self.resend_at {
            return None;
        }
        self.resend_at = now + RESEND;
        self.asked.back().map(|(id, _)| *id)
    }

    pub(super) fn on_index(&mut self, id: u64, index: u64) {
        if let Some(answered) = self.asked.iter().position(|(asked, _)| *asked == id) {
            let waiters = self.asked.drain(..=answered).map(|(_, waiters)| (index, waiters));
            self.indexed.extend(waiters);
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
        self.queued.retain(|waiter| !waiter.is_closed());
        for batches in [&mut self.asked, &mut self.indexed] {
            batches.retain_mut(|(_, waiters)| {
                waiters.retain(|waiter| !waiter.is_closed());
                !waiters.is_empty()
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    fn read(reads: &mut Reads) -> oneshot::Receiver<()> {
        let (waiter, woken) = oneshot::channel();
        reads.push(waiter);
        woken
    }

    #[test]
    fn a_read_never_uses_an_index_that_was_requested_before_it() {
        let mut reads = Reads::new(7);
        let mut early = read(&mut reads);
        assert_eq!(reads.next_request(Time::ZERO, false), Some(8));
        let mut late = read(&mut reads);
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

    #[test]
    fn requests_overlap_and_an_answer_serves_the_earlier_ones() {
        let mut reads = Reads::new(0);
        let mut woken = [1, 2, 3].map(|id| {
            let woken = read(&mut reads);
            assert_eq!(reads.next_request(ms(10 * id), false), Some(id));
            woken
        });
        reads.on_index(2, 5);
        reads.release(5);
        assert_eq!(woken.each_mut().map(|woken| woken.try_recv().is_ok()), [true, true, false]);
        assert_eq!(reads.next_request(ms(300), false), None);
        assert_eq!(reads.next_request(ms(330), false), Some(3));
    }
}
