//! Recognizing an edge whose row hasn't arrived.
//!
//! An edge registers by writing a row to the site's space. Another edge can't store that row while
//! its disk is full, and its name server would then leave the new edge out. So an edge also
//! introduces itself, by proving what the row proves: that it may write to the space.

use aether_core::{Domain, Hash};
use aether_crdt::Role;
use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};

use super::{Edge, edge_row, state::Record};

const INTRODUCTION: Domain = Domain::new("aether 2027-01 cdn edge introduction v1");

/// Proof that the sender knows the whole id of the site's space, as only holders of its ticket do.
/// It is valid for one sender and one receiver.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Introduction([u8; 32]);

impl Introduction {
    fn new(space: &Hash, from: &PeerId, to: &PeerId) -> Self {
        let parts = [&space.as_bytes()[..], &from.to_bytes(), &to.to_bytes()];
        Self(*INTRODUCTION.hash(&parts.concat()).as_bytes())
    }

    /// Compares without leaking the expected hash through timing.
    fn is(&self, expected: &Self) -> bool {
        INTRODUCTION.hash(&self.0) == INTRODUCTION.hash(&expected.0)
    }
}

impl Edge {
    /// Returns this edge's introduction to another, unless that one knows it already.
    pub(super) fn introduction_to(&self, peer: &PeerId) -> Option<Introduction> {
        let is_due = !self.is_partner() && !self.state().roster.answers(peer);
        is_due.then(|| Introduction::new(self.space().id().as_hash(), &self.inner.node.id(), peer))
    }

    /// Trusts a node as one of the site's own edges, if it could have registered as one.
    pub(super) async fn on_introduction(&self, peer: &PeerId, introduction: &Introduction) {
        if self.is_partner() || self.state().is_trusted(peer) {
            return;
        }
        let space = self.space();
        let expected = Introduction::new(space.id().as_hash(), peer, &self.inner.node.id());
        if introduction.is(&expected)
            && self.inner.node.may_write(peer)
            && space.role_of(peer).await >= Some(Role::Writer)
        {
            self.apply(edge_row(peer), Record::Edge);
        }
    }
}

#[cfg(test)]
mod tests {
    use aether_crdt::{Mode, Spaces};
    use aether_mesh::{Node, Preset, identity::peer_id};

    use super::*;
    use crate::{EdgeCache, Options};

    #[tokio::test]
    async fn only_a_writer_with_the_ticket_is_trusted() {
        // In a private mesh, the callers would be outsiders, since they never connect.
        let node = Node::builder(Preset::Local).mesh("introductions").spawn().await.unwrap();
        let spaces = Spaces::open(&node).await.unwrap();
        let space = spaces.create_as("shop", Mode::Granted).await.unwrap();
        let cache = EdgeCache::new(Options::default());
        let (edge, _guard) = Edge::open(&node, &space, cache).await.unwrap();
        let key = |byte| aether_core::SecretKey::from_bytes([byte; 32]).public();
        let [writer, reader, stranger] = [1, 2, 3].map(|byte| peer_id(&key(byte)));
        space.grant(&writer, Role::Writer).await.unwrap();
        space.grant(&reader, Role::Reader).await.unwrap();

        let id = space.id();
        let id = id.as_hash();
        let me = node.id();
        for (caller, introduction, is_trusted) in [
            (stranger, Introduction::new(id, &stranger, &me), false),
            (reader, Introduction::new(id, &reader, &me), false),
            (writer, Introduction::new(&Hash::from_bytes([0; 32]), &writer, &me), false),
            (writer, Introduction::new(id, &reader, &me), false),
            (writer, Introduction::new(id, &writer, &reader), false),
            (writer, Introduction::new(id, &me, &writer), false),
            (writer, Introduction::new(id, &writer, &me), true),
        ] {
            edge.on_introduction(&caller, &introduction).await;
            assert_eq!(edge.state().is_trusted(&caller), is_trusted);
        }
    }
}
