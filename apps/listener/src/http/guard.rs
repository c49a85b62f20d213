//! Which web pages may use a listener.
//!
//! `Host` is checked against DNS rebinding, by which a page of any site can reach loopback under
//! its own name. `Origin` is checked because browsers let every page open a WebSocket.

use std::{net::IpAddr, sync::Arc};

use hyper::{HeaderMap, Uri, header, http::uri::Authority};

/// Refuses web pages, unless they come from this machine, a browser extension or a listed origin.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Guard {
    /// The server's names besides `localhost` and IP addresses, or `*` for any.
    pub hosts: Arc<[String]>,
    /// Origins such as `https://app.example`, or `*` for any.
    pub origins: Arc<[String]>,
}

fn is_listed(list: &[String], text: &str) -> bool {
    list.iter().any(|entry| entry == "*" || entry.trim_end_matches('/').eq_ignore_ascii_case(text))
}

fn address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

fn is_localhost(host: &str) -> bool {
    host.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case("localhost"))
}

impl Guard {
    /// Checks a request.
    ///
    /// # Errors
    /// Returns a line for the client. It names the list to add to, after `section`, such as `evm.`.
    pub fn check(&self, section: &str, headers: &HeaderMap, uri: &Uri) -> Result<(), String> {
        let named = headers.get(header::HOST).and_then(|host| host.as_bytes().try_into().ok());
        let authority: Option<Authority> = uri.authority().cloned().or(named);
        let host = authority.as_ref().map_or("", Authority::host);
        if !is_localhost(host) && address(host).is_none() && !is_listed(&self.hosts, host) {
            return Err(format!("host {host:?} is not allowed: add it to {section}hosts\n"));
        }
        let Some(origin) = headers.get(header::ORIGIN) else { return Ok(()) };
        let origin = origin.to_str().unwrap_or_default();
        let is_near = origin.parse().is_ok_and(|page: Uri| {
            let host = page.host().unwrap_or_default();
            page.scheme_str().is_some_and(|scheme| scheme.ends_with("-extension"))
                || is_localhost(host)
                || address(host).is_some_and(|address| address.is_loopback())
        });
        match is_near || is_listed(&self.origins, origin) {
            true => Ok(()),
            false => Err(format!("origin {origin:?} is not allowed: add it to {section}origins\n")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_admitted(host: &str, origin: Option<&str>) -> bool {
        let guard = Guard {
            hosts: ["rpc.example".to_owned()].into(),
            origins: ["https://app.example/".to_owned()].into(),
        };
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, host.parse().unwrap());
        headers.extend(origin.map(|origin| (header::ORIGIN, origin.parse().unwrap())));
        guard.check("evm.", &headers, &Uri::from_static("/")).is_ok()
    }

    #[test]
    fn only_known_hosts_and_near_or_listed_pages_are_admitted() {
        for host in ["127.0.0.1:8545", "[::1]:1", "localhost", "RPC.example:443"] {
            assert!(is_admitted(host, None), "{host}");
        }
        for host in ["", "other.example", "localhost.other.example"] {
            assert!(!is_admitted(host, None), "{host}");
        }
        for origin in ["http://localhost:5173", "chrome-extension://abc", "https://app.example"] {
            assert!(is_admitted("localhost", Some(origin)), "{origin}");
        }
        for origin in
            ["null", "", "https://other.example", "http://192.0.2.1", "http://app.example"]
        {
            assert!(!is_admitted("localhost", Some(origin)), "{origin}");
        }
    }
}
