//! People, their devices, and the keepers of their spaces.

pub mod cli;
pub(crate) mod commands;
pub mod config;
mod routes;

use aether_crdt::{NodeKind, People};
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
}

impl Feature for PeopleFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        let warnings = self.people.warnings();
        let mut all: Vec<_> = warnings.iter().map(|says| problem("person", says, None)).collect();
        if let Some(person) = self.people.me().filter(|person| !person.spaces.is_empty())
            && !person.nodes.iter().any(|node| node.kind == NodeKind::Keeper && !node.is_removed)
        {
            let says = "there is no keeper, so the words recover nothing once all devices are lost";
            all.push(info("person", says, Some("add one: see `aether person link --keeper`")));
        }
        async { limited(all, "aether person show") }.boxed()
    }
}
