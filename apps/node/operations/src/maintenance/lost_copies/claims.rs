//! Which peers to ask, and which of their claims to believe. Does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{Time, backoff::Backoff};
use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};

/// The pause before a peer that has made a claim is asked again.
const RECHECK: Duration = Duration::from_secs(1);
/// The pauses after a peer hasn't answered. It may be starting, or never answer.
const RETRIES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(3600));

/// A store, sharded map, broker or group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Resource {
    pub(super) kind: String,
    pub(super) name: String,
}

/// The resources that this node lacks, each with a peer that counts it as a member.
pub(super) type Lost = BTreeMap<Resource, PeerId>;

/// What each connected peer has claimed.
#[derive(Default)]
pub(super) struct Claims {
    peers: BTreeMap<PeerId, Peer>,
    has_answer: bool,
}

struct Peer {
    /// When to ask it. `None` once it has claimed nothing.
    due: Option<Time>,
    retries: Backoff,
    latest: BTreeSet<Resource>,
    /// What it has claimed twice in a row, since one claim may have raced with a join or a removal.
    /// The first answer after this node's start counts at once.
    repeated: BTreeSet<Resource>,
}

impl Claims {
    /// Forgets the peers that are gone, and returns up to `most` to ask, the longest due first.
    pub(super) fn due(
        &mut self,
        connected: &BTreeSet<PeerId>,
        now: Time,
        most: usize,
    ) -> Vec<PeerId> {
        self.peers.retain(|id, _| connected.contains(id));
        let mut due = BTreeSet::new();
        for id in connected {
            let peer = self.peers.entry(*id).or_insert_with(|| Peer {
                due: Some(now),
                retries: RETRIES,
                latest: BTreeSet::new(),
                repeated: BTreeSet::new(),
            });
            due.extend(peer.due.filter(|at| *at <= now).map(|at| (at, *id)));
        }
        due.into_iter().take(most).map(|(_, id)| id).collect()
    }

    /// Records the lacking resources that a peer has named, or that it hasn't answered.
    pub(super) fn on_answer(&mut self, id: PeerId, answer: Option<BTreeSet<Resource>>, now: Time) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let Some(lacking) = answer else {
            peer.due = Some(now + peer.retries.next_delay());
            return;
        };
        peer.retries.reset();
        peer.due = (!lacking.is_empty()).then(|| now + RECHECK);
        let is_first = !std::mem::replace(&mut self.has_answer, true);
        peer.repeated = if is_first { lacking.clone() } else { &peer.latest & &lacking };
        peer.latest = lacking;
    }

    pub(super) fn lost(&self) -> Lost {
        let mut lost = Lost::new();
        for (id, peer) in &self.peers {
            lost.extend(peer.repeated.iter().map(|resource| (resource.clone(), *id)));
        }
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store() -> BTreeSet<Resource> {
        [Resource { kind: "store".to_owned(), name: "default".to_owned() }].into()
    }

    #[test]
    fn a_first_or_repeated_claim_counts_until_it_ends_or_its_peer_goes() {
        let mut claims = Claims::default();
        let peer = PeerId::random();
        let mut now = Time::from_millis(0);
        let answers = [Some(store()), Some(store()), None, Some([].into())];
        let lost = answers.map(|answer| {
            now = now + RECHECK;
            assert_eq!(claims.due(&[peer].into(), now, 1), [peer]);
            claims.on_answer(peer, answer, now);
            claims.lost().len()
        });
        assert_eq!(lost, [1, 1, 1, 0]);
        claims.on_answer(peer, Some(store()), now);
        assert!(claims.lost().is_empty());
        claims.on_answer(peer, Some(store()), now);
        assert_eq!(claims.lost().len(), 1);
        claims.due(&[].into(), now, 1);
        assert!(claims.lost().is_empty());
    }

    #[test]
    fn a_peer_without_claims_is_asked_once_and_a_silent_one_ever_less_often() {
        let mut claims = Claims::default();
        let content = PeerId::random();
        let silent = PeerId::random();
        let mut asked = BTreeMap::<PeerId, u32>::new();
        for now in (0..1000).map(|second| Time::from_millis(1000 * second)) {
            for peer in claims.due(&[content, silent].into(), now, 2) {
                *asked.entry(peer).or_default() += 1;
                claims.on_answer(peer, (peer == content).then(BTreeSet::new), now);
            }
        }
        assert_eq!([asked[&content], asked[&silent]], [1, 10]);
    }
}
