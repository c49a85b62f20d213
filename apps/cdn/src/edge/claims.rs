//! The order in which edges requested a URL, as tracked by the edge that owns the URL. Does no I/O.
//!
//! On a cache miss, an edge *claims* the URL at the edge that owns it, and learns which edges
//! claimed it earlier. It asks those edges for the response, and asks the origin only if they have
//! none. An edge waits only for fetches that were claimed earlier, so waits can't form a cycle. A
//! lost claim only costs an extra fetch.

use std::{collections::BTreeSet, sync::Arc};

use aether_core::Domain;
use aether_mesh::PeerId;
use lru::LruCache;
use serde::{Deserialize, Serialize};

use crate::store::FlightId;

const RANK: Domain = Domain::new("aether 2026-12 cdn rank v2");
/// The number of URLs and slices whose claims are remembered, at about 120 bytes each.
const MAX_CLAIMED: usize = 100_000;
/// Maximum number of edges recorded per URL or slice. A cache miss queries at most this many edges.
const MAX_HOLDERS: usize = 3;

/// Returns a 64-bit hash that is the same on all edges.
pub(super) fn short_hash(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(
        *RANK.hash(bytes).as_bytes().first_chunk().expect("a hash has at least 8 bytes"),
    )
}

/// An edge's notice that it is about to fetch a URL, or a slice of it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Claim {
    /// The hash of the cache key.
    pub(super) url: u64,
    /// The offset of the slice.
    pub(super) slice: Option<u64>,
    pub(super) flight: FlightId,
}

impl Claim {
    /// Returns the owner among these edges, by rendezvous hashing (Thaler and Ravishankar, "A
    /// Name-Based Mapping Scheme for Rendezvous", 1996).
    pub(super) fn owner(&self, edges: impl Iterator<Item = PeerId>) -> Option<PeerId> {
        edges.max_by_key(|peer| {
            short_hash(&[&peer.to_bytes()[..], &self.url.to_be_bytes()].concat())
        })
    }
}

/// An edge that has claimed a URL, and the id of its fetch.
pub(super) type Holder = (PeerId, FlightId);

/// A site, a URL and the offset of a slice.
type Subject = (u64, u64, Option<u64>);
type KeptHolder = (Arc<PeerId>, FlightId);

/// The edges that most recently claimed each URL and slice of a node's sites, newest first.
pub(super) struct Claims {
    holders: LruCache<Subject, Box<[KeptHolder]>>,
    /// The ids in `holders`, each of which would take more than the rest of an entry.
    edges: BTreeSet<Arc<PeerId>>,
}

impl Default for Claims {
    fn default() -> Self {
        Self { holders: LruCache::unbounded(), edges: BTreeSet::new() }
    }
}

impl Claims {
    /// Returns the edges that `asker` should ask, in order. Later askers are sent to it, if it
    /// `is_holder`.
    pub(super) fn claim(
        &mut self,
        site: u64,
        asker: PeerId,
        claim: Claim,
        is_holder: bool,
    ) -> Vec<Holder> {
        let of = |slice| self.holders.peek(&(site, claim.url, slice)).into_iter().flatten();
        // The first edge to fetch a large file stores its slices without claiming them.
        let of_file = of(None).rev().filter(|_| claim.slice.is_some());
        let mut holders: Vec<Holder> = Vec::new();
        for (peer, flight) in of(claim.slice).chain(of_file) {
            if **peer != asker && holders.iter().all(|(known, _)| *known != **peer) {
                holders.push((**peer, *flight));
            }
        }
        holders.truncate(MAX_HOLDERS);
        if is_holder {
            self.record((site, claim.url, claim.slice), asker, claim.flight);
        }
        holders
    }

    fn record(&mut self, subject: Subject, asker: PeerId, flight: FlightId) {
        let asker = self.edges.get(&asker).cloned().unwrap_or_else(|| {
            self.edges.retain(|edge| Arc::strong_count(edge) > 1);
            Arc::new(asker)
        });
        self.edges.insert(Arc::clone(&asker));
        let others = self.holders.pop(&subject).into_iter().flatten();
        let others = others.filter(|(known, _)| *known != asker).take(MAX_HOLDERS - 1);
        let all = std::iter::once((Arc::clone(&asker), flight)).chain(others).collect();
        self.holders.put(subject, all);
        if self.holders.len() > MAX_CLAIMED {
            self.holders.pop_lru();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edge_is_sent_to_those_before_it_and_never_to_itself() {
        let [a, b, c] = [(); 3].map(|()| PeerId::random());
        let mut claims = Claims::default();
        let mut claim = |asker, slice, flight| {
            let claim = Claim { url: 7, slice, flight };
            claims.claim(0, asker, claim, true)
        };
        assert_eq!(claim(a, None, 1), []);
        assert_eq!(claim(b, None, 2), [(a, 1)]);
        assert_eq!(claim(c, None, 3), [(b, 2), (a, 1)]);
        assert_eq!(claim(c, Some(0), 4), [(a, 1), (b, 2)]);
        assert_eq!(claim(b, Some(0), 5), [(c, 4), (a, 1)]);
        assert_eq!(claim(a, None, 6), [(c, 3), (b, 2)]);
    }
}
