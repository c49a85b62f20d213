//! Client requests, their cache keys, and the origin requests derived from them.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    net::IpAddr,
    ops::Range,
    sync::Arc,
    time::SystemTime,
};

use http::{HeaderMap, HeaderValue, Method, Request, header, request};

use crate::{
    body::Body,
    embedding::Embedded,
    forwarding::Visitor,
    keys::RowKeys,
    loops::{self, LoopMark},
    origin::{CacheKey, FileVersion, Placement, Storable, Upgrade},
    rules::{
        addresses::normal,
        conditions,
        control::SURROGATE,
        fields::{members, remove_hops},
        storing::Audience,
        vary::Selection,
    },
    store::{FlightId, Row, Stored},
};

/// A request extension that describes a cache lookup, so that another cache can repeat it.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(not(feature = "mesh"), expect(dead_code, reason = "only edges ask other caches"))]
pub(crate) struct Lookup {
    pub(crate) key: String,
    pub(crate) spelling: Option<String>,
    pub(crate) base: Option<String>,
    /// The in-flight fetch that will store the response.
    pub(crate) flight: FlightId,
    /// The byte range of a slice, if the head is already known.
    pub(crate) slice: Option<Range<u64>>,
    /// The request's partition.
    pub(crate) partition: u64,
    /// When the response that is to be replaced was born. Only a younger copy helps: caches would
    /// otherwise hand a stale response round for ever, each to those that wait for it.
    #[cfg_attr(feature = "mesh", serde(skip))]
    pub(crate) newer_than: Option<SystemTime>,
    /// Whether other caches are worth asking only once the origin has failed.
    #[cfg_attr(feature = "mesh", serde(skip))]
    pub(crate) is_last_resort: bool,
    /// Whether the origin has failed, so that an expired copy helps.
    #[cfg_attr(feature = "mesh", serde(default))]
    pub(crate) accepts_stale: bool,
}

#[cfg(feature = "mesh")]
impl Lookup {
    /// Returns a copy of this lookup that targets `flight`, another cache's fetch of the same
    /// response.
    pub(crate) fn in_flight(&self, flight: FlightId) -> Self {
        let flight = if self.flight == crate::store::NO_FLIGHT { self.flight } else { flight };
        Self { flight, ..self.clone() }
    }
}

/// A request head and its cache key.
#[derive(Clone)]
pub(super) struct KeyedRequest {
    pub(super) parts: request::Parts,
    pub(super) keys: RowKeys,
    /// The path as the client sent it, if that differs from the cache key.
    pub(super) spelling: Option<Arc<str>>,
    /// The scheme and host forwarded to the origin, if the request has a visitor.
    pub(super) base: Option<Arc<str>>,
    pub(super) audience: Audience,
    pub(super) placement: Placement,
    /// The id of the cache that handles the request, unless the origin detects loops itself.
    pub(super) cache_id: Option<u64>,
    takes_trailers: bool,
}

impl KeyedRequest {
    /// Computes the request's cache key. Returns the request as the error if it has no host.
    pub(super) fn new(mut parts: request::Parts) -> Result<Self, Box<request::Parts>> {
        let host = match parts.uri.authority() {
            Some(authority) => Some(authority.as_str()),
            None => parts.headers.get(header::HOST).and_then(|host| host.to_str().ok()),
        };
        // These characters in the host would let two URLs have the same cache key.
        let Some(host) = host.filter(|host| !host.contains(['/', '#', ' '])) else {
            return Err(Box::new(parts));
        };
        let path = match parts.extensions.get() {
            Some(CacheKey(path)) => path,
            None => parts.uri.path_and_query().map_or("/", |path| path.as_str()),
        };
        let form = normal(path);
        let spelling = (form != path).then(|| path.into());
        let address = [&host.to_ascii_lowercase(), &*form].concat().into();
        let takes_trailers = members(&parts.headers, &header::TE).any(|it| it == b"trailers");
        remove_hops(&mut parts.headers);
        let base = parts.extensions.get().map(Visitor::base);
        let audience = Audience::asking(&parts.headers);
        let mut placement: Placement = parts.extensions.remove().unwrap_or_default();
        placement.partition ^= parts.extensions.get().map_or(0, Embedded::partition);
        let keys = RowKeys::new(address, base.as_deref());
        Ok(Self {
            parts,
            keys,
            spelling,
            base,
            audience,
            placement,
            cache_id: None,
            takes_trailers,
        })
    }

    /// Returns the mark of this cache and this host. One cache may serve a chain of hosts.
    pub(super) fn loop_mark(&self) -> Option<LoopMark> {
        let mut hasher = DefaultHasher::new();
        (self.cache_id?, self.keys.address.split('/').next()).hash(&mut hasher);
        Some(LoopMark(hasher.finish()))
    }

