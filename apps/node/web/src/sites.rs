//! The edge cache: the sites that the node serves, if it is configured to.

pub mod cli;
pub(crate) mod commands;
pub mod config;
mod doctor;
mod host;
mod routes;

use aether_cdn::hosting::SiteHost;
use aether_crdt::Spaces;
use aether_node_api::diagnosis::Finding;
use aether_node_frame::{
    feature::{Endpoint, Feature, Report, Startup, StopStage},
    server::{self, Routes},
    settings::Sources,
};
use futures::future::{BoxFuture, FutureExt as _};

use self::config::SiteSettings;

type Api = server::Api<SitesFeature>;

pub(crate) struct SitesFeature {
    /// `None` unless the node is an edge.
    host: Option<SiteHost>,
}

impl SitesFeature {
    pub(crate) async fn open(start: &mut Startup<'_>, spaces: &Spaces) -> anyhow::Result<Self> {
        let settings = SiteSettings::read(start.settings)?;
        Ok(Self { host: host::start(start.node, spaces, &settings, start.listeners).await? })
    }
}

impl Feature for SitesFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn report(&self) -> BoxFuture<'_, Report> {
        let mut report = Report::default();
        if let Some(host) = &self.host {
            report.failures.extend(host.is_draining().then(|| "the edge is draining".to_owned()));
            if let Some(unready) = host.unready() {
                let failures = match unready.is_replaceable {
                    true => &mut report.failures,
                    false => &mut report.shared_failures,
                };
                failures.push(format!("the edge can't serve: {}", unready.obstacle));
            }
            report.serves_alone = host.can_serve_alone();
            report.endpoints.push(Endpoint {
                protocol: "site",
                url: host.url().to_owned(),
                resource: None,
            });
            report.suggestions = vec!["cdn status", "cdn publish FOLDER"];
        }
        async { report }.boxed()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        async {
            let Some(host) = &self.host else { return Vec::new() };
            doctor::diagnose(host).await
        }
        .boxed()
    }

    fn reloads(&self, key: &str) -> bool {
        self.host.as_ref().is_some_and(|host| host::reloads(host, key))
    }

    fn reload<'a>(&'a self, settings: &'a Sources) -> BoxFuture<'a, anyhow::Result<()>> {
        async {
            let Some(host) = &self.host else { return Ok(()) };
            host::reload(host, &SiteSettings::read(settings)?).await
        }
        .boxed()
    }

    fn stop(&self, stage: StopStage) -> BoxFuture<'_, ()> {
        async move {
            match (&self.host, stage) {
                (Some(host), StopStage::Announce) => host.leave().await,
                (Some(host), StopStage::Drain) => host.stop().await,
                _ => {}
            }
        }
        .boxed()
    }
}
