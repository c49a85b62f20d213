//! The ledger explorer's web pages. They are static and load all data from the API, which enforces
//! access, so the pages themselves require no role. Their source is in `apps/web/pages/explorer`.

use std::{collections::BTreeMap, sync::LazyLock};

use aether_ledger::Address;
use aether_node_api::problem::Problem;
use aether_node_frame::server::RouterState;
use axum::{Json, Router, extract::Path, http::StatusCode, response::IntoResponse, routing::get};

use super::commands::dev;

pub const HTML: &str = "text/html; charset=utf-8";
pub const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
pub const CSS: &str = "text/css; charset=utf-8";

/// The style sheet that the node's pages share.
pub const STYLE: &str = include_str!("../../../../web/built/shared.css");

/// A static file of the explorer.
struct Asset {
    name: &'static str,
    content_type: &'static str,
    content: &'static str,
}

impl Asset {
    const fn new(name: &'static str, content_type: &'static str, content: &'static str) -> Self {
        Self { name, content_type, content }
    }
}

const ASSETS: [Asset; 4] = [
    Asset::new("", HTML, include_str!("../../../../web/pages/explorer/ledger/index.html")),
    Asset::new("style.css", CSS, STYLE),
    Asset::new("app.js", JAVASCRIPT, include_str!("../../../../web/built/explorer.js")),
    Asset::new("light.js", JAVASCRIPT, include_str!("../../../../web/built/light.js")),
];

/// Content security policy: no cross-origin loads or requests, whatever a page displays.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The labels of the accounts that are the same on every ledger.
static LABELS: LazyLock<BTreeMap<Address, &str>> = LazyLock::new(|| {
    let own = ["escrow", "stakes", "lost stakes"].map(|name| (Address::of_application(name), name));
    let test_keys = dev::NAMES.into_iter().chain(["main"]).map(|name| (dev::address(name), name));
    test_keys.chain(own).collect()
});

pub(super) fn pages() -> Router<RouterState> {
    Router::new()
        .route("/explorer", get(|| async { file("") }))
        .route("/explorer/labels.json", get(|| async { Json(&*LABELS) }))
        .route("/explorer/{name}", get(|Path(name): Path<String>| async move { file(&name) }))
}

fn file(wanted: &str) -> Result<impl IntoResponse + use<>, Problem> {
    let found = ASSETS.into_iter().find(|asset| asset.name == wanted);
    let missing = || Problem::new(StatusCode::NOT_FOUND, "explorer file not found");
    let Asset { content_type, content, .. } = found.ok_or_else(missing)?;
    Ok(page(content_type, content))
}

/// Returns a static file, with the headers of all the node's own pages.
pub fn page(content_type: &'static str, content: &'static str) -> impl IntoResponse + use<> {
    let headers = [
        ("content-type", content_type),
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "no-referrer"),
        ("cache-control", "no-cache"),
    ];
    (headers, content)
}
