//! Traces, exported by OTLP.

pub(crate) mod config;

use crate::{
    feature::{Feature, Startup},
    server::{Routes, Tag},
};

const TAG: Tag = Tag::new("traces", "Traces, exported by OTLP.");

pub(crate) struct TracesFeature;

impl TracesFeature {
    pub(crate) async fn open(_start: &mut Startup<'_>) -> anyhow::Result<Self> {
        std::future::ready(Ok(Self)).await
    }
}

impl Feature for TracesFeature {
    fn routes(&self) -> Routes<Self> {
        Routes::new(&TAG)
    }
}
