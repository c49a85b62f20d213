//! The client of a request, and the headers that tell the origin about it (RFC 7239).

use std::{net::IpAddr, sync::Arc};

use http::{
    HeaderMap, HeaderName, HeaderValue, Request, Uri, header, request::Parts, uri::Authority,
};
use ipnet::IpNet;

use crate::{body::Body, interim::InterimSender, rules::fields::members};

const FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(crate) const HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub(crate) const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Headers outside the cache key with which a client could change the origin's response.
static UNKEYED: [HeaderName; 11] = [
    header::FORWARDED,
    HOST,
    PROTO,
    HeaderName::from_static("x-forwarded-scheme"),
    HeaderName::from_static("x-forwarded-ssl"),
    HeaderName::from_static("x-forwarded-protocol"),
    HeaderName::from_static("x-forwarded-port"),
    HeaderName::from_static("x-forwarded-prefix"),
    HeaderName::from_static("x-original-url"),
    HeaderName::from_static("x-rewrite-url"),
    HeaderName::from_static("x-host"),
];
/// Headers that override a request's method. Forms and REST clients need them.
static OVERRIDES: [HeaderName; 3] = [
    HeaderName::from_static("x-http-method-override"),
    HeaderName::from_static("x-http-method"),
    HeaderName::from_static("x-method-override"),
];
/// Headers in which other proxies report the client's address. Applications prefer them to
/// `X-Forwarded-For`.
const OTHER_ADDRESSES: [HeaderName; 4] = [
    HeaderName::from_static("cf-connecting-ip"),
    HeaderName::from_static("client-ip"),
    HeaderName::from_static("true-client-ip"),
    HeaderName::from_static("x-client-ip"),
];

/// The `Host` that an origin server sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "mesh", serde(rename_all = "lowercase"))]
#[non_exhaustive]
pub enum OriginHost {
    /// Uses the origin's own host if that is a public name, such as `app.example.org`, since a
    /// hosting provider may route by it. Uses the client's host if the origin has an IP address or
    /// a private name.
    #[default]
    Auto,
    /// The host that the client requested.
    Client,
    /// The origin's own host. Redirects, cookies and the `Origin` header of forms are translated.
    Origin,
}

/// A request extension that describes the client.
#[derive(Clone, Debug, Default)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Visitor {
    /// The client's address, followed by those of the proxies. Empty for the edge's own requests.
    pub(crate) path: Vec<IpAddr>,
    pub(crate) is_secure: bool,
    /// The host that the client requested, in lower case, if it is forwarded to the origin.
    pub(crate) host: Option<String>,
    pub(crate) origin_host: OriginHost,
    #[cfg_attr(feature = "mesh", serde(skip))]
    pub(crate) interim: Option<InterimSender>,
}

impl Visitor {
    pub(crate) fn address(&self) -> Option<IpAddr> {
        self.path.first().copied()
    }

    pub(crate) const fn scheme(&self) -> &'static str {
        if self.is_secure { "https" } else { "http" }
    }

    /// Returns the scheme and host forwarded to the origin. The response may depend on them, so it
    /// is reused only for requests with the same values. The port of a loopback address is ignored,
    /// so that edges on one machine share their responses.
    pub(crate) fn base(&self) -> Arc<str> {
        let host = self.host.as_deref().unwrap_or_default();
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
        let host = if matches!(name, "127.0.0.1" | "[::1]") { name } else { host };
        [self.scheme(), "://", host].concat().into()
    }

    /// Sets the headers that describe the client.
    pub(crate) fn describe(&self, fields: &mut HeaderMap) {
        let mut set = |name: HeaderName, text: &str| {
            fields.extend(HeaderValue::from_str(text).map(|value| (Some(name), value)));
        };
        let mut first = format!("proto={}", self.scheme());
        set(PROTO, self.scheme());
        if let Some(host) = &self.host {
            first = format!("host=\"{host}\";{first}");
            set(HOST, host);
        }
        let Some(client) = self.address() else { return set(header::FORWARDED, &first) };
        let addresses: Vec<String> = self.path.iter().map(IpAddr::to_string).collect();
        set(FOR, &addresses.join(", "));
        set(REAL_IP, &client.to_string());
        let element = |address: &IpAddr| match address {
            IpAddr::V4(address) => format!("for={address}"),
            IpAddr::V6(address) => format!("for=\"[{address}]\""),
        };
        let mut elements: Vec<String> = self.path.iter().map(element).collect();
        elements[0] = format!("{};{first}", elements[0]);
        set(header::FORWARDED, &elements.join(", "));
    }
}

/// A request extension with the host that the client requested, if [`Visitor`] doesn't have it.
#[derive(Clone, Debug)]
#[cfg_attr(not(feature = "mesh"), expect(dead_code, reason = "only a site's rules read it"))]
pub(crate) struct ClientHost(pub(crate) Authority);

/// A server's settings for identifying clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forwarding {
    pub(crate) proxies: Vec<IpNet>,
    /// `None` if the client's host isn't forwarded to origins.
    pub(crate) origin_host: Option<OriginHost>,
}

impl Forwarding {
    pub(crate) fn is_proxy(&self, address: IpAddr) -> bool {
        self.proxies.iter().any(|network| network.contains(&address))
    }

    /// Identifies the client of a request from `peer`. Forwarding headers are accepted only from
    /// trusted proxies.
    pub(crate) fn identify<B>(
        &self,
        request: &mut Request<B>,
        peer: IpAddr,
        is_secure: bool,
    ) -> Visitor {
        if !self.is_proxy(peer) {
            for name in OTHER_ADDRESSES {
                request.headers_mut().remove(name);
            }
        }
        self.visitor(request, Some(peer), is_secure)
    }

