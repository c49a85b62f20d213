//! The audit log, the level of the log, and debug bundles.

pub(crate) mod cli;
pub(crate) mod commands;
pub(crate) mod config;
pub(crate) mod types;

use crate::{
    feature::{Feature, Startup},
    server::{Routes, Tag},
};

const TAG: Tag = Tag::new("diagnostics", "The audit log, the level of the log, and debug bundles.");

pub(crate) struct DiagnosticsFeature;

impl DiagnosticsFeature {
    pub(crate) async fn open(_start: &mut Startup<'_>) -> anyhow::Result<Self> {
        std::future::ready(Ok(Self)).await
    }
}

impl Feature for DiagnosticsFeature {
    fn routes(&self) -> Routes<Self> {
        Routes::new(&TAG)
    }
}
