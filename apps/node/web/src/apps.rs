//! Web apps: folders that the node serves, each at an origin of its own.
//!
//! An app's pages call the API's ordinary routes through a WebSocket, as far as the user has
//! granted them. In reading order: [`registry`], what is stored; [`grants`], what a grant allows;
//! [`origin`], what a page can reach; [`ticket`], [`following`] and [`peers`], how an app gets to
//! other nodes; [`edge`], how visitors reach a node at home; [`door`], what they may use without
//! an invite.

mod authorship;
pub mod cli;
pub(crate) mod commands;
pub mod config;
mod doctor;
mod door;
mod edge;
pub mod folder;
mod following;
pub mod grants;
mod guests;
mod hints;
pub mod link;
mod listener;
mod origin;
mod own_user;
mod peers;
mod pins;
mod registry;
mod releases;
mod rosters;
mod routes;
mod sharing;
mod template;
pub mod ticket;
pub mod urls;
mod visitors;

use std::{ops::Deref, sync::Arc, time::Duration};

use aether_crdt::Spaces;
use aether_mesh::{Node, identity};
use aether_node_api::{diagnosis::Finding, problem::Problem};
use aether_node_chains::groups::Groups;
use aether_node_frame::{
    feature::{Endpoint, Feature, Report, Startup},
    server::{self, Listeners, Routes},
    settings,
};
use axum::http::StatusCode;
use data_encoding::HEXLOWER;
use futures::future::{BoxFuture, FutureExt as _};
use tokio::sync::Mutex;

pub use self::registry::stored_access;
use self::{
    config::AppsSettings, listener::Sockets, origin::Origins, pins::Pin, registry::Registry,
    sharing::Resources, urls::Urls, visitors::Visitors,
};

type Api = server::Api<AppsFeature>;

/// The name in the wallet's origin, which no app can have.
const WALLET: &str = "wallet";

/// How long the node searches for a peer that has an app's file. Somebody is waiting.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct AppsFeature(Arc<AppHost>);

/// What the routes, the origins and the tasks of apps share.
pub(crate) struct AppHost {
    node: Node,
    registry: Registry,
    resources: Resources,
    urls: Urls,
    visitors: Visitors,
    shares: peers::Shares,
    /// Held by requests that change pins or spaces along with the registry.
    turn: Mutex<()>,
}

impl Deref for AppsFeature {
    type Target = AppHost;

    fn deref(&self) -> &AppHost {
        &self.0
    }
}

impl AppsFeature {
    /// Apps can be granted the routes of the features that are open by now.
    pub(crate) async fn open(
        start: &mut Startup<'_>,
        spaces: &Spaces,
        groups: &Groups,
    ) -> anyhow::Result<Self> {
        let settings: AppsSettings = start.settings.section()?;
        let api: settings::Api = start.settings.section()?;
        let sockets = Sockets::bind(&settings, start.listeners).await?;
        let urls = Urls {
            scheme: if api.is_tls() { "https" } else { "http" },
            public: sockets.urls.clone(),
            edge: settings.edge().map_err(anyhow::Error::msg)?.map(edge::EdgeLink::new),
            needs_invite: api.auth == settings::Auth::Token,
            has_local_guests: start.settings.node.preset == settings::Preset::Local,
        };
        let host = Arc::new(AppHost {
            node: start.node.clone(),
            registry: Registry::open(&start.settings.node.data, |app| {
                Pin::Published.list(&start.node.blobs(), app).pop()
            })?,
            resources: Resources { spaces: spaces.clone(), groups: groups.clone() },
            urls,
            visitors: Visitors::open(start.node)?,
            shares: peers::Shares::default(),
            turn: Mutex::default(),
        });
        aether_node_spaces::user_ids::check_layout(start.node)?;
        if let Err(problem) = origin::writes::settle_interrupted(&host).await {
            tracing::warn!(error = problem.detail, "failed to settle the quotas of visitors");
        }
        let origins = Arc::new(Origins::new(start, Arc::clone(&host))?);
        start.server.mount_hosts(origin::is_for_app, origins.local_router());
        edge::pass_visitors_on(start, &settings, sockets.tls.clone()).await?;
        edge::take_visitors(&host, &origins, start.listeners).await?;
        peers::start(&host, start.listeners).await?;
        following::start(&host, start.listeners).await?;
        run_until_stop(start.listeners, rosters::keep_current(Arc::clone(&host)));
        sockets.serve(&origins, start.listeners);
        Ok(Self(host))
    }
}

impl Feature for AppsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn report(&self) -> BoxFuture<'_, Report> {
        let endpoint = |url| Endpoint { protocol: "app", url, resource: None };
        let endpoints = self.urls.public.values().cloned().map(endpoint).collect();
        async { Report { endpoints, ..Report::default() } }.boxed()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        async { self.registry.read(|apps| doctor::diagnose(apps, &self.urls, &self.node)) }.boxed()
    }
}

/// Runs a task until the node is told to stop.
fn run_until_stop(listeners: &mut Listeners, task: impl Future<Output = ()> + Send + 'static) {
    let stop = listeners.stop();
    listeners.spawn(async {
        tokio::select! {
            () = task => {}
            () = stop => {}
        }
    });
}

fn invalid(why: impl ToString) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why)
}

fn forbidden(why: impl ToString) -> Problem {
    Problem::new(StatusCode::FORBIDDEN, why)
}

/// Returns 128 random bits in hexadecimal.
fn random_id() -> Result<String, Problem> {
    Ok(HEXLOWER.encode(&identity::generate().map_err(Problem::busy)?.to_bytes()[..16]))
}
