//! Refusals: a page for people, and a problem document for scripts.

use aether_node_api::problem::Problem;
use axum::{
    http::{HeaderMap, StatusCode, header},
    response::{Html, IntoResponse as _, Response},
};

use super::files::wants_page;

const PAGE: &str = include_str!("../../../../../web/pages/invite/refused.html");

/// Returns a function that words a refusal for the sender of these headers.
pub(crate) fn presenter(headers: &HeaderMap) -> fn(Problem) -> Response {
    if wants_page(headers) { page } else { |problem| problem.into_response() }
}

fn page(Problem { status, detail, .. }: Problem) -> Response {
    let text = detail.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
    let status = StatusCode::from_u16(status).unwrap_or_default();
    let page = Html(PAGE.replace("{message}", &text));
    (status, [(header::CACHE_CONTROL, "no-store")], page).into_response()
}
