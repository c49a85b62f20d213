//! Detection of a second process that runs with this node's key.
//!
//! To a [`Lineage`](super::Lineage), the other process's writes look like writes that this disk has
//! lost. But a loss is forgiven once and for all. If the same run of the same peer shows another
//! one, that peer has heard from this key in the meantime, and not from this process. The process
//! that started later usually sees its second loss first, so it is the one that stops.

use std::{collections::BTreeMap, time::Duration};

use aether_core::{PublicKey, Time};

/// How long a loss is remembered.
const WINDOW: Duration = Duration::from_secs(60);

/// The peers that have recently shown a loss, each with the nonce of its run and the time.
#[derive(Debug, Default)]
pub(crate) struct Twins(BTreeMap<PublicKey, (u64, Time)>);

impl Twins {
    /// Notes that a peer has shown a loss, and returns whether that proves a second process.
    pub(crate) fn on_loss(&mut self, now: Time, peer: PublicKey, nonce: u64) -> bool {
        self.0.retain(|_, (_, at)| now < *at + WINDOW);
        self.0.insert(peer, (nonce, now)).is_some_and(|(earlier, _)| earlier == nonce)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_recent_losses_from_one_run_of_a_peer_prove_a_twin() {
        let [one, other] = [1, 2].map(|byte| PublicKey::from_bytes([byte; 32]));
        let cases = [
            (Time::ZERO, one, 7, true),
            (Time::ZERO, other, 7, false),
            (Time::ZERO, one, 8, false),
            (Time::ZERO + WINDOW, one, 7, false),
        ];
        for (now, peer, nonce, is_twin) in cases {
            let mut twins = Twins::default();
            assert!(!twins.on_loss(Time::ZERO, one, 7));
            assert_eq!(twins.on_loss(now, peer, nonce), is_twin);
        }
    }
}
