//! Which node serves which sites. Does no I/O.
//!
//! Two nodes that share a site exchange one [`Heartbeat`] a second, however many sites they share.
//! A node's list of sites travels only when it has changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::edge::claims::short_hash;

/// Maximum number of a node's sites.
pub(in crate::edge) const MAX_SITES: usize = 10_000;
/// Maximum concurrent reports to one node, other than those that a client waits for.
const MAX_REPORTS: usize = 32;

/// The incarnation of each site's edge, by the hash of the site.
type SiteList = BTreeMap<u64, u64>;

/// What two nodes' services tell each other, in a call and in its reply.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::edge) struct Heartbeat {
    /// The version of the sender's list of sites, which begins at random.
    version: u64,
    /// The version of the receiver's list that the sender has.
    known: Option<u64>,
    /// The sender's list, unless the receiver has it.
    sites: Option<SiteList>,
    /// The sender's clock, in milliseconds since the Unix epoch.
    pub(super) clock: u64,
}

/// Another node that has the service.
struct Peer {
    version: Option<u64>,
    sites: SiteList,
    /// The version of this node's list that it has.
    known: Option<u64>,
    /// Whether the mesh lists its service.
    is_listed: bool,
    /// Whether the last heartbeat has failed.
    is_silent: bool,
    reports: Arc<Semaphore>,
}

impl Default for Peer {
    fn default() -> Self {
        let reports = Arc::new(Semaphore::new(MAX_REPORTS));
        let sites = SiteList::new();
        Self { version: None, sites, known: None, is_listed: false, is_silent: false, reports }
    }
}

pub(in crate::edge) struct Directory {
    version: u64,
    own: SiteList,
    peers: BTreeMap<PeerId, Peer>,
}

fn hash(site: &str) -> u64 {
    short_hash(site.as_bytes())
}

impl Directory {
    pub(super) const fn new(version: u64) -> Self {
        Self { version, own: SiteList::new(), peers: BTreeMap::new() }
    }

    /// Adds one of this node's sites with the incarnation of its edge, or removes it.
    pub(super) fn set_own(&mut self, site: &str, incarnation: Option<u64>) {
        match incarnation {
            Some(incarnation) => self.own.insert(hash(site), incarnation),
            None => self.own.remove(&hash(site)),
        };
        self.version = self.version.wrapping_add(1);
    }

    /// Sets the other nodes whose service the mesh lists, and returns whether they have changed.
    pub(super) fn set_listed(&mut self, listed: &BTreeSet<PeerId>) -> bool {
        let before = self.peers.iter().filter(|(_, peer)| peer.is_listed).map(|(id, _)| id);
        let has_changed = !before.eq(listed);
        self.peers.retain(|id, _| listed.contains(id));
        listed.iter().for_each(|id| self.peers.entry(*id).or_default().is_listed = true);
        has_changed
    }

    /// Returns the other nodes that say that they serve a site. Any node can, so they are
    /// untrusted.
    pub(in crate::edge) fn serving(&self, site: &str) -> Vec<PeerId> {
        let hash = hash(site);
        let peers = self.peers.iter();
        let peers = peers.filter(|(_, peer)| peer.is_listed && peer.sites.contains_key(&hash));
        peers.map(|(id, _)| *id).collect()
    }

    /// Returns the incarnation of a node's edge of a site, if it has one.
    pub(super) fn incarnation(&self, peer: &PeerId, site: &str) -> Option<u64> {
        self.peers.get(peer)?.sites.get(&hash(site)).copied()
    }

