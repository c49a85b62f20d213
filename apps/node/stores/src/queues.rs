//! The broker: task queues and streams, with listeners for NATS, Faktory and beanstalkd.

mod broker;
pub mod cli;
pub(crate) mod commands;
pub mod config;
mod doctor;
pub(crate) mod listeners;
pub(crate) mod routes;

use aether_node_api::{diagnosis::Finding, queues::DEFAULT_BROKER};
use aether_node_frame::{
    feature::{Endpoint, Feature, Report, Startup},
    server::{self, Routes},
};
use aether_queue::{Broker, BrokerSlot};
use anyhow::Context as _;
use futures::future::{BoxFuture, FutureExt as _};

use crate::raft::Registry;

type Api = server::Api<QueuesFeature>;

pub struct QueuesFeature {
    /// The node's broker. A node has at most one.
    brokers: Registry<Broker>,
    /// That broker, for the features that build on it.
    pub slot: BrokerSlot,
    endpoints: Vec<Endpoint>,
}

impl QueuesFeature {
    pub async fn open(start: &mut Startup<'_>) -> anyhow::Result<Self> {
        let settings: config::Queue = start.settings.section()?;
        let slot = BrokerSlot::default();
        let observer = listeners::follow_broker(start.node, slot.clone(), settings.gateway);
        let brokers = Registry::open_observed(start.node, start.raft_kinds, observer).await;
        let brokers = brokers.context("failed to open the broker")?;
        if start.founding.settings.broker {
            brokers.found(&start.founding, DEFAULT_BROKER).await?;
        }
        let endpoints = listeners::listen(start, &slot, &settings).await?;
        Ok(Self { brokers, slot, endpoints })
    }
}

impl Feature for QueuesFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn report(&self) -> BoxFuture<'_, Report> {
        let replicas = self.brokers.replicas();
        async { Report { replicas, endpoints: self.endpoints.clone(), ..Report::default() } }
            .boxed()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        doctor::diagnose(&self.brokers).boxed()
    }

    /// Dropping a Raft group's last handle closes the group at once, before this node could
    /// transfer leadership.
    fn outlives_node(&self) -> bool {
        true
    }
}
