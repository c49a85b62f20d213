//! Web apps: folders that the node serves, each at an origin of its own.
//!
//! An app's pages call the API's ordinary routes through a WebSocket, as far as the user has
//! granted them. In reading order: [`registry`], what is stored; [`grants`], what a grant allows;
//! [`origin`], what a page can reach; [`ticket`], how an app gets to other nodes.

pub mod cli;
pub(crate) mod commands;
pub mod config;
mod doctor;
pub mod folder;
mod grants;
mod listener;
mod origin;
mod pins;
mod registry;
mod routes;
mod sharing;
mod ticket;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_crdt::Spaces;
use aether_mesh::{Node, identity};
use aether_node_api::{diagnosis::Finding, problem::Problem};
use aether_node_chains::groups::Groups;
use aether_node_frame::{
    feature::{Endpoint, Feature, Report, Startup},
    server::{self, Routes},
    settings,
};
use axum::http::StatusCode;
use data_encoding::HEXLOWER;
use futures::future::{BoxFuture, FutureExt as _};
use tokio::sync::Mutex;

pub use self::registry::stored_access;
use self::{listener::Sockets, origin::Origins, registry::Registry, sharing::Resources};

type Api = server::Api<AppsFeature>;

/// The name in the wallet's origin, which no app can have.
const WALLET: &str = "wallet";

/// How long the node searches for a peer that has an app's file. Somebody is waiting.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct AppsFeature {
    node: Node,
    registry: Arc<Registry>,
    resources: Resources,
    urls: Urls,
    /// Held by requests that change pins or spaces along with the registry.
    turn: Mutex<()>,
}

impl AppsFeature {
    /// Apps can be granted the routes of the features that are open by now.
    pub(crate) async fn open(
        start: &mut Startup<'_>,
        spaces: &Spaces,
        groups: &Groups,
    ) -> anyhow::Result<Self> {
        let registry = Arc::new(Registry::open(&start.settings.node.data)?);
        let api: settings::Api = start.settings.section()?;
        let sockets = Sockets::bind(&start.settings.section()?, start.listeners).await?;
        let urls = Urls {
            scheme: if api.is_tls() { "https" } else { "http" },
            public: sockets.urls.clone(),
            needs_invite: api.auth == settings::Auth::Token,
        };
        let origins = Arc::new(Origins::new(start, Arc::clone(&registry), urls.clone())?);
        start.server.mount_hosts(origin::is_for_app, origins.local_router());
        sockets.serve(&origins, start.listeners);
        let resources = Resources { spaces: spaces.clone(), groups: groups.clone() };
        Ok(Self { node: start.node.clone(), registry, resources, urls, turn: Mutex::default() })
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

/// Where browsers find apps.
#[derive(Clone)]
struct Urls {
    /// The API's scheme.
    scheme: &'static str,
    /// The origins of the listeners for visitors, by app.
    public: BTreeMap<String, String>,
    /// Whether an invite is needed at the API's port too, since reaching it proves nothing.
    needs_invite: bool,
}

impl Urls {
    /// Returns an origin at the API's port. That port is taken from the `Host` of a request, so
    /// that it is right through a tunnel too.
    fn local(&self, app: Option<&str>, host: &str) -> String {
        let port = host.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        let label = app.map(|app| format!("{app}.")).unwrap_or_default();
        format!("{}://{label}localhost{port}", self.scheme)
    }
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
