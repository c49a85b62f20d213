//! A scrape: the node's registry, followed by the program's readings.

use std::sync::Arc;

use aether_listener::tls::Certificates;
use aether_mesh::{Closed, Node};
use aether_node_api::problem::Problem;
use aether_node_frame::feature::{Exporter, Features, Startup};
use aether_task::spawn_blocking;
use axum::{
    http::{HeaderMap, header},
    response::{IntoResponse as _, Response},
};
use futures::future::{BoxFuture, FutureExt as _};
use sysinfo::System;
use tokio::sync::Mutex;

use super::{process, readings::Readings, replicas, text::Format};

/// The last line of the OpenMetrics text format.
const EOF: &str = "# EOF\n";

pub(super) struct Scraper {
    node: Node,
    features: Features,
    certificates: Certificates,
    /// Locked while a scrape blocks a thread, so that any number of clients block only one.
    system: Arc<Mutex<System>>,
}

impl Scraper {
    pub(super) fn new(start: &Startup<'_>) -> Self {
        Self {
            node: start.node.clone(),
            features: start.features.clone(),
            certificates: start.listeners.certificates.clone(),
            system: Arc::new(Mutex::new(System::new())),
        }
    }

    /// Returns all metrics in the OpenMetrics text format.
    pub(super) async fn scrape(&self) -> Result<String, Closed> {
        let mut system = Arc::clone(&self.system).lock_owned().await;
        let node = self.node.clone();
        let features = self.features.clone();
        let certificates = self.certificates.clone();
        let read = spawn_blocking(move || {
            let mut readings = Readings::default();
            process::process(&mut system, &mut readings);
            process::memory(&node, &mut readings);
            process::storage(node.store(), &mut readings);
            process::credentials(&node, &certificates, &mut readings);
            replicas::stores(&features, &mut readings);
            (node.metrics().encode(), readings)
        });
        let (mut text, mut readings) = read.await.map_err(|_| Closed)?;
        replicas::raft(&self.node, &self.features, &text, &mut readings).await;
        let has_spaces = replicas::spaces(&self.features, &mut readings).await;
        let has_groups = replicas::groups(&self.node, &self.features, &mut readings).await;
        readings.set("aether_scrape_complete", has_spaces && has_groups);
        text.truncate(text.strip_suffix(EOF).map_or(text.len(), str::len));
        Ok(text + &readings.into_text())
    }
}

impl Exporter for Scraper {
    fn export<'a>(&'a self, request: &'a HeaderMap) -> BoxFuture<'a, Result<Response, Problem>> {
        async {
            let format = Format::asked_by(request);
            let headers = [(header::CONTENT_TYPE, format.content_type()), (header::VARY, "accept")];
            Ok((headers, format.convert(self.scrape().await?)).into_response())
        }
        .boxed()
    }
}
