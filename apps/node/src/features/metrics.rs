//! Metrics, their last hour, and the port for monitoring.

pub(crate) mod config;
pub(crate) mod types;

use crate::{
    feature::{Feature, Startup},
    server::{Routes, Tag},
};

const TAG: Tag = Tag::new("metrics", "Metrics, their last hour, and the port for monitoring.");

pub(crate) struct MetricsFeature;

impl MetricsFeature {
    pub(crate) async fn open(_start: &mut Startup<'_>) -> anyhow::Result<Self> {
        std::future::ready(Ok(Self)).await
    }
}

impl Feature for MetricsFeature {
    fn routes(&self) -> Routes<Self> {
        Routes::new(&TAG)
    }
}
