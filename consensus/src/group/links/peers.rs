//! The driver's table of open links.

use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed, time::Duration};

use aether_core::PublicKey;
use aether_light::Validators;
use aether_mesh::{PeerId, identity::peer_id};
use tokio_util::bytes::Bytes;

use super::Link;
use crate::simplex::proto::replica::{Config, Peer, To};

/// The maximum number of links to followers.
const MAX_FOLLOWERS: usize = 64;
/// The time within which a peer that has anything to say speaks on a new link.
const FIRST_FRAMES: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Peers {
    validators: BTreeMap<PublicKey, Peer>,
    links: BTreeMap<Peer, (PublicKey, Link)>,
    followers: BTreeMap<PublicKey, Peer>,
    next: u32,
}

impl Peers {
    pub(crate) fn new(set: &Validators) -> Self {
        let places = (0..).map(Peer::validator);
        let validators = set.iter().zip(places).map(|(it, peer)| (it.key, peer)).collect();
        let next = u32::try_from(set.len()).expect("at most 256 validators");
        Self { validators, links: BTreeMap::new(), followers: BTreeMap::new(), next }
    }

    /// Renumbers all peers for a new validator set.
    pub(crate) fn set_validators(&mut self, set: &Validators) {
        let links = std::mem::replace(self, Self::new(set)).links;
        for (key, link) in links.into_values() {
            self.on_up(key, link);
        }
    }

    fn number(&self, key: &PublicKey) -> Option<Peer> {
        self.validators.get(key).or_else(|| self.followers.get(key)).copied()
    }

    /// Registers a link, replacing any older one. Returns `None` if there are too many followers.
    pub(crate) fn on_up(&mut self, key: PublicKey, link: Link) -> Option<Peer> {
        let peer = match self.number(&key) {
            Some(peer) => peer,
            None if self.followers.len() >= MAX_FOLLOWERS => return None,
            None => {
                let peer = Peer(self.next);
                self.next = self.next.wrapping_add(1).max(256);
                self.followers.insert(key, peer);
                peer
            }
        };
        self.links.insert(peer, (key, link));
        Some(peer)
    }

    /// Returns the peer of a link, or `None` if the link was replaced.
    pub(crate) fn find(&self, key: &PublicKey, number: u64) -> Option<Peer> {
        let peer = self.number(key)?;
        self.links.get(&peer).is_some_and(|(_, link)| link.number == number).then_some(peer)
    }

    pub(crate) fn on_down(&mut self, key: &PublicKey, number: u64) {
        if let Some(peer) = self.find(key, number) {
            self.disconnect(peer);
        }
    }

    /// Closes the link to a peer.
    pub(crate) fn disconnect(&mut self, peer: Peer) {
        if let Some((key, _)) = self.links.remove(&peer) {
            self.followers.remove(&key);
        }
    }

    pub(crate) fn disconnect_all(&mut self) {
        self.links.clear();
        self.followers.clear();
    }

    pub(crate) fn send(&mut self, to: To, bytes: &Bytes) {
        let is_meant = |peer: &Peer, key: &PublicKey| match to {
            To::Everybody => true,
            To::Validators => self.validators.contains_key(key),
            To::Followers => !self.validators.contains_key(key),
            To::Peer(one) => one == *peer,
        };
        let meant = self.links.iter().filter(|(peer, (key, _))| is_meant(peer, key));
        let full = meant.filter(|(_, (_, link))| !link.send(bytes));
        let full: Vec<Peer> = full.map(|(peer, _)| *peer).collect();
        for peer in full {
            tracing::debug!(?peer, "disconnecting a slow or unreachable member");
            self.disconnect(peer);
        }
    }

    pub(crate) fn queued_bytes(&self, peer: Peer) -> usize {
        self.links.get(&peer).map_or(0, |(_, link)| link.unsent.load(Relaxed))
    }

    /// Whether there is no link although other validators exist.
    pub(crate) fn is_alone(&self, me: Option<u16>) -> bool {
        self.links.is_empty() && self.validators.len() > usize::from(me.is_some())
    }

    pub(crate) fn is_linked(&self, peer: Peer) -> bool {
        self.links.contains_key(&peer)
    }

    /// Whether this member and the linked validators have the stake of a quorum.
    pub(crate) fn has_quorum(&self, config: &Config) -> bool {
        let is_there = |index| config.me == Some(index) || self.is_linked(Peer::validator(index));
        let there = (0..).zip(config.validators.iter()).filter(|(index, _)| is_there(*index));
        there.map(|(_, validator)| validator.stake).sum::<u64>() >= config.validators.quorum()
    }

    /// Any node can link as a follower, so its word counts only while no validator is linked.
    pub(crate) fn may_vouch(&self, peer: &PublicKey) -> bool {
        let is_validator = |key: &PublicKey| self.validators.contains_key(key);
        is_validator(peer) || !self.keys().any(|key| is_validator(&key))
    }

    /// Returns the number of a peer that is linked.
    pub(crate) fn linked_number(&self, key: &PublicKey) -> Option<Peer> {
        self.number(key).filter(|peer| self.is_linked(*peer))
    }

    pub(crate) fn key(&self, peer: Peer) -> Option<PublicKey> {
        self.links.get(&peer).map(|(key, _)| *key)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = PublicKey> {
        self.links.values().map(|(key, _)| *key)
    }

    /// Whether a link is so new that the peer's first frames may be on their way.
    pub(crate) fn is_new(&self, peer: Peer) -> bool {
        self.links.get(&peer).is_some_and(|(_, link)| link.opened.elapsed() < FIRST_FRAMES)
    }

    /// Returns any linked peer.
    pub(crate) fn first(&self) -> Option<Peer> {
        self.links.keys().next().copied()
    }

    /// Returns the ids of all linked nodes, starting with `first`.
    pub(crate) fn nodes(&self, first: Peer) -> Vec<PeerId> {
        let mut links: Vec<_> = self.links.iter().collect();
        links.sort_by_key(|(peer, _)| **peer != first);
        links.into_iter().map(|(_, (key, _))| peer_id(key)).collect()
    }

    /// Returns the indexes of the linked validators, and the number of linked followers.
    pub(crate) fn linked(&self) -> (Vec<u16>, usize) {
        let linked = self.links.iter().filter(|(_, (key, _))| self.validators.contains_key(key));
        let linked = linked.filter_map(|(peer, _)| u16::try_from(peer.0).ok()).collect();
        (linked, self.followers.len())
    }
}