    /// Returns a hash that is equal for the requests that can share a fetch, as far as the URL's
    /// stored responses show.
    pub(super) fn variant(&self, row: Option<&Row>) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&self.base, &self.spelling, self.placement.partition).hash(&mut hasher);
        loops::marks(self.fields()).for_each(|mark| mark.hash(&mut hasher));
        if let Some(Row::Stored(known)) = row {
            let selection = match self.find(known) {
                Some(found) => Some(found.selection.clone()),
                None => {
                    known.first().and_then(|other| Selection::new(self.fields(), &other.fields))
                }
            };
            selection.iter().flat_map(Selection::iter).for_each(|field| field.hash(&mut hasher));
        }
        hasher.finish()
    }

    /// Builds the request for another cache's lookup.
    #[cfg(feature = "mesh")]
    pub(super) fn of_lookup(parts: request::Parts, lookup: &Lookup) -> Self {
        Self {
            keys: RowKeys::new(lookup.key[..].into(), lookup.base.as_deref()),
            spelling: lookup.spelling.as_deref().map(Into::into),
            base: lookup.base.as_deref().map(Into::into),
            audience: Audience::asking(&parts.headers),
            placement: Placement { partition: lookup.partition, ..Placement::default() },
            cache_id: None,
            takes_trailers: false,
            parts,
        }
    }

    pub(super) fn lookup(&self, flight: FlightId, slice: Option<Range<u64>>) -> Lookup {
        let [spelling, base] =
            [&self.spelling, &self.base].map(|text| text.as_deref().map(Into::into));
        let partition = self.placement.partition;
        Lookup {
            key: self.keys.address.to_string(),
            spelling,
            base,
            flight,
            slice,
            partition,
            newer_than: None,
            is_last_resort: false,
            accepts_stale: false,
        }
    }

    /// Whether a browser marks this as a subresource request, whose response is rarely private.
    pub(super) fn is_for_an_asset(&self) -> bool {
        let kind = self.fields().get("sec-fetch-dest");
        let assets = ["audio", "font", "image", "script", "style", "video"];
        kind.is_some_and(|kind| assets.iter().any(|asset| kind == asset))
    }

    /// Whether the request has come through a layer. An application may know its users by anything,
    /// so its responses are then shared only on its word.
    pub(super) fn is_embedded(&self) -> bool {
        self.parts.extensions.get::<Embedded>().is_some()
    }

    fn visitor(&self) -> Option<&Visitor> {
        self.parts.extensions.get()
    }

    pub(super) fn client(&self) -> Option<IpAddr> {
        self.visitor()?.address()
    }

    /// Whether a stored response could answer this request.
    pub(super) fn is_plain_read(&self) -> bool {
        matches!(self.parts.method, Method::GET | Method::HEAD)
            && self.parts.extensions.get::<Upgrade>().is_none()
    }

    pub(super) fn fields(&self) -> &HeaderMap {
        &self.parts.headers
    }

    /// Returns the first stored response that matches this request.
    pub(super) fn find(&self, stored: &[Arc<Stored>]) -> Option<Arc<Stored>> {
        let fits = |it: &&Arc<Stored>| {
            it.audience >= self.audience
                && it.partition == self.placement.partition
                && (it.spelling.is_none() || it.spelling == self.spelling)
                && it.is_for(self.base.as_deref())
                && it.selection.fits(self.fields(), &it.fields)
        };
        stored.iter().find(fits).cloned()
    }

    /// Resolves a URI reference to a cache key. Returns `None` if it points to another host.
    pub(super) fn resolve(&self, reference: &str) -> Option<String> {
        let (host, path) = self.keys.address.split_at(self.keys.address.find('/')?);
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

/// Builds an origin request whose response can be shared: it omits this client's preconditions.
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
    // Routers keep path parameters and connection info in the extensions.
    let extensions = request.extensions_mut();
    extensions.clone_from(&req.parts.extensions);
    // These extensions belong to another cache in front of this one.
    extensions.remove::<Storable>();
    extensions.remove::<Lookup>();
    extensions.remove::<FileVersion>();
    // HTTP/2 may split cookies, which HTTP/1.1 must not (RFC 9113, section 8.2.3).
    let cookies: Vec<_> =
        fields.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1 {
        let joined = HeaderValue::from_bytes(&cookies.join(&b"; "[..]));
        fields.insert(
            header::COOKIE,
            joined.expect("joined header values form a valid header value"),
        );
    }
    fields.append(header::VIA, HeaderValue::from_static("1.1 aether"));
    if let Some(mark) = req.loop_mark() {
        mark.add_to(&mut fields);
    }
    let capability = format!("{SURROGATE}=\"Surrogate/1.0\"");
    fields.insert(
        "surrogate-capability",
        capability.parse().expect("the capability is a valid header value"),
    );
    if req.takes_trailers {
        fields.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if let Some(visitor) = req.visitor().filter(|_| !req.is_embedded()) {
        visitor.describe(&mut fields);
    }
    if let Some(upgrade) = req.parts.extensions.get::<Upgrade>() {
        fields.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        fields.insert(header::UPGRADE, upgrade.0.clone());
    }
    *request.method_mut() = req.parts.method.clone();
    *request.version_mut() = req.parts.version;
    *request.uri_mut() = req.parts.uri.clone();
    *request.headers_mut() = fields;
    request
}
