//! Pipelines over the broker's streams. They have the settings and the keys of jobs.

pub mod cli;
pub(crate) mod commands;
pub mod csv;
mod routes;
mod types;

use std::time::Duration;

use aether_jobs::pipelines::{PipelineStatus, Pipelines, Warning};
use aether_mesh::Node;
use aether_node_api::diagnosis::Finding;
use aether_node_frame::{
    feature::{Feature, StopStage},
    findings::is_brief,
    server::{self, Routes},
};
use futures::future::{BoxFuture, FutureExt as _};
use tokio::time::timeout;

use crate::jobs::JobsFeature;

type Api = server::Api<PipelinesFeature>;

/// How long the doctor waits for the broker, which has its own finding if it doesn't answer.
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct PipelinesFeature {
    pipelines: Pipelines,
}

impl PipelinesFeature {
    pub(crate) fn open(node: &Node, jobs: &JobsFeature) -> anyhow::Result<Self> {
        Ok(Self { pipelines: Pipelines::start(node, jobs.slot.clone(), jobs.config.clone())? })
    }
}

fn finding(status: PipelineStatus) -> Option<Finding> {
    let name = &status.pipeline.name;
    let part = status.parts.iter().max_by_key(|part| part.state)?;
    let mut advice = format!("see `aether pipeline status {name}`");
    let mut hinders = true;
    let says = if let Some(reason) = &part.reason {
        format!("pipeline {name} is {}: {}", part.state, reason.lines().next()?)
    } else {
        let warnings = status.parts.iter().filter_map(|part| part.warning.as_ref());
        // A row may be data although its label is that of totals.
        let is_doubt = |warning: &Warning| matches!(warning, Warning::CountsTotals(_));
        let rank = |warning: &&Warning| (is_doubt(warning), **warning == Warning::FiltersAll);
        let warning = warnings.min_by_key(rank)?;
        // Without windows it may be an alarm, which has had no cause.
        let is_alarm = *warning == Warning::FiltersAll && status.pipeline.window.is_none();
        hinders = !is_alarm && !is_doubt(warning);
        if let Warning::RejectsAll(_) = warning {
            advice = format!("see why with `aether pipeline tail {name} --rejected`");
        }
        format!("pipeline {name} {warning}")
    };
    Some(Finding {
        about: "pipeline".into(),
        hinders,
        critical: false,
        key: None,
        says,
        advice: Some(advice),
    })
}

impl Feature for PipelinesFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        async {
            // Only the members that run a pipeline's parts know their state.
            if is_brief() {
                return Vec::new();
            }
            match timeout(DOCTOR_TIMEOUT, self.pipelines.list()).await {
                Ok(Ok(all)) => all.into_iter().filter_map(finding).collect(),
                _ => Vec::new(),
            }
        }
        .boxed()
    }

    fn stop(&self, stage: StopStage) -> BoxFuture<'_, ()> {
        async move {
            if stage == StopStage::Announce {
                self.pipelines.shutdown().await;
            }
        }
        .boxed()
    }
}
