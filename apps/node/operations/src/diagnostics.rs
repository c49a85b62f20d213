//! The audit log, the level of the log, and debug bundles.
//!
//! - [`audit`]: which requests are recorded, and the files that they go to.
//! - [`level`], [`recent`]: the log's filter, and its last lines.
//! - [`bundle`]: the archive that the command line makes from routes. [`survey`] is what it learns
//!   of the node's machine, and [`redact`] keeps secrets out of it.

mod audit;
mod bundle;
pub mod cli;
pub(crate) mod commands;
pub mod config;
pub mod level;
pub mod recent;
mod redact;
mod routes;
mod survey;

use std::path::PathBuf;

use aether_node_api::{diagnosis::Finding, diagnostics::DebugSetting};
use aether_node_frame::{
    feature::{Feature, Startup, StopStage},
    server::{self, Routes},
};
use anyhow::Context as _;
use axum::middleware;
use futures::future::{BoxFuture, FutureExt as _};

use self::{
    audit::Audit,
    config::{AuditLevel, AuditSettings},
    redact::Redactor,
};

type Api = server::Api<DiagnosticsFeature>;

pub(crate) struct DiagnosticsFeature {
    audit: Audit,
    data: PathBuf,
    /// The settings that the node started with, without their secrets.
    settings: Vec<DebugSetting>,
    redactor: Redactor,
}

impl DiagnosticsFeature {
    #[expect(clippy::unused_async, reason = "features are opened alike")]
    pub(crate) async fn open(start: &mut Startup<'_>) -> anyhow::Result<Self> {
        let data = start.settings.node.data.clone();
        let settings: AuditSettings = start.settings.section()?;
        let audit = Audit::start(&data, &settings).context("failed to start the audit log")?;
        audit.register_metrics(start.node);
        if settings.level != AuditLevel::Off {
            let layer = middleware::from_fn_with_state(audit.clone(), audit::requests::record);
            start.server.wrap(|router| router.layer(layer));
        }
        start.listeners.spawn(level::expire_until(start.listeners.stop()));
        let redactor = Redactor::new(start.settings.secrets());
        Ok(Self { audit, data, settings: survey::settings(start.settings, &redactor)?, redactor })
    }
}

impl Feature for DiagnosticsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        async { self.audit.finding().into_iter().collect() }.boxed()
    }

    fn stop(&self, stage: StopStage) -> BoxFuture<'_, ()> {
        async move {
            if stage == StopStage::Close {
                self.audit.flush().await;
            }
        }
        .boxed()
    }
}
