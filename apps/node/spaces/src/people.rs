//! People, their devices, and the keepers of their spaces.

pub mod cli;
pub(crate) mod commands;
pub mod config;
mod routes;

use std::collections::BTreeMap;

use aether_crdt::{NodeKind, People};
use aether_mesh::{Multiaddr, Node, PeerId};
use aether_node_api::diagnosis::Finding;
use aether_node_frame::{
    feature::Feature,
    findings::{info, limited, problem},
    server::{self, Routes},
};
use futures::future::{BoxFuture, FutureExt as _};

type Api = server::Api<PeopleFeature>;

pub(crate) struct PeopleFeature {
    pub(crate) people: People,
    pub(crate) node: Node,
}

impl Feature for PeopleFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        async {
            let warnings = self.people.warnings();
            let mut all: Vec<_> =
                warnings.iter().map(|says| problem("person", says, None)).collect();
            all.extend(self.check_keepers().await);
            limited(all, "aether person show")
        }
        .boxed()
    }
}

impl PeopleFeature {
    /// Says so if the words wouldn't bring back what this device writes now.
    async fn check_keepers(&self) -> Option<Finding> {
        let mut keepers = self.people.me().filter(|person| !person.spaces.is_empty())?.nodes;
        if keepers.iter().any(|node| node.peer == self.node.id() && node.is_removed) {
            return None;
        }
        keepers.retain(|node| node.kind == NodeKind::Keeper && !node.is_removed);
        if keepers.is_empty() {
            let says = "there is no keeper, so the words recover nothing once all devices are lost";
            return Some(info("person", says, Some("add one: see `aether person link --keeper`")));
        }
        let online = online(&self.node, &self.people).await;
        let is_kept = keepers.iter().any(|keeper| online.contains_key(&keeper.peer));
        let says = "no keeper is connected, so new writes exist only on devices";
        let advice = "start it or, if it has lost its data, remove it and link it again";
        (!is_kept).then(|| problem("person", says, Some(advice)))
    }
}

/// Returns the other nodes that are running, with their addresses: the mesh's members, and the
/// connected outsiders.
async fn online(node: &Node, people: &People) -> BTreeMap<PeerId, Vec<Multiaddr>> {
    let members = node.members().await.unwrap_or_default();
    let outsiders = people.connected_outsiders();
    members.into_iter().map(|member| (member.peer, member.addresses)).chain(outsiders).collect()
}
