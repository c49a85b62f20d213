//! Traces: spans for the HTTP API, and an exporter of all the process's spans by OTLP.
//!
//! The libraries record their own spans through [`aether_mesh::traces`]. Without an endpoint
//! nothing is recorded, but contexts are still passed on.
//!
//! # The spans of a node
//!
//! - A route of the HTTP API, such as `GET /v1/status`, and a method such as `etcd Put`. They end
//!   when the response begins.
//! - `edge GET` for a visitor's request, with `origin GET` for a miss and `edge lookup` on both
//!   edges.
//! - `SERVICE/ENDPOINT`, on the caller and on the instance. One client span covers all attempts.
//! - `kv read` and `kv write`, and `raft submit` and `group submit` until the command is applied.
//! - `push QUEUE`, and `process QUEUE` for one attempt of a Rust `Worker`.
//! - `push QUEUE`, `publish STREAM` and `request SERVICE.ENDPOINT` through NATS.
//! - `publish TOPIC`, and `receive TOPIC` for each subscriber of the API.

pub mod config;
mod exporter;
mod middleware;
mod otlp;
mod progress;

use std::{sync::Arc, time::Duration};

use aether_mesh::traces;
use aether_node_api::diagnosis::Finding;
use aether_node_frame::{
    feature::{Feature, Startup, StopStage},
    server::{Routes, Tag},
};
use aether_task::JoinSet;
use futures::future::{BoxFuture, FutureExt as _};
use tokio::{
    sync::{Mutex, watch},
    time::timeout,
};

use self::{config::TracesSettings, exporter::Exporter, progress::Progress};

const TAG: Tag = Tag::new("traces", "Traces, exported by OTLP.");

/// How long a stopping node waits for the collector to take the last spans.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct TracesFeature(Option<Export>);

/// The running exporter.
struct Export {
    progress: Arc<Progress>,
    is_stopping: watch::Sender<bool>,
    task: Mutex<JoinSet<()>>,
}

impl TracesFeature {
    #[expect(clippy::unused_async, reason = "the program opens its features alike")]
    pub(crate) async fn open(start: &mut Startup<'_>) -> anyhow::Result<Self> {
        start.server.wrap(middleware::wrap);
        let settings: TracesSettings = start.settings.section()?;
        let Some(url) = settings.url().map_err(anyhow::Error::msg)? else { return Ok(Self(None)) };
        let sink = traces::install(settings.options())?;
        let progress = Progress::register(start.node.metrics(), url, sink.clone());
        let (is_stopping, stopping) = watch::channel(false);
        let resource = otlp::resource(&settings.service_name, start.node.id());
        let exporter = Exporter::new(&settings, resource, Arc::clone(&progress), stopping)?;
        let mut task = JoinSet::new();
        task.spawn(exporter.run(sink));
        Ok(Self(Some(Export { progress, is_stopping, task: Mutex::new(task) })))
    }
}

impl Feature for TracesFeature {
    fn routes(&self) -> Routes {
        Routes::new(&TAG)
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        async { self.0.iter().map(|export| export.progress.finding()).collect() }.boxed()
    }

    fn stop(&self, stage: StopStage) -> BoxFuture<'_, ()> {
        async move {
            let Some(export) = self.0.as_ref().filter(|_| stage == StopStage::Close) else {
                return;
            };
            export.is_stopping.send_replace(true);
            if timeout(FLUSH_TIMEOUT, export.task.lock().await.join_next()).await.is_err() {
                tracing::warn!("timed out exporting the last spans: the collector is too slow");
            }
        }
        .boxed()
    }
}
