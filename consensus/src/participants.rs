//! The other nodes that may take part in a group or a founding, and the streams to them.
//!
//! Members of the mesh open streams by name. The outsiders of a private mesh never see such a name:
//! their streams begin with [proofs] that both ends know the group's whole id.

mod proofs;

use std::collections::BTreeSet;

use aether_core::Hash;
use aether_mesh::{
    AcceptError, Closed, Incoming, Multiaddr, Node, OpenError, PeerId, Share, Stream,
    overlay::proto::Subject,
};
use tokio::sync::mpsc;

/// The maximum number of other nodes whose address goes into a ticket.
const MAX_OTHER_SEEDS: usize = 3;

/// One kind of stream of one group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Channel {
    /// The stream's name among members.
    pub(crate) name: String,
    /// The id that an outsider must know.
    pub(crate) id: Hash,
}

/// The participants in a group or a founding. While a handle lives, the node stays in touch with
/// those that are outside its mesh.
#[derive(Clone, Debug)]
pub(crate) struct Participants {
    node: Node,
    subject: Subject,
    share: Share,
}

impl Participants {
    /// Returns the participants in the group, or the draft, that has this id.
    pub(crate) fn new(node: &Node, id: &Hash) -> Self {
        let subject = Subject::new("group", id.as_bytes());
        Self { node: node.beside(), subject, share: node.share(subject) }
    }

    pub(crate) const fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) const fn share(&self) -> &Share {
        &self.share
    }

    /// Returns whom to ask about the group: the mesh's members that are alive or connected, and the
    /// known participants.
    pub(crate) async fn to_ask(&self) -> BTreeSet<PeerId> {
        let mut peers = members(&self.node).await.unwrap_or_default();
        peers.extend(self.share.peers());
        peers.remove(&self.node.id());
        peers
    }

    /// Returns the nodes that may be alive. No roster tells that of an outsider, so all count.
    pub(crate) async fn maybe_alive(&self) -> Result<BTreeSet<PeerId>, Closed> {
        let listed = self.node.members().await?.into_iter().map(|member| member.peer);
        let outsiders = self.share.peers().into_iter().filter(|peer| self.node.is_outsider(peer));
        Ok(listed.chain(outsiders).collect())
    }

    /// Returns a ticket's seeds. In a private mesh, they name no node that doesn't take part.
    pub(crate) async fn seeds(&self, validators: Vec<PeerId>) -> Result<Vec<Multiaddr>, Closed> {
        let node = &self.node;
        if !node.is_private() {
            return mesh_seeds(node).await;
        }
        let members = node.members().await?;
        let connected = self.share.connected();
        let mut others = validators;
        others.retain(|peer| *peer != node.id());
        others.extend(connected.iter().filter(|peer| !others.contains(peer)).collect::<Vec<_>>());
        let listed = |peer: &PeerId| members.iter().find(|member| member.peer == *peer);
        others.sort_by_key(|peer| listed(peer).is_none() && !connected.contains(peer));
        let seed = |peer: PeerId| {
            let address = listed(&peer).and_then(|member| member.addresses.first().cloned());
            address.or_else(|| self.share.address(&peer))?.with_p2p(peer).ok()
        };
        let mut seeds = node.ticket_addresses().await?;
        seeds.extend(others.into_iter().filter_map(seed).take(MAX_OTHER_SEEDS));
        Ok(seeds)
    }

    /// Opens a stream to a member or an outsider.
    pub(crate) async fn open(&self, peer: PeerId, channel: &Channel) -> Result<Stream, OpenError> {
        match self.node.open_stream(peer, &channel.name).await {
            Ok(stream) => {
                self.share.accept(peer);
                Ok(stream)
            }
            Err(error) if needs_proof(&error) => {
                let refused = || OpenError::NotTaken { peer, name: channel.name.clone() };
                self.open_proved(peer, channel).await?.ok_or_else(refused)
            }
            Err(error) => Err(error),
        }
    }

    /// Opens a stream that begins with proofs. Returns `None` if the peer doesn't have the channel.
    pub(crate) async fn open_proved(
        &self,
        peer: PeerId,
        channel: &Channel,
    ) -> Result<Option<Stream>, OpenError> {
        let stream = proofs::open(&self.node, peer, channel).await?;
        Ok(stream.inspect(|_| self.share.accept(peer)))
    }

    /// Accepts a channel's streams from members and outsiders. Only one caller at a time can.
    pub(crate) async fn listen(&self, channel: &Channel) -> Result<Listener, AcceptError> {
        let named = self.node.accept_streams_when_free(&channel.name).await?;
        let proved = self.listen_proved(channel).await?;
        Ok(Listener { named, proved, share: self.share.clone() })
    }

    /// Accepts the streams that begin with proofs, in place of any earlier caller.
    pub(crate) async fn listen_proved(
        &self,
        channel: &Channel,
    ) -> Result<mpsc::Receiver<Stream>, AcceptError> {
        proofs::listen(&self.node, self.subject, channel).await
    }
}

/// The incoming streams of a [`Channel`].
#[derive(Debug)]
pub(crate) struct Listener {
    named: Incoming,
    proved: mpsc::Receiver<Stream>,
    share: Share,
}

impl Listener {
    /// Returns the next stream, or `None` once the node has stopped. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Stream> {
        tokio::select! {
            stream = self.named.next() => stream.inspect(|stream| self.share.accept(stream.peer())),
            Some(stream) = self.proved.recv() => Some(stream),
        }
    }
}

/// Whether a stream that has failed by name may open with proofs. A peer refuses the name if this
/// node is an outsider there, which a node of an open mesh can't tell.
pub(crate) const fn needs_proof(error: &OpenError) -> bool {
    matches!(error, OpenError::Outsider { .. } | OpenError::NotTaken { .. })
}

/// Returns the mesh's other members: those that are alive, and those that have just connected.
pub(crate) async fn members(node: &Node) -> Result<BTreeSet<PeerId>, Closed> {
    let listed = node.members().await?.into_iter().map(|member| member.peer);
    let connected = node.status().await?.connections.into_iter().map(|connection| connection.peer);
    Ok(listed.chain(connected.filter(|peer| !node.is_outsider(peer))).collect())
}

/// Returns this node's addresses and those of a few other members.
pub(crate) async fn mesh_seeds(node: &Node) -> Result<Vec<Multiaddr>, Closed> {
    let mut seeds = node.ticket_addresses().await?;
    let others = node.members().await?.into_iter();
    let others =
        others.filter_map(|other| other.addresses.into_iter().next()?.with_p2p(other.peer).ok());
    seeds.extend(others.take(MAX_OTHER_SEEDS));
    Ok(seeds)
}

#[cfg(test)]
mod tests;
