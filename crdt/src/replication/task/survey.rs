//! What the links task needs to know to [choose links](crate::replication::proto::neighbours).

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
};

use aether_mesh::{PeerId, identity::peer_id};

use super::Driver;
use crate::replication::proto::neighbours::Survey;

/// Maximum number of tickets' issuers that are remembered.
const MAX_ISSUERS: usize = 16;
/// Maximum number of a space's authors, and of its members, that are visited first.
const MAX_LIKELY: usize = 16;

/// Where to look for other replicas.
#[derive(Debug, Default)]
pub(super) struct Leads {
    /// Whether the links task has heard of every space that was opened.
    pub(super) are_reported: bool,
    issuers: VecDeque<PeerId>,
}

impl Leads {
    /// Records the node that a ticket names.
    pub(super) fn add_issuer(&mut self, peer: PeerId) {
        self.issuers.retain(|known| *known != peer);
        self.issuers.push_front(peer);
        self.issuers.truncate(MAX_ISSUERS);
        self.are_reported = false;
    }
}

impl Driver {
    pub(super) fn survey(&mut self) -> Survey<PeerId> {
        let mut fewest = BTreeMap::new();
        for open in self.spaces.values() {
            let count = open.replica.sync_peers().filter(|peer| peer.may_read).count();
            // A node that waits for a grant knows of no reader, and needs its links too.
            for peer in open.replica.peers() {
                let least = fewest.entry(peer).or_insert(count);
                *least = count.min(*least);
            }
        }
        let of = |key| fewest.get(&key).copied().unwrap_or(usize::MAX);
        let sessions = self.links.iter().map(|(peer, link)| (*peer, of(link.key))).collect();
        let is_news = !mem::replace(&mut self.leads.are_reported, true);
        Survey { sessions, opened: is_news.then(|| self.likely_replicas()) }
    }

    fn likely_replicas(&self) -> BTreeSet<PeerId> {
        let mut keys = BTreeSet::new();
        for open in self.spaces.values() {
            let authors: BTreeSet<_> = open.replica.rows().keys().map(|feed| feed.author).collect();
            keys.extend(authors.into_iter().take(MAX_LIKELY));
            keys.extend(open.replica.access().members().take(MAX_LIKELY).map(|(key, _)| key));
        }
        keys.iter().map(peer_id).chain(self.leads.issuers.iter().copied()).collect()
    }
}
