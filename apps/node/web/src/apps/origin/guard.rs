//! What keeps origins apart. The origin is an app's identity, so only its own pages may use it.

use std::net::SocketAddr;

use aether_node_api::problem::Problem;
use aether_node_frame::server::guard::{host_name, is_same_origin};
use axum::http::{HeaderMap, HeaderValue, Method, header};

use crate::apps::forbidden;

/// Returns the policy of an app that talks to its own origin and to these alone. It runs only its
/// own scripts. Inline ones are allowed for import maps and development servers.
fn policy(outside: &[String]) -> HeaderValue {
    let outside: String = outside.iter().flat_map(|origin| [" ", origin]).collect();
    let policy = format!(
        "default-src 'self' data: blob:{outside}; style-src 'self' 'unsafe-inline'{outside}; \
         script-src 'self' 'unsafe-inline' 'wasm-unsafe-eval'; worker-src 'self' blob:; \
         object-src 'none'; base-uri 'self'; form-action 'self'; frame-ancestors 'none'"
    );
    HeaderValue::try_from(policy).unwrap_or_else(|_| self::policy(&[]))
}

pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

pub(crate) fn host(headers: &HeaderMap) -> &str {
    text(headers, "host").unwrap_or_default()
}

/// Returns the app that a request at the API's port names. Few resolvers outside browsers know
/// `NAME.localhost`, so programs may send `Aether-App` to an IP address instead. A page of another
/// origin can't set that header.
pub(super) fn named_app(headers: &HeaderMap) -> Option<String> {
    let host = host(headers).to_ascii_lowercase();
    match host.parse::<SocketAddr>() {
        Ok(_) => text(headers, "aether-app").map(str::to_owned),
        Err(_) => host_name(&host).strip_suffix(".localhost").map(str::to_owned),
    }
}

/// Refuses whatever a page of another origin sends, except following a link.
pub(super) fn check_caller(
    method: &Method,
    headers: &HeaderMap,
    public_url: Option<&str>,
) -> Result<(), Problem> {
    let is_link = method == Method::GET && text(headers, "sec-fetch-dest") == Some("document");
    let is_foreign = matches!(text(headers, "sec-fetch-site"), Some("cross-site" | "same-site"));
    let is_own = |origin| is_same_origin(origin, host(headers)) || Some(origin) == public_url;
    match text(headers, "origin") {
        Some(origin) if !is_own(origin) => Err(forbidden(format!(
            "requests from {origin:?} are not allowed; if a proxy serves this app there, set \
             apps.urls"
        ))),
        _ if is_foreign && !is_link => {
            Err(forbidden("cross-site requests from web pages are not allowed"))
        }
        _ => Ok(()),
    }
}

/// Adds the headers of every response. Shared caches must keep none, since they check no invite.
pub(super) fn confine(headers: &mut HeaderMap, outside: &[String]) {
    headers.remove("cdn-cache-control");
    headers.remove(header::ACCESS_CONTROL_ALLOW_ORIGIN);
    if text(headers, "cache-control") != Some("no-store") {
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
    }
    headers.entry("content-security-policy").or_insert_with(|| policy(outside));
    for (name, value) in [
        ("cross-origin-resource-policy", "same-origin"),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "same-origin"),
    ] {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}
