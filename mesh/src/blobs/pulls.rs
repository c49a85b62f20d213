//! Tracks which peers recently fetched which blobs. Graceful shutdown uses this to wait until peers
//! have fetched the large messages that this node announced.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use aether_core::{BlobId, PublicKey, Time};
use tokio::sync::oneshot;

use super::proto::serve::StreamId;

/// Timeout for pulling a large message.
pub(crate) const PULL_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of completed fetches remembered.
const MAX_DONE: usize = 4096;

/// A request to be notified once enough peers have fetched some blobs.
#[derive(Debug)]
pub(crate) struct PullWaiter {
    /// The blobs, each with the number of nodes that should fetch it.
    pub(crate) blobs: Vec<(BlobId, usize)>,
    pub(crate) until: Time,
    /// Receives the blobs that too few nodes have fetched.
    pub(crate) reply: oneshot::Sender<BTreeSet<BlobId>>,
}

#[derive(Debug, Default)]
pub(super) struct PullTracker {
    /// The peer and blob of each open stream.
    streams: BTreeMap<StreamId, (PublicKey, Option<BlobId>)>,
    /// Streams that the peer closed, as (expiry of this entry, blob, peer).
    done: VecDeque<(Time, BlobId, PublicKey)>,
    waiter: Option<PullWaiter>,
}

impl PullTracker {
    pub(super) fn on_opened(&mut self, stream: StreamId, peer: PublicKey) {
        self.streams.insert(stream, (peer, None));
    }

    pub(super) fn on_get(&mut self, stream: StreamId, id: BlobId) {
        if let Some((_, asked)) = self.streams.get_mut(&stream) {
            *asked = Some(id);
        }
    }

    /// Records that the peer closed a stream: it has the data or no longer wants it.
    pub(super) fn on_remote_close(&mut self, stream: StreamId, now: Time) {
        let Some((peer, Some(id))) = self.streams.remove(&stream) else { return };
        while self.done.front().is_some_and(|(until, ..)| *until <= now)
            || self.done.len() >= MAX_DONE
        {
            self.done.pop_front();
        }
        self.done.push_back((now + PULL_TIMEOUT, id, peer));
    }

    /// Forgets a stream that this node closed.
    pub(super) fn on_local_close(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
    }

    pub(super) fn wait(&mut self, waiter: PullWaiter) {
        self.waiter = Some(waiter);
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.waiter.as_ref().map(|waiter| waiter.until)
    }

    /// Replies to the waiter once all blobs are fetched or its deadline has passed.
    pub(super) fn check(&mut self, now: Time) {
        let Some(PullWaiter { blobs, until, .. }) = &self.waiter else { return };
        let fetched = |id: &BlobId| {
            let by = self.done.iter().filter(|(_, done, _)| done == id);
            by.map(|(.., peer)| *peer).collect::<BTreeSet<PublicKey>>().len()
        };
        let left = blobs.iter().filter(|(id, readers)| fetched(id) < *readers);
        let left: BTreeSet<BlobId> = left.map(|(id, _)| *id).collect();
        if (left.is_empty() || *until <= now)
            && let Some(waiter) = self.waiter.take()
        {
            let _ = waiter.reply.send(left);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use aether_core::SecretKey;

    use super::*;

    #[test]
    fn who_waits_hears_once_all_have_fetched_or_the_time_is_over() {
        let peer = |n: u8| SecretKey::from_bytes([n; 32]).public();
        let [one, other] = [b"one", b"two"].map(|content| BlobId::of(content));
        let mut pulls = PullTracker::default();
        let ask = |blobs: &[(BlobId, usize)], pulls: &mut PullTracker| {
            let (reply, answer) = oneshot::channel();
            let until = Time::ZERO + Duration::from_secs(2);
            pulls.wait(PullWaiter { blobs: blobs.to_vec(), until, reply });
            pulls.check(Time::ZERO);
            answer
        };
        for stream in 1..=3 {
            pulls.on_opened(stream, peer(u8::try_from(stream).unwrap().min(2)));
            pulls.on_get(stream, one);
        }
        pulls.on_remote_close(1, Time::ZERO);
        let mut both = ask(&[(one, 2)], &mut pulls);
        assert!(both.try_recv().is_err(), "one of two has it");
        // A stream closed by this node doesn't count as a fetch.
        pulls.on_local_close(3);
        pulls.check(Time::ZERO);
        assert!(both.try_recv().is_err());
        pulls.on_remote_close(2, Time::ZERO);
        pulls.check(Time::ZERO);
        assert_eq!(both.try_recv().unwrap(), BTreeSet::new());
        let mut late = ask(&[(one, 2), (other, 1)], &mut pulls);
        assert_eq!(pulls.poll_timeout(), Some(Time::ZERO + Duration::from_secs(2)));
        pulls.check(Time::ZERO + Duration::from_secs(2));
        assert_eq!(late.try_recv().unwrap(), BTreeSet::from([other]));
    }
}
