//! The dashboard's pages.

use crate::{
    feature::Feature,
    server::{Routes, Tag},
};

const TAG: Tag = Tag::new("dashboard", "The dashboard's pages.");

pub(crate) struct DashboardFeature;

impl Feature for DashboardFeature {
    fn routes(&self) -> Routes<Self> {
        Routes::new(&TAG)
    }
}