    pub(in crate::edge) fn is_silent(&self, peer: &PeerId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.is_silent)
    }

    pub(in crate::edge) fn listed(&self) -> impl Iterator<Item = PeerId> {
        self.peers.iter().filter(|(_, peer)| peer.is_listed).map(|(id, _)| *id)
    }

    /// Returns what limits the reports to a node.
    pub(in crate::edge) fn reports_to(&self, peer: &PeerId) -> Option<Arc<Semaphore>> {
        self.peers.get(peer).map(|peer| Arc::clone(&peer.reports))
    }

    /// Returns the nodes that need a heartbeat: at any time if they lack this node's list, and in
    /// each round if they share a site with it.
    pub(super) fn due(&self, is_round: bool) -> Vec<PeerId> {
        let is_due = |peer: &Peer| match peer.known == Some(self.version) {
            true => is_round && peer.sites.keys().any(|site| self.own.contains_key(site)),
            false => is_round || !peer.is_silent,
        };
        self.listed().filter(|id| is_due(&self.peers[id])).collect()
    }

    pub(super) fn heartbeat(&self, to: &PeerId, clock: u64) -> Heartbeat {
        let peer = self.peers.get(to);
        let lacks_list = peer.is_none_or(|peer| peer.known != Some(self.version));
        Heartbeat {
            version: self.version,
            known: peer.and_then(|peer| peer.version),
            sites: lacks_list.then(|| self.own.clone()),
            clock,
        }
    }

    pub(super) fn on_heartbeat(&mut self, from: PeerId, heartbeat: Heartbeat) {
        let peer = self.peers.entry(from).or_default();
        peer.known = heartbeat.known;
        peer.is_silent = false;
        if let Some(sites) = heartbeat.sites.filter(|sites| sites.len() <= MAX_SITES) {
            (peer.version, peer.sites) = (Some(heartbeat.version), sites);
        } else if peer.version != Some(heartbeat.version) {
            // It takes this node for having its list, so it must hear otherwise.
            peer.known = None;
        }
    }

    pub(super) fn on_silence(&mut self, peer: &PeerId) {
        self.peers.entry(*peer).and_modify(|peer| peer.is_silent = true);
    }
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;
    use aether_mesh::identity::peer_id;

    use super::*;

    fn id(number: usize) -> PeerId {
        peer_id(&SecretKey::from_bytes([u8::try_from(number).unwrap(); 32]).public())
    }

    fn directory(number: usize, version: u64, sites: std::ops::Range<u64>) -> Directory {
        let mut directory = Directory::new(version);
        sites.for_each(|site| directory.set_own(&site.to_string(), Some(site)));
        directory.set_listed(&[id(1 - number)].into());
        directory
    }

    /// Lets both nodes send what is due, and returns the bytes.
    fn exchange(nodes: &mut [Directory; 2], is_round: bool) -> usize {
        let mut bytes = Vec::new();
        for caller in [0, 1] {
            if nodes[caller].due(is_round).is_empty() {
                continue;
            }
            for from in [caller, 1 - caller] {
                let heartbeat = nodes[from].heartbeat(&id(1 - from), 0);
                ciborium::into_writer(&heartbeat, &mut bytes).unwrap();
                nodes[1 - from].on_heartbeat(id(from), heartbeat);
            }
        }
        bytes.len()
    }

    #[test]
    fn at_rest_a_thousand_sites_cost_what_one_does_and_none_cost_nothing() {
        let cost = [(0..1, 0..1), (0..1000, 0..1000), (0..5, 5..9)].map(|(first, second)| {
            let mut nodes = [directory(0, 1 << 40, first), directory(1, 1 << 50, second)];
            assert!(exchange(&mut nodes, false) > 0);
            assert_eq!(exchange(&mut nodes, false), 0);
            exchange(&mut nodes, true)
        });
        assert!(cost[0] > 0 && cost[1] == cost[0] && cost[2] == 0, "{cost:?}");
    }

    #[test]
    fn every_change_of_a_list_arrives_without_a_round() {
        let changes: [fn(&mut Directory); 4] = [
            |node| node.set_own("0", None),
            |node| node.set_own("0", Some(7)),
            |node| *node = directory(0, 99, 0..0),
            // The mesh has lost sight of the other node for a moment.
            |node| [[].into(), [id(1)].into()].iter().for_each(|all| _ = node.set_listed(all)),
        ];
        for change in changes {
            let mut nodes = [directory(0, 10, 0..1), directory(1, 20, 0..1)];
            exchange(&mut nodes, false);
            change(&mut nodes[0]);
            exchange(&mut nodes, false);
            assert_eq!(nodes[1].incarnation(&id(0), "0"), nodes[0].own.get(&hash("0")).copied());
            assert_eq!(nodes[0].serving("0"), [id(1)]);
        }
    }
}
