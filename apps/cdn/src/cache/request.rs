//! Client requests, their cache keys, and the origin requests derived from them.

use std::sync::Arc;

use http::{HeaderMap, Request, header, request};

use crate::{
    body::Body,
    origin::Storable,
    rules::{
        addresses::normal, conditions, control::SURROGATE, fields::remove_hops, storing::Audience,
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
    pub(super) audience: Audience,
}

impl KeyedRequest {
    /// Returns `None` if the request names no host.
    pub(super) fn new(mut parts: request::Parts) -> Option<Self> {
        let host = match parts.uri.authority() {
            Some(authority) => authority.as_str(),
            None => parts.headers.get(header::HOST)?.to_str().ok()?,
        };
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let form = normal(path);
        let spelling = (form != path).then(|| path.into());
        let key = format!("{}{form}", host.to_ascii_lowercase()).into();
        remove_hops(&mut parts.headers);
        let audience = Audience::asking(&parts.headers);
        Some(Self { parts, key, spelling, audience })
    }

    pub(super) fn fields(&self) -> &HeaderMap {
        &self.parts.headers
    }

    /// Returns the first stored response that matches this request.
    pub(super) fn find(&self, stored: &[Arc<Stored>]) -> Option<Arc<Stored>> {
        let fits = |it: &&Arc<Stored>| {
            it.audience >= self.audience
                && (it.spelling.is_none() || it.spelling == self.spelling)
                && it.selection.fits(self.fields(), &it.fields)
        };
        stored.iter().find(fits).cloned()
    }
}

/// Resolves a URI reference against `key`. Returns `None` if it points to another host.
pub(super) fn resolve(key: &str, reference: &str) -> Option<String> {
    let (host, path) = key.split_at(key.find('/')?);
    let full = reference.split_once("://").map(|(_, rest)| rest);
    if let Some(rest) = full.or_else(|| reference.strip_prefix("//")) {
        let other = rest.split(['/', '?', '#']).next()?;
        let path = &rest[other.len()..];
        return other.eq_ignore_ascii_case(host).then(|| format!("{host}{path}"));
    }
    if reference.starts_with('/') {
        return Some(format!("{host}{reference}"));
    }
    let folder = &path[..=path.split('?').next()?.rfind('/')?];
    Some(format!("{host}{folder}{reference}"))
}

/// Builds the origin request for a shareable response, without this client's preconditions and
/// range.
pub(super) fn shared_request(req: &KeyedRequest, stored: Option<&Stored>) -> Request<Body> {
    let mut fields = req.fields().clone();
    for name in conditions::CONDITIONS.iter().chain(&[header::RANGE]) {
        fields.remove(name);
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
    fields.append(header::VIA, "1.1 aether".parse().expect("it is short"));
    let capability = format!("{SURROGATE}=\"Surrogate/1.0\"");
    fields.insert("surrogate-capability", capability.parse().expect("it is short"));
    let mut request = Request::new(body);
    *request.method_mut() = req.parts.method.clone();
    *request.uri_mut() = req.parts.uri.clone();
    *request.headers_mut() = fields;
    request
}
