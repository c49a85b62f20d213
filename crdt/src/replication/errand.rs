//! Reaching a node, perhaps of another private mesh, with which nothing is shared yet.

use aether_mesh::{Multiaddr, Node, PeerId, Share, overlay::proto::Subject};

use super::OpenError;

/// Keeps this node connected to some others. It accepts none of them, so they learn of no peer.
/// Dropping it forgets them as contacts.
#[derive(Debug)]
pub(crate) struct Errand {
    node: Node,
    share: Share,
    addresses: Vec<Multiaddr>,
}

impl Errand {
    #[expect(clippy::disallowed_methods, reason = "errands at the same time must differ")]
    pub(crate) async fn dial(node: &Node, addresses: Vec<Multiaddr>) -> Result<Self, OpenError> {
        let share = node.share(Subject::new("errand", &rand::random::<[u8; 16]>()));
        let errand = Self { node: node.clone(), share, addresses: addresses.clone() };
        errand.share.dial(addresses).await.map_err(|_| OpenError::Closed)?;
        Ok(errand)
    }

    /// Returns the dialed nodes that are connected. Members of the mesh may be missing.
    pub(crate) async fn reached(&self) -> Vec<PeerId> {
        // An address need not name its peer.
        let is_dialed = |used: &Multiaddr| {
            self.addresses.iter().any(|dialed| used.as_ref().starts_with(dialed.as_ref()))
        };
        let all = self.node.status().await.into_iter().flat_map(|status| status.connections);
        let dialed = all.filter(|connection| is_dialed(&connection.address));
        dialed.map(|connection| connection.peer).chain(self.share.connected()).collect()
    }
}

impl Drop for Errand {
    fn drop(&mut self) {
        self.share.forget();
    }
}