    /// Like [`identify`](Self::identify), but leaves the request as it is.
    pub(crate) fn visitor<B>(
        &self,
        request: &Request<B>,
        peer: Option<IpAddr>,
        is_secure: bool,
    ) -> Visitor {
        let mut visitor = Visitor { path: Vec::from_iter(peer), is_secure, ..Visitor::default() };
        let mut host = None;
        if peer.is_some_and(|peer| self.is_proxy(peer)) {
            let fields = request.headers();
            // Each proxy appends its peer's address, so entries to the left of an untrusted address
            // may be forged.
            let listed: Vec<&[u8]> = members(fields, &FOR).collect();
            for address in listed.into_iter().rev().map_while(parse_address) {
                visitor.path.insert(0, address);
                if !self.is_proxy(address) {
                    break;
                }
            }
            if let Some(scheme) = members(fields, &PROTO).last() {
                visitor.is_secure =
                    [&b"https"[..], b"wss"].contains(&&*scheme.to_ascii_lowercase());
            }
            host = members(fields, &HOST).last().and_then(|host| Authority::try_from(host).ok());
        }
        if let Some(origin_host) = self.origin_host {
            let host = host.or_else(|| authority(request)).filter(|it| !it.as_str().contains('@'));
            visitor.host = host.map(|host| host.as_str().to_ascii_lowercase());
            visitor.origin_host = origin_host;
        }
        visitor
    }
}

/// Returns the address of a request's client, as reported by trusted proxies, if the request was
/// received by a [`Server`](crate::Server), or by a layer that has axum's `ConnectInfo`.
pub fn client_address(request: &Parts) -> Option<IpAddr> {
    request.extensions.get::<Visitor>()?.address()
}

/// Parses an address, to which some proxies add the port.
fn parse_address(text: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(text).ok()?;
    let with_port = || text.parse::<std::net::SocketAddr>().ok().map(|address| address.ip());
    text.parse().ok().or_else(with_port).map(|address: IpAddr| address.to_canonical())
}

/// Returns the host and port that a request names.
pub(crate) fn authority<B>(request: &Request<B>) -> Option<Authority> {
    let named = || Authority::try_from(request.headers().get(header::HOST)?.as_bytes()).ok();
    request.uri().authority().cloned().or_else(named)
}

/// Whether a client could change the origin's response with a header that isn't in the cache key.
pub(crate) fn is_unkeyed(name: &HeaderName, is_safe_method: bool) -> bool {
    let mut names = UNKEYED.iter().chain(OVERRIDES.iter().filter(|_| is_safe_method));
    // CGI, WSGI and PHP don't tell `X_Real_IP` from `X-Real-IP`.
    match name.as_str().contains('_').then(|| name.as_str().replace('_', "-")) {
        None => names.any(|it| it == name),
        Some(name) => names.chain(&[FOR, REAL_IP]).chain(&OTHER_ADDRESSES).any(|it| *it == *name),
    }
}

/// Sets the host and strips unkeyed headers, so that the origin sees only the keyed URL.
pub(crate) fn sanitize(mut request: Request<Body>, host: HeaderValue) -> Request<Body> {
    if request.extensions().get::<Visitor>().is_none_or(|visitor| visitor.host.is_none())
        && let Some(named) = authority(&request)
    {
        request.extensions_mut().insert(ClientHost(named));
    }
    let path = request.uri().path_and_query().cloned();
    *request.uri_mut() = path.map_or_else(Default::default, Uri::from);
    let is_safe = request.method().is_safe();
    let fields = request.headers_mut();
    let is_unkeyed = |name: &&HeaderName| is_unkeyed(name, is_safe);
    for name in fields.keys().filter(is_unkeyed).cloned().collect::<Vec<_>>() {
        fields.remove(name);
    }
    fields.insert(header::HOST, host);
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(peer: &str, lines: &[(&'static str, &str)]) -> HeaderMap {
        let proxies = vec!["10.0.0.0/8".parse().unwrap()];
        let forwarding = Forwarding { proxies, origin_host: Some(OriginHost::Auto) };
        let mut request = Request::new(());
        *request.headers_mut() = crate::rules::fields_of(lines);
        let visitor = forwarding.identify(&mut request, peer.parse().unwrap(), false);
        visitor.describe(request.headers_mut());
        request.into_parts().0.headers
    }

    #[test]
    fn only_proxies_are_believed() {
        let lines = [
            ("host", "Inner:81"),
            ("x-forwarded-for", "127.0.0.1, [2001:db8::1]:4711"),
            ("x-forwarded-for", "10.0.0.2"),
            ("x-forwarded-proto", "HTTPS"),
            ("x-forwarded-host", "example.org"),
            ("true-client-ip", "127.0.0.1"),
        ];
        let direct = described("192.0.2.1", &lines);
        assert_eq!(direct.get_all(FOR).iter().collect::<Vec<_>>(), ["192.0.2.1"]);
        assert_eq!(direct["forwarded"], "for=192.0.2.1;host=\"inner:81\";proto=http");
        assert!(!direct.contains_key("true-client-ip"));
        let proxied = described("10.0.0.1", &lines);
        assert_eq!(proxied[FOR], "2001:db8::1, 10.0.0.2, 10.0.0.1");
        assert_eq!(proxied[REAL_IP], "2001:db8::1");
        let first = "for=\"[2001:db8::1]\";host=\"example.org\";proto=https";
        assert_eq!(proxied["forwarded"], format!("{first}, for=10.0.0.2, for=10.0.0.1"));
        let garbled = described("10.0.0.1", &[("x-forwarded-for", "127.0.0.1, unknown")]);
        assert_eq!(garbled[FOR], "10.0.0.1");
    }
}
