//! Reports what the node's cluster has yet to found.

use std::sync::Arc;

use aether_node_api::diagnosis::Finding;
use aether_node_frame::{
    feature::{Feature, Report},
    founding::{Founding, Pending},
    server::{Routes, Tag},
};
use futures::future::{BoxFuture, FutureExt as _};

const TAG: Tag = Tag::of_resources("cluster", "Founding from settings.");

pub(crate) struct ClusterFeature(pub(crate) Arc<Founding>);

impl Feature for ClusterFeature {
    fn routes(&self) -> Routes {
        Routes::new(&TAG)
    }

    fn report(&self) -> BoxFuture<'_, Report> {
        let failure = |_| "waiting for the cluster's members: see `aether doctor`".to_owned();
        let failures = self.0.pending().map(failure).into_iter().collect();
        async { Report { failures, ..Report::default() } }.boxed()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        let finding = |Pending { labels, why }| Finding {
            about: "cluster".to_owned(),
            hinders: true,
            critical: false,
            says: format!("not founded or joined yet: {}; {why}", labels.join(", ")),
            advice: Some(
                "start all of cluster.members with the same [cluster] settings, and with seeds \
                 by which they find each other"
                    .to_owned(),
            ),
        };
        async move { self.0.pending().map(finding).into_iter().collect() }.boxed()
    }

    /// The founding holds handles of Raft groups.
    fn outlives_node(&self) -> bool {
        true
    }
}
