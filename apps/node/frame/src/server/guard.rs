//! Protection against cross-site requests.
//!
//! A page in the operator's browser can send requests to loopback. Three checks reject them,
//! whether or not the API requires tokens:
//!
//! - `Host` must be `localhost`, an IP address, or a name from `api.hosts`. A page whose name
//!   resolves to 127.0.0.1 (DNS rebinding) still sends that name. Health routes are exempt, since
//!   probes use whatever name they have for the node.
//! - `Origin`, which browsers send with every state-changing cross-site request, must be absent or
//!   the API's own.
//! - `Sec-Fetch-Site`, which browsers also send for images and links, must not indicate another
//!   site. Links to the node's own pages are exempt.
//!
//! Requests for [other hosts](OtherHosts) never reach the API, and have their own checks.

use std::{net::IpAddr, sync::Arc};

use aether_node_api::problem::Problem;
use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderMap, HeaderName, StatusCode, Uri, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The hosts and paths that are exempt from the cross-site checks.
#[derive(Debug, Default)]
pub(super) struct Allowed {
    /// Host names, besides `localhost`.
    pub(super) hosts: Vec<String>,
    /// The path prefixes of the node's web pages.
    pub(super) pages: Vec<&'static str>,
    pub(super) others: Option<OtherHosts>,
}

/// Hosts that share the API's port.
#[derive(Debug)]
pub(super) struct OtherHosts {
    pub(super) claims: fn(&HeaderMap) -> bool,
    pub(super) router: Router,
}

pub(super) async fn guard(
    State(allowed): State<Arc<Allowed>>,
    request: Request,
    next: Next,
) -> Response {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    let name = host_name(host.unwrap_or_default());
    if let Some(OtherHosts { claims, router }) = &allowed.others
        && claims(request.headers())
        && !is_probe(request.uri())
        && !allowed.hosts.iter().any(|own| own.eq_ignore_ascii_case(name))
    {
        return TowerToHyperService::new(router.clone()).call(request).await.into_response();
    }
    match check(request.headers(), request.uri(), &allowed) {
        Ok(()) => next.run(request).await,
        Err(detail) => Problem::new(StatusCode::FORBIDDEN, detail).into_response(),
    }
}

fn check(headers: &HeaderMap, uri: &Uri, allowed: &Allowed) -> Result<(), &'static str> {
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let authority = uri.authority().map(|authority| authority.as_str());
    let host = authority.or_else(|| text(header::HOST)).unwrap_or_default();
    if !is_allowed(host_name(host), &allowed.hosts) && !is_probe(uri) {
        return Err(
            "host not allowed: the Host header must be localhost, an IP address, or a name listed \
             in api.hosts",
        );
    }
    let is_page = allowed.pages.iter().any(|prefix| covers(prefix, uri.path()));
    if matches!(text(FETCH_SITE), Some("cross-site" | "same-site")) && !is_page {
        return Err("cross-site requests from web pages are not allowed");
    }
    match text(header::ORIGIN) {
        None => Ok(()),
        Some(origin) if is_same_origin(origin, host) => Ok(()),
        Some(_) => Err("cross-origin requests from web pages are not allowed"),
    }
}

/// Whether a path is a prefix of pages, or below it. The root covers only itself, since the whole
/// API is below it.
fn covers(prefix: &str, path: &str) -> bool {
    match prefix {
        "" | "/" => path == "/",
        _ => path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
    }
}

/// Whether a request is for a health route. These are read-only and expose no secrets.
pub(super) fn is_probe(uri: &Uri) -> bool {
    matches!(uri.path(), "/health" | "/health/live" | "/health/ready")
}

/// Strips the port, and the brackets of an IPv6 address, from a host.
pub fn host_name(host: &str) -> &str {
    match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    }
}

fn is_allowed(name: &str, allowed: &[String]) -> bool {
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok()
        || allowed.iter().any(|one| one.eq_ignore_ascii_case(name))
}

pub fn is_same_origin(origin: &str, host: &str) -> bool {
    let bare = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
    bare.is_some_and(|origin| origin.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed() -> Allowed {
        let pages = vec!["/explorer", "/", ""];
        Allowed { hosts: vec!["node1.example".to_owned()], pages, others: None }
    }

    fn checked(host: &str, origin: Option<&str>) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, host.parse().unwrap());
        if let Some(origin) = origin {
            headers.insert(header::ORIGIN, origin.parse().unwrap());
        }
        check(&headers, &Uri::from_static("/v1/status"), &allowed()).is_ok()
    }

    #[test]
    fn hosts_are_addresses_localhost_or_allowed() {
        for host in ["127.0.0.1:7070", "localhost", "LOCALHOST:1", "[::1]:7070", "10.0.0.1"] {
            assert!(checked(host, None), "{host}");
        }
        assert!(checked("Node1.example:7070", None));
        for host in ["", "evil.example", "127.0.0.1.evil.example", "localhost.evil:7070", "[evil"] {
            assert!(!checked(host, None), "{host}");
        }
    }

    #[test]
    fn origins_are_absent_or_own() {
        assert!(checked("127.0.0.1:7070", Some("http://127.0.0.1:7070")));
        for origin in ["http://evil.example", "null", "", "http://127.0.0.1:8080", "127.0.0.1:7070"]
        {
            assert!(!checked("127.0.0.1:7070", Some(origin)), "{origin}");
        }
    }

    #[test]
    fn pages_of_other_sites_get_nothing_but_pages() {
        let asked = |path: &'static str, site: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, "localhost:7070".parse().unwrap());
            headers.insert(FETCH_SITE, site.parse().unwrap());
            check(&headers, &Uri::from_static(path), &allowed()).is_ok()
        };
        for site in ["cross-site", "same-site"] {
            assert!(!asked("/v1/topics/news/messages", site));
            assert!(!asked("/explorers", site) && !asked("//v1/status", site));
            assert!(asked("/", site));
            assert!(asked("/explorer", site) && asked("/explorer/app.js", site));
        }
        assert!(asked("/v1/status", "same-origin") && asked("/v1/status", "none"));
    }

    #[test]
    fn a_request_without_host_is_refused() {
        assert!(check(&HeaderMap::new(), &Uri::from_static("/"), &allowed()).is_err());
    }
}
