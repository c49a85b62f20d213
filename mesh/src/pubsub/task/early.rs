//! Messages that arrive between joining a topic and subscribing to it.
//!
//! Neighbours count a node as a reader as soon as it joins, and send what they have held back. The
//! program's subscription is a second request, which those messages can overtake.

use std::{collections::VecDeque, time::Duration};

use super::delivery::Delivery;

/// How long after joining a topic its messages are kept for a first subscription.
pub(super) const SUBSCRIBE_WINDOW: Duration = Duration::from_secs(5);

/// The most envelopes that are kept. The messages of older ones are reported as missed.
const MAX_ENVELOPES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct EarlyMessages(VecDeque<Delivery>);

impl EarlyMessages {
    pub(super) fn keep(&mut self, delivery: Delivery) {
        self.0.push_back(delivery);
        if self.0.len() > MAX_ENVELOPES
            && let Some(oldest) = self.0.pop_front()
        {
            let lost = oldest.missed.saturating_add(oldest.batch.count);
            self.0[0].missed = self.0[0].missed.saturating_add(lost);
        }
    }

    pub(super) fn into_deliveries(self) -> impl Iterator<Item = Delivery> {
        self.0.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;
    use bytes::Bytes;

    use super::*;
    use crate::pubsub::task::delivery::Batch;

    #[test]
    fn what_does_not_fit_is_reported_as_missed() {
        let author = SecretKey::from_bytes([1; 32]).public();
        let mut early = EarlyMessages::default();
        for first in 0..MAX_ENVELOPES as u64 + 3 {
            let payload = Bytes::new();
            let batch =
                Batch { payload, size: 0, author, incarnation: 0, first, count: 1, time: 0 };
            early.keep(Delivery { batch, missed: 0 });
        }
        let kept: Vec<_> = early.into_deliveries().collect();
        assert_eq!((kept.len(), kept[0].batch.first, kept[0].missed), (MAX_ENVELOPES, 3, 3));
    }
}
