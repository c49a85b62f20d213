//! The whole mesh, as gathered from its nodes.

pub(crate) mod config;
pub(crate) mod types;

use crate::{
    feature::{Feature, Startup},
    server::{Routes, Tag},
};

const TAG: Tag = Tag::new("overview", "The whole mesh, as gathered from its nodes.");

pub(crate) struct OverviewFeature;

impl OverviewFeature {
    pub(crate) async fn open(_start: &mut Startup<'_>) -> anyhow::Result<Self> {
        std::future::ready(Ok(Self)).await
    }
}

impl Feature for OverviewFeature {
    fn routes(&self) -> Routes<Self> {
        Routes::new(&TAG)
    }
}
