//! Reports the notices about the node's cluster.

use std::{collections::BTreeSet, sync::Arc};

use aether_node_api::diagnosis::Finding;
use aether_node_frame::{
    feature::{Feature, Report},
    findings,
    founding::{Founding, Notice},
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
        let failures: BTreeSet<_> = self.0.notices().iter().filter_map(Notice::failure).collect();
        let failures = failures.into_iter().map(str::to_owned).collect();
        async { Report { failures, ..Report::default() } }.boxed()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        let all = self.0.notices().iter().map(Notice::finding).collect();
        async { findings::limited(all, "aether status") }.boxed()
    }

    /// The founding holds handles of Raft groups.
    fn outlives_node(&self) -> bool {
        true
    }
}
