//! The whole mesh, as gathered from its nodes.
//!
//! There is one mechanism: a node answers a peer's request for one of its own read-only routes.
//! Only a request to the API causes such requests, so nothing is sent while nobody looks.
//!
//! | file | job |
//! |---|---|
//! | `allowed.rs` | the routes that may be asked for |
//! | `wire.rs`, `responder.rs` | the stream protocol, and who is answered |
//! | `report.rs` | what a node says about its process and its links |
//! | `task.rs` | asks the nodes, and owns the state of the next three |
//! | `cache.rs`, `roll.rs`, `history.rs` | their answers, the known nodes, and the events |
//! | `view.rs`, `links.rs`, `problems.rs` | pure functions from that state to the overview |
//!
//! All callers share the answers. A condition or concern of a replica counts as one problem,
//! however many nodes report it, and so do findings that differ only in their figures. New leaders,
//! and problems that begin and end, are noticed only while somebody is looking.
//!
//! A one-way cut is found by comparing how long each end has been silent. To a node at one end, a
//! delay of several seconds looks the same, and so does a two-way cut that other nodes don't share.

mod allowed;
mod cache;
pub mod config;
mod history;
mod links;
mod problems;
mod report;
mod responder;
mod roll;
mod routes;
mod task;
mod view;
mod wire;

use std::sync::Arc;

use aether_node_frame::{
    feature::{Feature, Startup},
    server::{self, Routes},
    settings::Sources,
};
use futures::future::{BoxFuture, FutureExt as _};
use tokio::sync::watch;

use self::{
    report::ReportFeature,
    responder::{Policy, Responder},
    task::Gatherer,
};

type Api = server::Api<OverviewFeature>;

pub(crate) struct OverviewFeature {
    gatherer: Gatherer,
    policy: watch::Sender<Policy>,
}

impl OverviewFeature {
    /// Peers can be answered only with routes that are mounted by now.
    pub(crate) async fn open(start: &mut Startup<'_>) -> anyhow::Result<Self> {
        start.add(ReportFeature::new());
        let policy = watch::Sender::new(Policy::read(start.settings)?);
        let responder = Arc::new(Responder {
            node: start.node.clone(),
            routes: start.server.unguarded(),
            secret: start.founding.settings.secret(),
            policy: policy.subscribe(),
        });
        let incoming = start.node.accept_streams(wire::STREAM).await?;
        start.listeners.spawn(Arc::clone(&responder).serve(incoming, start.listeners.stop()));
        let gatherer = Gatherer::start(responder, &start.founding, start.listeners);
        Ok(Self { gatherer, policy })
    }
}

impl Feature for OverviewFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn reloads(&self, key: &str) -> bool {
        key.starts_with("dashboard.")
    }

    fn reload<'a>(&'a self, settings: &'a Sources) -> BoxFuture<'a, anyhow::Result<()>> {
        async {
            self.policy.send_replace(Policy::read(settings)?);
            Ok(())
        }
        .boxed()
    }
}
