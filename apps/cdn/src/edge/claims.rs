//! The order in which edges requested a URL, as tracked by the edge that owns the URL. Does no I/O.
//!
//! On a cache miss, an edge *claims* the URL at the edge that owns it, and learns which edges
//! claimed it earlier. It asks those edges for the response, and asks the origin only if they have
//! none. An edge waits only for fetches that were claimed earlier, so waits can't form a cycle. A
//! lost claim only costs an extra fetch.

use aether_core::Domain;
use aether_mesh::PeerId;
use lru::LruCache;
use serde::{Deserialize, Serialize};

use crate::store::FlightId;

const RANK: Domain = Domain::new("aether 2026-12 cdn rank v2");
/// The number of URLs and slices whose claims are remembered, at about 300 bytes each.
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

/// The edges that most recently claimed each URL and slice, newest first.
pub(super) struct Claims(LruCache<(u64, Option<u64>), Vec<Holder>>);

impl Default for Claims {
    fn default() -> Self {
        Self(LruCache::unbounded())
    }
}

impl Claims {
    /// Returns the edges that `asker` should ask, in order.
    pub(super) fn holders(&self, asker: PeerId, claim: Claim) -> Vec<Holder> {
        let of = |slice| self.0.peek(&(claim.url, slice)).into_iter().flatten();
        // The first edge to fetch a large file stores its slices without claiming them.
        let of_file = of(None).rev().filter(|_| claim.slice.is_some());
        let mut holders: Vec<Holder> = Vec::new();
        for holder in of(claim.slice).chain(of_file) {
            if holder.0 != asker && holders.iter().all(|(known, _)| *known != holder.0) {
                holders.push(*holder);
            }
        }
        holders.truncate(MAX_HOLDERS);
        holders
    }

    pub(super) fn record(&mut self, asker: PeerId, claim: Claim) {
        let holders = self.0.get_or_insert_mut((claim.url, claim.slice), Vec::new);
        holders.retain(|(known, _)| *known != asker);
        holders.truncate(MAX_HOLDERS - 1);
        holders.reserve_exact(1);
        holders.insert(0, (asker, claim.flight));
        if self.0.len() > MAX_CLAIMED {
            self.0.pop_lru();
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
            let holders = claims.holders(asker, claim);
            claims.record(asker, claim);
            holders
        };
        assert_eq!(claim(a, None, 1), []);
        assert_eq!(claim(b, None, 2), [(a, 1)]);
        assert_eq!(claim(c, None, 3), [(b, 2), (a, 1)]);
        assert_eq!(claim(c, Some(0), 4), [(a, 1), (b, 2)]);
        assert_eq!(claim(b, Some(0), 5), [(c, 4), (a, 1)]);
        assert_eq!(claim(a, None, 6), [(c, 3), (b, 2)]);
    }
}
