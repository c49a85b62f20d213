//! Client requests, their cache keys, and the origin requests derived from them.

use std::{net::IpAddr, sync::Arc};

use http::{HeaderMap, HeaderValue, Method, Request, header, request};

use crate::{
    body::Body,
    forwarding::Visitor,
    origin::{Storable, Upgrade},
    rules::{
        addresses::normal,
        conditions,
        control::SURROGATE,
        fields::{members, remove_hops},
        storing::Audience,
    },
    store::Stored,
};

/// A request head and its cache key.
#[derive(Clone)]
pub(super) struct KeyedRequest {
    pub(super) parts: request::Parts,
    pub(super) key: Arc<str>,
    /// The path as the client spelled it, if that differs from the key.
    pub(super) spelling: Option<Arc<str>>,
    /// The scheme and host that the origin learns, if a server has received the request.
    pub(super) base: Option<Arc<str>>,
    pub(super) audience: Audience,
    takes_trailers: bool,
}

impl KeyedRequest {
    /// Returns `None` if the request names no host.
    pub(super) fn new(mut parts: request::Parts) -> Option<Self> {
        let host = match parts.uri.authority() {
            Some(authority) => authority.as_str(),
            None => parts.headers.get(header::HOST)?.to_str().ok()?,
        };
        // Either would let one URL pass for another.
        if host.contains(['/', '#']) {
            return None;
        }
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let form = normal(path);
        let spelling = (form != path).then(|| path.into());
        let key = format!("{}{form}", host.to_ascii_lowercase()).into();
        let takes_trailers = members(&parts.headers, &header::TE).any(|it| it == b"trailers");
        remove_hops(&mut parts.headers);
        let base = parts.extensions.get().map(Visitor::base);
        let audience = Audience::asking(&parts.headers);
        Some(Self { parts, key, spelling, base, audience, takes_trailers })
    }

    fn visitor(&self) -> Option<&Visitor> {
        self.parts.extensions.get()
    }

    pub(super) fn client(&self) -> Option<IpAddr> {
        self.visitor()?.address()
    }

    /// Whether a stored response could answer this. Only the origin can judge `If-Match` and
    /// `If-Unmodified-Since`, by which downloads resume (RFC 9111, section 4.3.2).
    pub(super) fn is_plain_read(&self) -> bool {
        matches!(self.parts.method, Method::GET | Method::HEAD)
            && !self.fields().contains_key(header::IF_MATCH)
            && !self.fields().contains_key(header::IF_UNMODIFIED_SINCE)
            && self.parts.extensions.get::<Upgrade>().is_none()
    }

    pub(super) fn fields(&self) -> &HeaderMap {
        &self.parts.headers
    }

    /// Returns the first stored response that matches this request.
    pub(super) fn find(&self, stored: &[Arc<Stored>]) -> Option<Arc<Stored>> {
        let fits = |it: &&Arc<Stored>| {
            it.audience >= self.audience
                && (it.spelling.is_none() || it.spelling == self.spelling)
                && (it.base.is_none() || it.base == self.base)
                && it.selection.fits(self.fields(), &it.fields)
        };
        stored.iter().find(fits).cloned()
    }

    /// Resolves a URI reference to a cache key. Returns `None` if it points to another host.
    pub(super) fn resolve(&self, reference: &str) -> Option<String> {
        let (host, path) = self.key.split_at(self.key.find('/')?);
        let full = reference.split_once("://").map(|(_, rest)| rest);
        if let Some(rest) = full.or_else(|| reference.strip_prefix("//")) {
            let other = rest.split(['/', '?', '#']).next()?;
            let public = self.visitor().and_then(|visitor| visitor.host.as_deref());
            let is_same = public.into_iter().chain([host]).any(|it| other.eq_ignore_ascii_case(it));
            return is_same.then(|| format!("{host}{}", &rest[other.len()..]));
        }
        if reference.starts_with('/') {
            return Some(format!("{host}{reference}"));
        }
        let folder = &path[..=path.split('?').next()?.rfind('/')?];
        Some(format!("{host}{folder}{reference}"))
    }
}

/// Builds the origin request for a shareable response, without this client's preconditions.
pub(super) fn shared_request(
    req: &KeyedRequest,
    stored: Option<&Stored>,
    keeps_range: bool,
) -> Request<Body> {
    let mut fields = req.fields().clone();
    for name in conditions::CONDITIONS.iter().chain(&[header::RANGE]) {
        if !(keeps_range && [header::RANGE, header::IF_RANGE].contains(name)) {
            fields.remove(name);
        }
    }
    if let Some(stored) = stored {
        conditions::ask(&mut fields, &stored.fields);
    }
    let mut request = origin_request(req, fields, Body::empty());
    request.extensions_mut().insert(Storable);
    request
}

/// Builds the request to send to the origin.
pub(super) fn origin_request(
    req: &KeyedRequest,
    mut fields: HeaderMap,
    body: Body,
) -> Request<Body> {
    let mut request = Request::new(body);
    // HTTP/2 may split cookies, which HTTP/1.1 must not (RFC 9113, section 8.2.3).
    let cookies: Vec<_> =
        fields.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1 {
        let joined = HeaderValue::from_bytes(&cookies.join(&b"; "[..]));
        fields.insert(header::COOKIE, joined.expect("its parts were values"));
    }
    fields.append(header::VIA, HeaderValue::from_static("1.1 aether"));
    let capability = format!("{SURROGATE}=\"Surrogate/1.0\"");
    fields.insert("surrogate-capability", capability.parse().expect("it is short"));
    if req.takes_trailers {
        fields.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if let Some(visitor) = req.visitor() {
        visitor.describe(&mut fields);
        request.extensions_mut().insert(visitor.clone());
    }
    if let Some(upgrade) = req.parts.extensions.get::<Upgrade>() {
        fields.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        fields.insert(header::UPGRADE, upgrade.0.clone());
        request.extensions_mut().insert(upgrade.clone());
    }
    *request.method_mut() = req.parts.method.clone();
    *request.uri_mut() = req.parts.uri.clone();
    *request.headers_mut() = fields;
    request
}
