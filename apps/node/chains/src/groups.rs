//! Groups: nodes that agree on an order of changes, even if some of them are malicious.
//!
//! Each group runs an [`Application`]: the registry, or one that another feature provides.

mod application;
pub mod cli;
pub mod commands;
pub mod config;
mod dev;
mod entry;
mod error;
mod founded;
pub mod health;
mod manager;
mod recoverable;
mod registry;
pub mod routes;

use std::sync::Arc;

use aether_consensus::Options;
pub(crate) use aether_light::{ProofFile, Proved};
use aether_node_frame::{
    feature::{Feature, Report, Startup, StopStage},
    replication::Replicated,
    server::{self, Routes},
};
use aether_registry::RegistryInit;
use anyhow::Context as _;
use futures::future::{BoxFuture, FutureExt as _};

pub(crate) use self::{
    application::{Application, BallotResult, ElectiveMember, Member},
    dev::DevFolder,
    entry::GroupEntry,
    recoverable::Recoverable,
    registry::RegistryApplication,
    routes::{archive::octets, found, items::with_deadline, submit_problem},
};
pub use self::{health::GROUP, manager::Groups, routes::group_problem};

type Api = server::Api<GroupsFeature>;

pub struct GroupsFeature {
    pub groups: Groups,
}

impl GroupsFeature {
    /// Reopens the node's groups, each with the first of `applications` that recognizes it.
    pub async fn open(
        start: &mut Startup<'_>,
        applications: Vec<Arc<dyn Application>>,
    ) -> anyhow::Result<Self> {
        let settings: config::Groups = start.settings.section()?;
        let options = Options { archives: settings.archive, ..Options::default() };
        let groups = Groups::open(start.node, options, applications).await;
        let groups = groups.context("failed to open the groups")?;
        for name in &start.founding.settings.groups {
            let application = RegistryInit::default().encode();
            groups.found(&start.founding, &GROUP, name, application, |_| None).await?;
        }
        start.listeners.spawn(groups.clone().run(start.listeners.stop()));
        Ok(Self { groups })
    }
}

impl Feature for GroupsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn report(&self) -> BoxFuture<'_, Report> {
        async {
            let groups = self.groups.list().await.into_iter();
            let replicas = groups.map(|group| Box::new(group) as Box<dyn Replicated>).collect();
            Report { replicas, ..Report::default() }
        }
        .boxed()
    }

    fn stop(&self, stage: StopStage) -> BoxFuture<'_, ()> {
        async move {
            if stage == StopStage::Close {
                self.groups.shutdown().await;
            }
        }
        .boxed()
    }
}
