//! Finding a person's devices and keepers, which may be in different private meshes.
//!
//! Each person is a subject of the mesh. Its participants are the current nodes on the card.

use std::collections::BTreeSet;

use aether_core::PublicKey;
use aether_mesh::{
    Multiaddr, PeerId,
    identity::{peer_id, public_key},
    overlay::proto::{Interest, Subject},
};

use super::{error::Result, handle::People, proto::Card};
use crate::replication::OpenError;

impl People {
    /// Has the mesh connect and link this node to a person's other nodes, while it is one of them.
    pub(super) fn review_contacts(&self, person: PublicKey) {
        if !self.driver.node.is_private() {
            return;
        }
        let subject = Subject::new("person", person.as_bytes());
        let share = self.driver.node.share(subject);
        let known = self.known(&person).ok();
        let card = known.as_ref().map(|known| &known.profile.card);
        let card = card.filter(|card| card.kind_of(&self.node_key()).is_some());
        let interest = Interest { is_advertised: false, ..Interest::participant(0) };
        self.driver.interests.set(subject, card.map(|_| interest));
        let Some(card) = card else {
            self.state().shares.remove(&person);
            return share.forget();
        };
        let removed = card.nodes().keys().filter(|node| card.has_removed(node));
        removed.for_each(|node| share.remove(peer_id(node)));
        self.state().shares.insert(person, share);
    }

    /// Accepts a node that this one has talked to, if it is on the card.
    pub(super) fn accept_contact(&self, card: &Card, node: PublicKey) {
        let share = self.state().shares.get(&card.person()).cloned();
        if let Some(share) = share.filter(|_| card.kind_of(&node).is_some()) {
            share.accept(peer_id(&node));
        }
    }

    /// Remembers those of these addresses that lead to a node on the card.
    pub(super) async fn add_contacts(&self, card: &Card, addresses: &[Multiaddr]) -> Result<()> {
        let Some(share) = self.state().shares.get(&card.person()).cloned() else { return Ok(()) };
        let ids: Vec<_> = card.current().map(|(node, _)| peer_id(&node).to_string()).collect();
        let is_known =
            |address: &&Multiaddr| ids.iter().any(|id| address.to_string().ends_with(id));
        let known = addresses.iter().filter(is_known).cloned().collect();
        Ok(share.dial(known).await.map_err(|_| OpenError::Closed)?)
    }

    /// Returns the connected devices and keepers that are in other private meshes, with their
    /// addresses.
    #[doc(hidden)]
    pub fn connected_outsiders(&self) -> Vec<(PeerId, Vec<Multiaddr>)> {
        let shares: Vec<_> = self.state().shares.values().cloned().collect();
        let mut all = Vec::new();
        for share in shares {
            let peers = share.connected().into_iter();
            let outsiders = peers.filter(|peer| self.driver.node.is_outsider(peer));
            all.extend(outsiders.map(|peer| (peer, share.addresses_of(&peer))));
        }
        all
    }

    /// Returns the other nodes that are running: the mesh's members, and connected outsiders.
    pub(super) async fn online(&self) -> Result<Vec<PublicKey>> {
        let mut outsiders = Vec::new();
        if self.driver.node.is_private() {
            let status = self.driver.node.status().await.map_err(|_| OpenError::Closed)?;
            outsiders.extend(status.connections.iter().map(|connection| connection.peer));
        }
        self.members_and(outsiders).await
    }

    /// Returns the other members of the mesh that are running, and these peers.
    pub(super) async fn members_and(&self, peers: Vec<PeerId>) -> Result<Vec<PublicKey>> {
        let members = self.driver.node.members().await.map_err(|_| OpenError::Closed)?;
        let all: BTreeSet<_> = members.iter().map(|member| member.peer).chain(peers).collect();
        Ok(all.iter().filter_map(public_key).filter(|key| *key != self.node_key()).collect())
    }
}
