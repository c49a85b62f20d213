//! Metrics, their last hour, and the port for monitoring.
//!
//! The libraries keep their own metrics in the node's registry. A [`scrape`] adds the [`readings`]
//! that only the program can take, and the [`history`] is a scrape every ten seconds. The [`list`]
//! describes every family.

pub mod config;
mod history;
mod list;
mod listener;
mod process;
mod readings;
mod replicas;
mod requests;
mod routes;
mod scrape;
mod text;

use std::sync::Arc;

use aether_node_frame::{
    feature::{Endpoint, Exporter, Feature, Report, Startup},
    server::{self, Routes},
};
use futures::future::{BoxFuture, FutureExt as _};
use tokio::sync::watch;

use self::{config::MetricsSettings, history::History, scrape::Scraper};

type Api = server::Api<MetricsFeature>;

pub(crate) struct MetricsFeature {
    /// Kept here, because `/metrics` refers to it only weakly.
    _exporter: Arc<dyn Exporter>,
    history: watch::Receiver<History>,
    /// The port for monitoring, if there is one.
    endpoint: Option<Endpoint>,
}

impl MetricsFeature {
    pub(crate) async fn open(start: &mut Startup<'_>) -> anyhow::Result<Self> {
        let settings: MetricsSettings = start.settings.section()?;
        requests::count(start.node, start.server);
        let scraper = Arc::new(Scraper::new(start));
        let exporter = Arc::clone(&scraper) as Arc<dyn Exporter>;
        start.features.set_exporter(&exporter);
        let endpoint = match settings.listen {
            Some(address) => Some(listener::listen(address, settings.trust_network, start).await?),
            None => None,
        };
        let (samples, history) = watch::channel(History::default());
        start.listeners.spawn(history::sample(scraper, samples, start.listeners.stop()));
        Ok(Self { _exporter: exporter, history, endpoint })
    }
}

impl Feature for MetricsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn report(&self) -> BoxFuture<'_, Report> {
        let endpoints = self.endpoint.iter().cloned().collect();
        async { Report { endpoints, ..Report::default() } }.boxed()
    }
}
