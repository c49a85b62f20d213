//! The dashboard's pages. They are static and load all data from the API, which enforces access, so
//! the pages themselves require no role. Their source is in `apps/web/pages/dashboard`.

use aether_node_chains::ledgers::explorer::{CSS, HTML, JAVASCRIPT, STYLE, page};
use aether_node_frame::{
    feature::Feature,
    server::{Routes, Tag},
};
use axum::{Router, routing::get};

const TAG: Tag = Tag::new("dashboard", "The dashboard's pages.");

const INDEX: &str = include_str!("../../../web/pages/dashboard/index.html");
const OWN_STYLE: &str = include_str!("../../../web/built/dashboard.css");
const SCRIPT: &str = include_str!("../../../web/built/dashboard.js");

pub(crate) struct DashboardFeature;

impl Feature for DashboardFeature {
    fn routes(&self) -> Routes {
        let pages = Router::new()
            .route("/", get(async || page(HTML, INDEX)))
            .route("/dashboard/shared.css", get(async || page(CSS, STYLE)))
            .route("/dashboard/dashboard.css", get(async || page(CSS, OWN_STYLE)))
            .route("/dashboard/dashboard.js", get(async || page(JAVASCRIPT, SCRIPT)));
        Routes::new(&TAG).pages("/", pages)
    }
}
