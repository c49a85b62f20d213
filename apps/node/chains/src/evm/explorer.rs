//! The explorer's page for EVM chains. It shares the style and the parts of the ledgers' pages.

use aether_node_frame::server::RouterState;
use axum::{Router, routing::get};

use crate::ledgers::explorer::{HTML, JAVASCRIPT, page};

const INDEX: &str = include_str!("../../../../web/pages/explorer/evm/index.html");
const SCRIPT: &str = include_str!("../../../../web/built/chain.js");

pub(super) fn pages() -> Router<RouterState> {
    let index = || async { page(HTML, INDEX) };
    let script = || async { page(JAVASCRIPT, SCRIPT) };
    Router::new().route("/explorer/evm", get(index)).route("/explorer/chain.js", get(script))
}
