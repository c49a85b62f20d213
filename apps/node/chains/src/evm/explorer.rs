//! The explorer's page for EVM chains. It shares the style and the parts of the ledgers' pages.

use aether_node_frame::server::RouterState;
use axum::{Router, routing::get};

use crate::ledgers::explorer::{HTML, JAVASCRIPT, page};

pub(super) fn pages() -> Router<RouterState> {
    let index = || async { page(HTML, include_str!("explorer/index.html")) };
    let script = || async { page(JAVASCRIPT, include_str!("explorer/chain.js")) };
    Router::new().route("/explorer/evm", get(index)).route("/explorer/chain.js", get(script))
}
