//! Backups of a whole node: `aether backup`.
//!
//! The crate `aether-backup` has the archive. This module adds the commands, the route, encryption,
//! and the list of whom a restore lets in again.

mod access;
pub mod cli;
pub mod commands;
mod routes;

use std::path::PathBuf;

use aether_mesh::Node;
use aether_node_api::{diagnosis::Finding, replication::ReplicationKind};
use aether_node_frame::{
    feature::{Feature, Features, Startup},
    replication::{Replicated, Subject},
    server::{self, Routes},
};
use futures::future::{BoxFuture, FutureExt as _};

type Api = server::Api<BackupFeature>;

pub(crate) struct BackupFeature {
    node: Node,
    data: PathBuf,
    /// The features that were opened earlier, for their replicas.
    features: Features,
}

impl BackupFeature {
    pub(crate) fn new(start: &Startup<'_>) -> Self {
        let data = start.settings.node.data.clone();
        Self { node: start.node.clone(), data, features: start.features.clone() }
    }

    /// Explains a Raft group that knows this node only as it was before a restore.
    fn lost_vote(&self, replica: &dyn Replicated) -> Option<Finding> {
        let status = replica.raft_status().filter(|status| status.has_lost_vote())?;
        let subject = Subject::new(replica.cluster(), &self.node);
        let recover = subject.command("recover", "");
        let advice = match status.membership.members().count() {
            1 => format!("it was the only member: run {recover}"),
            _ => format!(
                "it rejoins by itself once a majority of the voters runs without it; if they are \
                 lost or restored too, run {recover} on one node, and join the others"
            ),
        };
        let about = match subject.kind.id {
            ReplicationKind::Shardmap => "map",
            id => id.as_str(),
        };
        Some(Finding {
            about: about.to_owned(),
            hinders: true,
            critical: false,
            key: None,
            says: format!(
                "this node has no vote in the {} {:?}, because its data was restored or lost",
                subject.kind, subject.name
            ),
            advice: Some(advice),
        })
    }
}

impl Feature for BackupFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        async {
            let replicas = self.features.report().await.replicas;
            replicas.iter().filter_map(|replica| self.lost_vote(&**replica)).collect()
        }
        .boxed()
    }
}
