//! MapReduce jobs.
//!
//! The command line splits local input, and signs the job with the person's [`key`]. The node only
//! passes the signed job on, so an API token never becomes a shell.

pub mod cli;
pub mod commands;
pub mod config;
mod doctor;
pub mod key;
mod routes;

use std::{fs, io};

use aether_jobs::{Config, Jobs};
use aether_node_api::{diagnosis::Finding, replication::OnlyCopy};
use aether_node_frame::{
    feature::{Departure, Feature, Startup, StopStage},
    server::{self, Routes},
};
use aether_queue::BrokerSlot;
use anyhow::Context as _;
use futures::future::{BoxFuture, FutureExt as _};

use self::config::JobsSettings;

type Api = server::Api<JobsFeature>;

pub(crate) struct JobsFeature {
    jobs: Jobs,
    pub(crate) config: Config,
    pub(crate) slot: BrokerSlot,
}

impl JobsFeature {
    pub(crate) async fn open(start: &Startup<'_>, slot: BrokerSlot) -> anyhow::Result<Self> {
        let config = start.settings.section::<JobsSettings>()?.for_node(start.settings)?;
        // Tasks that were running when the node crashed have left their files.
        let scratch = &config.engine.scratch;
        if let Err(error) = fs::remove_dir_all(scratch)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, folder = %scratch.display(), "failed to delete old task files");
        }
        for problem in doctor::local_problems(&config) {
            tracing::warn!("{}: {}", problem.says, problem.advice.unwrap_or_default());
        }
        let jobs = Jobs::start(start.node, slot.clone(), config.clone()).await;
        Ok(Self { jobs: jobs.context("failed to start serving jobs")?, config, slot })
    }
}

impl Feature for JobsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        doctor::diagnose(&self.jobs, &self.config).boxed()
    }

    fn only_copies(&self, departure: Departure) -> BoxFuture<'_, Vec<OnlyCopy>> {
        let result = |job| {
            let advice = format!(
                "start another worker that allows the job's key, or run `aether job result {job} \
                 --out PATH` and `aether job delete {job}`"
            );
            OnlyCopy::new(format!("the result of job {job}"), advice)
        };
        async move {
            if departure == Departure::Retirement {
                self.jobs.retire();
            }
            match self.jobs.only_copies(departure.patience()).await {
                Ok(jobs) => jobs.into_iter().map(result).collect(),
                Err(error) => {
                    let what = "results of jobs, as far as this node knows";
                    vec![OnlyCopy::new(what, error.to_string())]
                }
            }
        }
        .boxed()
    }

    fn stop(&self, stage: StopStage) -> BoxFuture<'_, ()> {
        async move {
            if stage == StopStage::Close {
                self.jobs.shutdown().await;
            }
        }
        .boxed()
    }
}
