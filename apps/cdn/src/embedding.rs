//! Requests that come through a layer, inside an application.
//!
//! The cache sees such a request as a server would hand it over: with its visitor, and with the URI
//! that the client sent. The application gets it back as it was. So where a server would remove a
//! header, a layer keeps the responses apart by it.

use std::{net::SocketAddr, sync::Arc};

use aether_core::Domain;
use axum::extract::{ConnectInfo, OriginalUri};
use http::{HeaderMap, HeaderValue, Request, Uri, header};

use crate::forwarding::{Forwarding, OriginHost, Visitor, authority, is_unkeyed};

const PARTITION: Domain = Domain::new("aether 2027-01 cdn layer partition v1");

/// The partition of a layer's requests that have nothing else to set them apart. It isn't 0, where
/// a disk cache may have a layer's responses for all hosts and all nested routers.
pub(crate) const PLAIN: u64 = 1;

/// A request extension with what the cache has changed about a layer's request.
#[derive(Clone, Debug)]
pub(crate) struct Embedded(Arc<Arrival>);

#[derive(Debug)]
struct Arrival {
    /// The URI as the layer got it, which a router or a middleware may have changed.
    seen: Uri,
    /// The path and query that the client sent.
    original: Uri,
    host: Option<HeaderValue>,
    /// The headers that a server would have removed.
    unkeyed: HeaderMap,
    /// Whether a router has chosen the service, so that it can't serve another path.
    is_routed: bool,
    partition: u64,
}

fn origin_form(uri: &Uri) -> Uri {
    uri.path_and_query().cloned().map_or_else(Uri::default, Uri::from)
}

/// Returns a header's value without the client's address, which no response may depend on.
fn without_address(name: &http::HeaderName, value: &HeaderValue) -> Vec<u8> {
    if name != header::FORWARDED {
        return value.as_bytes().to_vec();
    }
    let pairs = value.as_bytes().split_inclusive(|byte| b";,".contains(byte));
    let is_address = |pair: &&[u8]| {
        let pair = pair.trim_ascii().to_ascii_lowercase();
        // A quoted value may hide further pairs from one parser, and show them to another.
        pair.starts_with(b"for=") && pair.iter().filter(|byte| **byte == b'"').count() % 2 == 0
    };
    pairs.filter(|pair| !is_address(pair)).flatten().copied().collect()
}

impl Arrival {
    /// Hashes all that the application sees of the URL, and that the cache key lacks.
    fn hash(&self, visitor: &Visitor) -> u64 {
        let mut lines = Vec::new();
        if origin_form(&self.seen) != self.original {
            // Ignored parameters are taken off later, so the query counts only if it was changed.
            let query = self.seen.query().filter(|_| self.seen.query() != self.original.query());
            lines.push(format!("uri {}?{}", self.seen.path(), query.unwrap_or("#")).into_bytes());
        }
        let keyed = visitor.host.as_deref().unwrap_or_default().as_bytes();
        let named = self.seen.authority().map(|host| host.as_str().as_bytes());
        for host in named.into_iter().chain(self.host.as_ref().map(HeaderValue::as_bytes)) {
            // The key is in lower case, which the application may take for another host.
            lines.extend((host != keyed).then(|| [b"host ", host].concat()));
        }
        for (name, value) in &self.unkeyed {
            lines.push([name.as_ref(), &b": "[..], &without_address(name, value)].concat());
        }
        if lines.is_empty() {
            return PLAIN;
        }
        let hash = PARTITION.hash(&lines.join(&b'\n'));
        u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has at least 8 bytes"))
    }
}

impl Embedded {
    /// Prepares a layer's request for the cache. `site` takes the place of its host, if given.
    pub(crate) fn prepare<B>(
        request: &mut Request<B>,
        proxies: &Forwarding,
        site: Option<HeaderValue>,
    ) {
        let visitor = visitor_of(request, proxies);
        let routed = request.extensions().get().map(|OriginalUri(uri)| origin_form(uri));
        let is_safe = request.method().is_safe();
        let unkeyed = request.headers().iter().filter(|(name, _)| is_unkeyed(name, is_safe));
        let mut arrival = Arrival {
            seen: request.uri().clone(),
            is_routed: routed.is_some(),
            original: routed.unwrap_or_else(|| origin_form(request.uri())),
            host: request.headers().get(header::HOST).cloned(),
            unkeyed: unkeyed.map(|(name, value)| (name.clone(), value.clone())).collect(),
            partition: PLAIN,
        };
        arrival.partition = arrival.hash(&visitor);
        let host = site.or_else(|| authority(request)?.as_str().parse().ok());
        request.headers_mut().extend(host.map(|host| (Some(header::HOST), host)));
        *request.uri_mut() = arrival.original.clone();
        request.extensions_mut().insert(visitor);
        request.extensions_mut().insert(Self(Arc::new(arrival)));
    }

    /// Gives a request its own host and URI back, with the changes that rules and hooks have made.
    pub(crate) fn restore<B>(request: &mut Request<B>) {
        let Some(Self(arrival)) = request.extensions_mut().remove() else { return };
        let Arrival { seen, original, host, .. } = &*arrival;
        match host {
            Some(host) => request.headers_mut().insert(header::HOST, host.clone()),
            None => request.headers_mut().remove(header::HOST),
        };
        let current = request.uri();
        let path = if current.path() == original.path() { seen.path() } else { current.path() };
        let query =
            if current.query() == original.query() { seen.query() } else { current.query() };
        let mut parts = seen.clone().into_parts();
        if (path, query) != (seen.path(), seen.query()) {
            let address = query.map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"));
            parts.path_and_query = address.parse().ok();
        }
        *request.uri_mut() = Uri::from_parts(parts).unwrap_or_else(|_| seen.clone());
    }

    pub(crate) fn partition(&self) -> u64 {
        self.0.partition
    }

    pub(crate) fn is_routed(&self) -> bool {
        self.0.is_routed
    }

    /// Returns the headers that another request needs in order to share this one's responses.
    #[cfg(feature = "mesh")]
    pub(crate) fn headers(&self) -> HeaderMap {
        let mut fields = self.0.unkeyed.clone();
        let named = self.0.seen.authority().and_then(|host| host.as_str().parse().ok());
        fields.extend(self.0.host.clone().or(named).map(|host| (Some(header::HOST), host)));
        fields
    }
}

/// Returns the visitor that a server in front has found, or else makes one by the same rules.
fn visitor_of<B>(request: &Request<B>, proxies: &Forwarding) -> Visitor {
    let known = request.extensions().get::<Visitor>();
    if let Some(known) = known.filter(|known| known.host.is_some()) {
        return known.clone();
    }
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let peer = peer.map(|ConnectInfo(peer)| peer.ip().to_canonical());
    let forwarding = Forwarding { origin_host: Some(OriginHost::Auto), ..proxies.clone() };
    let visitor = forwarding.visitor(request, peer, request.uri().scheme_str() == Some("https"));
    match known {
        Some(known) => Visitor { host: visitor.host, ..known.clone() },
        None => visitor,
    }
}
