//! Sharing spaces with the outsiders of a private mesh.
//!
//! The mesh remembers a space's participants, and keeps this node connected to them. The driver
//! says who they are: each peer that has shown the space's id and may read it, until it is removed.

use std::{collections::BTreeSet, time::Duration};

use aether_core::PublicKey;
use aether_mesh::{
    PeerId, Share,
    identity::{peer_id, public_key},
};

use super::{Driver, OpenSpace, active_space, subject_of};
use crate::log::proto::id::SpaceId;

/// How often the linked outsiders are compared with the participants that the mesh has heard of.
const REVIEW_INTERVAL: Duration = Duration::from_secs(2);

/// With whom a space is shared.
#[derive(Debug, Default)]
pub(super) struct Sharing {
    /// Set in a private mesh.
    share: Option<Share>,
    /// The nodes of the people for whom this node has the space. They may have no role yet.
    kin: BTreeSet<PublicKey>,
    /// The peers that were accepted in their current sessions.
    accepted: BTreeSet<PublicKey>,
}

impl OpenSpace {
    /// Whether outsiders can take part. A partitioned map needs the mesh's services.
    pub(super) fn is_shareable(&self) -> bool {
        self.is_open() && !self.opened.is_map && self.part.is_none()
    }

    /// Whether a peer is known to have the space, or to be getting it.
    pub(super) fn expects(&self, peer: &PeerId, key: &PublicKey) -> bool {
        let Sharing { share, kin, .. } = &self.sharing;
        kin.contains(key) || share.as_ref().is_some_and(|share| share.peers().contains(peer))
    }

    /// Whether a peer has lost the right to read. One whose grant hasn't arrived yet has not.
    fn has_dismissed(&self, key: &PublicKey) -> bool {
        let access = self.replica.access();
        !self.replica.may_read(key)
            && (self.sharing.accepted.contains(key)
                || access.highest_grant(*key).is_some()
                || access.is_expelled(*key))
    }

    /// Tells the mesh who has gained or lost the right to read, and returns the participants.
    fn update_share(&mut self) -> Vec<PeerId> {
        let Some(share) = &self.sharing.share else { return Vec::new() };
        let mut peers = share.peers();
        let is_dismissed = |peer: &mut _| public_key(peer).is_some_and(|k| self.has_dismissed(&k));
        peers.extract_if(.., is_dismissed).for_each(|peer| share.remove(peer));
        let readers = self.replica.peers().filter(|key| self.replica.may_read(key));
        let readers: BTreeSet<_> = readers.collect();
        readers.difference(&self.sharing.accepted).for_each(|key| share.accept(peer_id(key)));
        self.sharing.accepted = readers;
        peers
    }
}

impl Driver {
    pub(super) fn is_outsider(&self, peer: &PeerId) -> bool {
        self.private_mesh.as_ref().is_some_and(|node| node.is_outsider(peer))
    }

    /// Has the mesh look for a space's participants, until the space is closed.
    pub(super) fn start_sharing(&mut self, space: SpaceId) {
        if let Some(node) = &self.private_mesh
            && let Some(open) = self.spaces.get_mut(&space).filter(|open| open.is_shareable())
        {
            open.sharing.share = Some(node.share(subject_of(&space)));
        }
    }

    /// Deletes the contacts of a deleted space.
    pub(super) fn forget_share(&self, space: SpaceId) {
        if let Some(node) = &self.private_mesh {
            node.share(subject_of(&space)).forget();
        }
    }

    pub(super) fn set_kin(&mut self, space: SpaceId, nodes: BTreeSet<PublicKey>) {
        let Some(open) = active_space(&mut self.spaces, &space) else { return };
        let new: Vec<_> = nodes.difference(&open.sharing.kin).map(peer_id).collect();
        open.sharing.kin = nodes;
        self.offer_to_outsiders(space, &new);
    }

    /// Has a peer accepted anew at the next review, because its session is new.
    pub(super) fn accept_again(&mut self, space: SpaceId, key: &PublicKey) {
        if let Some(open) = self.spaces.get_mut(&space) {
            open.sharing.accepted.remove(key);
        }
    }

    pub(super) fn review_share(&mut self, space: SpaceId) {
        let Some(open) = active_space(&mut self.spaces, &space) else { return };
        let mut peers = open.update_share();
        peers.retain(|peer| public_key(peer).is_some_and(|k| !open.sharing.accepted.contains(&k)));
        self.offer_to_outsiders(space, &peers);
    }

    fn offer_to_outsiders(&mut self, space: SpaceId, peers: &[PeerId]) {
        for peer in peers {
            // A failed replica would end each session at once.
            if self.links.get(peer).is_some_and(|link| link.is_outsider)
                && self.spaces.get(&space).is_some_and(|open| !open.replica.has_failed())
            {
                self.offer(peer, space);
            }
        }
    }

    pub(super) fn schedule_review_of_outsiders(&mut self) {
        if self.outsiders_due.is_none() && self.links.values().any(|link| link.is_outsider) {
            self.outsiders_due = Some(self.now() + REVIEW_INTERVAL);
        }
    }

    /// Offers each space to the linked outsiders that have turned out to take part in it. One that
    /// has joined the mesh gets a member's link instead.
    pub(super) fn review_outsiders(&mut self) {
        let now = self.now();
        if self.outsiders_due.take_if(|due| *due <= now).is_none() {
            return;
        }
        let outsiders = self.links.iter().filter(|(_, link)| link.is_outsider);
        let joined = outsiders.map(|(peer, _)| *peer).filter(|peer| !self.is_outsider(peer));
        for peer in joined.collect::<Vec<_>>() {
            self.drop_link(&peer);
        }
        for space in self.spaces.keys().copied().collect::<Vec<_>>() {
            self.review_share(space);
        }
        self.schedule_review_of_outsiders();
    }
}
