//! Admission: decides whether the origin's response is stored whole, stored in slices, shared with
//! the waiting requests, or only passed through.
//!
//! Requests with cookies or credentials share only responses that state how long they may be
//! shared. Until a URL has returned such a response, each of these requests goes to the origin,
//! unless a rule gives the URL a lifetime.

use std::{
    ops::Range,
    sync::{Arc, Weak},
    time::{Duration, SystemTime},
};

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode,
    header::{self, Entry},
    response::Parts,
};

use super::{
    EdgeCache, Uncached,
    filling::{Keeping, pump},
    request::KeyedRequest,
    response::respond,
    slices::{SLICE_SIZE, is_sliceable},
};
use crate::{
    body::{Body, Feed, SharedBody},
    clock::generation,
    origin::{Born, HeadOnly, OnDisk, OwnContent},
    purge,
    rules::{
        conditions,
        control::{Control, hide},
        fields::{is_compressible, remove_hops},
        freshness::{Policy, Times},
        ranges::content_range,
        storing::{self, Audience, Uncacheable},
        vary::{Selection, vary_on_encoding},
    },
    store::{Flight, OriginFailure, Row, Slices, Stored, compact},
};

/// How long requests for a URL aren't collapsed after it returned an uncacheable response.
pub(super) const BYPASS_TTL: Duration = Duration::from_secs(120);
/// Maximum size of an error page that is kept for the requests that waited for it, in bytes.
const MAX_ERROR_PAGE: u64 = 1 << 20;

/// The caching decision for a response head, evaluated as if the response had the whole body.
struct Verdict {
    /// The response as it would be stored.
    stored: Stored,
    /// The headers that are sent only to the client that triggered the fetch.
    own: Vec<(HeaderName, HeaderValue)>,
    refusal: Option<Uncached>,
    /// Whether waiting requests may share the response even if it can't be stored.
    is_shareable: bool,
    /// Whether nothing in the request or the response marks the response as one client's own.
    is_impersonal: bool,
}

impl EdgeCache {
    /// Stores a response if allowed, and serves it. Also returns whether it was stored. If it
    /// wasn't, the reason is in an `Option<Uncached>` response extension.
    pub(super) fn admit(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        response: Response<Body>,
        times: Times,
    ) -> (Response<Body>, bool) {
        let (mut parts, body) = response.into_parts();
        remove_hops(&mut parts.headers);
        let is_part = parts.status == StatusCode::PARTIAL_CONTENT;
        let part = content_range(&parts.headers).filter(|_| is_part);
        let is_whole = match &part {
            Some((range, len)) => *range == (0..*len),
            None => !is_part && parts.status != StatusCode::NOT_MODIFIED,
        };
        let len = http_body::Body::size_hint(&body).exact().filter(|_| is_whole);
        let len = part.as_ref().map(|(_, len)| *len).or(len);
        let mut verdict = self.judge(req, &parts, len, times);
        if let Some(slices) =
            self.slices_for(req, &parts, len).filter(|_| verdict.refusal.is_none())
        {
            let body = (body, part.map_or(0..slices.total, |(range, _)| range));
            return self.admit_sliced(flight, req, (verdict, slices), parts, body);
        }
        let is_too_large = len.is_some_and(|len| len > self.options.largest);
        verdict.refusal = verdict.refusal.or(is_too_large.then_some(Uncached::TooLarge));
        parts.extensions.insert(verdict.refusal);
        if verdict.refusal.is_some() || !is_whole {
            self.record_hint(flight, req, (parts.status, &verdict), times.came);
        }
        // A body of unknown length is treated as a stream: each client needs its own.
        let is_shareable = verdict.is_shareable && !flight.is_solo() && len.is_some();
        if !is_whole || is_too_large || verdict.refusal.is_some() && !is_shareable {
            return (Response::from_parts(parts, body), false);
        }
        let stored = Arc::new(verdict.stored);
        if let (Some(OnDisk(backing)), Some(len)) = (parts.extensions.remove(), len) {
            stored.content.back_with(backing, len);
        }
        let mut response =
            respond(&stored, req, None).expect("no part of the body has been consumed yet");
        response.headers_mut().extend(verdict.own);
        response.extensions_mut().insert(verdict.refusal);
        let is_stored = verdict.refusal.is_none() && flight.store(stored.clone());
        let is_shared = is_shareable && flight.share(&stored, req.client());
        if !(is_stored || is_shared) {
            stored.content.release();
        }
        // Content that the edge serves itself is already on disk, so don't write it again.
        let is_own = parts.extensions.get::<OwnContent>().is_some();
        self.fill(flight, stored, body, Keeping::of(is_stored, is_own));
        (response, is_stored)
    }

    /// Returns the layout of a response of `len` bytes, if it is to be stored in slices. Text stays
    /// whole for as long as it fits, so that it is compressed only once.
    fn slices_for(&self, req: &KeyedRequest, parts: &Parts, len: Option<u64>) -> Option<Slices> {
        let slices = Slices { total: len?, each: self.slice_size() };
        let limit =
            if is_compressible(&parts.headers) { self.options.largest } else { slices.each };
        let is_sliced = parts.extensions.get::<HeadOnly>().is_some()
            || slices.total > limit && is_sliceable(parts.status, &parts.headers);
        (is_sliced && slices.each > 0 && req.parts.method == Method::GET).then_some(slices)
    }

    pub(crate) fn slice_size(&self) -> u64 {
        SLICE_SIZE.min(self.options.largest)
    }

    /// Records how to handle later requests for a URL whose response wasn't stored.
    fn record_hint(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        (status, verdict): (StatusCode, &Verdict),
        now: SystemTime,
    ) {
        // If the response is uncacheable only because of this request, other requests may still get
        // a cacheable one.
        let is_own = req.parts.method != Method::GET
            || flight.is_solo() && req.audience > Audience::Strangers
            || status == StatusCode::RANGE_NOT_SATISFIABLE;
        match verdict.refusal {
            None => self.store.set_hint(&req.keys.own, Row::Partial(verdict.stored.audience)),
            Some(_) if is_own || status.is_server_error() => {}
            Some(_) => self.store.set_hint(&req.keys.own, Row::Bypass(now + BYPASS_TTL)),
        }
    }

    /// Tells the waiting requests that the origin has failed, and gives them its error page unless
    /// that is private. Returns the response for the client that caused the fetch.
    pub(super) fn share_failure(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        response: Response<Body>,
        times: Times,
    ) -> Response<Body> {
        // An application's crash may be about one user, whom the cache can't tell from the others.
        let is_crash = response.status() == StatusCode::INTERNAL_SERVER_ERROR;
        if flight.is_solo() || is_crash && req.is_embedded() {
            return response;
        }
        let (mut parts, mut body) = response.into_parts();
        remove_hops(&mut parts.headers);
        let len = http_body::Body::size_hint(&body).exact();
        let verdict = self.judge(req, &parts, len, times);
        let page =
            verdict.is_impersonal.then(|| Stored { audience: Audience::All, ..verdict.stored });
        if let Some(content) = page.as_ref().map(|page| page.content.clone()) {
            let own = content.read(0, len).expect("no part of the body has been consumed yet");
            let source = std::mem::replace(&mut body, own);
            let store = self.store.clone();
            #[expect(
                clippy::disallowed_methods,
                reason = "the task ends with the body or its last reader"
            )]
            aether_task::spawn(async move {
                pump(source, &content, &store, (MAX_ERROR_PAGE, || {})).await
            });
        }
        flight.fail(OriginFailure {
            status: parts.status,
            retry_after: parts.headers.get(header::RETRY_AFTER).cloned(),
            at: parts.extensions.get().map_or(times.came, |Born(at)| *at),
            page: page.map(Arc::new),
            client: req.client(),
        });
        Response::from_parts(parts, body)
    }

    /// Computes the freshness of a response that has arrived with the head `parts`.
    fn policy(
        &self,
        (status, fields): (StatusCode, &HeaderMap),
        control: &Control,
        parts: &Parts,
        times: Times,
    ) -> Policy {
        let defaults = self.options.defaults;
        let Some(Born(born)) = parts.extensions.get() else {
            return Policy::new(status, fields, control, times, defaults);
        };
        let age = times.came.duration_since(*born).unwrap_or_default();
        Policy::aged(age, status, fields, control, (times, defaults))
    }

    /// Decides whether to store a response whose whole body has `len` bytes.
    fn judge(&self, req: &KeyedRequest, parts: &Parts, len: Option<u64>, times: Times) -> Verdict {
        let mut status = parts.status;
        let mut fields = parts.headers.clone();
        if matches!(status, StatusCode::PARTIAL_CONTENT | StatusCode::NOT_MODIFIED) {
            status = StatusCode::OK;
            fields.remove(header::CONTENT_RANGE);
            fields.extend(len.map(|len| (Some(header::CONTENT_LENGTH), HeaderValue::from(len))));
        }
        // Trailers aren't stored.
        fields.remove(header::TRAILER);
        if fields.contains_key(header::CONTENT_ENCODING) {
            // Some servers, such as nginx, omit `Vary: Accept-Encoding` by default.
            vary_on_encoding(&mut fields);
        }
        let control = Control::effective(&fields);
        let policy = self.policy((status, &fields), &control, parts, times);
        let selection = Selection::new(req.fields(), &fields);
        let question = (&req.parts.method, req.fields());
        let checked = storing::check(question, (status, &fields), &control, &policy);
        let checked = selection.as_ref().map_or(Err(Uncacheable::Varies), |_| checked);
        let is_unspoken = req.is_embedded() && !is_shared_on_purpose(&fields, &control, &policy);
        let checked = checked.and(if is_unspoken { Err(Uncacheable::Useless) } else { Ok(()) });
        let refusal = checked.err().map(|why| Uncached::of(why, (status, &fields), &control));
        let is_impersonal = matches!(checked, Ok(()) | Err(Uncacheable::Useless))
            && !is_unspoken
            && (policy.is_of_use() || storing::is_silent(&fields, &control))
            && !parts.headers.contains_key(header::TRAILER);
        let is_shareable = is_impersonal && storing::is_of_the_moment(status, &fields, &control);
        let audience = Audience::of(&fields, &control, &policy);
        let own = take_private(&mut fields, &control);
        let is_for_all_hosts = parts.extensions.get::<OwnContent>().is_some();
        let stored = Stored {
            key: if is_for_all_hosts { &req.keys.address } else { &req.keys.own }.clone(),
            status,
            selection: selection.unwrap_or_default(),
            spelling: req.spelling.clone(),
            base: req.base.clone().filter(|_| !is_for_all_hosts),
            partition: req.placement.partition,
            is_joinable: !is_stream(&fields),
            generation: generation(),
            slices: None,
            feed: Weak::new(),
            audience,
            policy,
            content: SharedBody::new(),
            len,
            tags: purge::tags(&parts.headers),
            fields: compact(&fields),
            name: None,
        };
        Verdict { stored, own, refusal, is_shareable, is_impersonal }
    }

    /// Stores the head of a large response. Its body, which has the given range of the file, feeds
    /// the slices that it contains.
    fn admit_sliced(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        (Verdict { stored, own, .. }, slices): (Verdict, Slices),
        parts: Parts,
        (body, range): (Body, Range<u64>),
    ) -> (Response<Body>, bool) {
        let first = slices.range(range.start.div_ceil(slices.each));
        let is_head_only = parts.extensions.get::<HeadOnly>().is_some();
        let has_slice = !is_head_only && !first.is_empty() && first.end <= range.end;
        // A file on this edge's disk is read again at no cost.
        let (feed, unused) = match has_slice && parts.extensions.get::<OnDisk>().is_none() {
            true => (Some(Arc::new(Feed::new(body, range, first.start))), None),
            false => (None, Some(body)),
        };
        let head = Arc::new(Stored {
            slices: Some(slices),
            feed: feed.as_ref().map(Arc::downgrade).unwrap_or_default(),
            content: SharedBody::from_chunks([]),
            len: Some(0),
            ..stored
        });
        let is_stored = flight.store(head.clone());
        if let Some(body) = unused.filter(|_| !has_slice && !is_head_only) {
            return (Response::from_parts(parts, body), is_stored);
        }
        let mut response =
            respond(&head, req, None).expect("a response without a body can always be built");
        response.headers_mut().extend(own);
        // This keeps the feed until the body is attached.
        response.extensions_mut().insert(feed);
        (response, is_stored)
    }

    /// Updates and serves a stored response that the origin has revalidated. Also returns whether
    /// it is still stored. Returns `None` if its body was discarded.
    pub(super) fn freshen(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        stored: &Stored,
        parts: &Parts,
        times: Times,
    ) -> Option<(Response<Body>, bool)> {
        let before = stored;
        let mut stored = stored.clone();
        let new = &parts.headers;
        conditions::freshen(&mut stored.fields, new);
        // A 304 may repeat a private header without saying again that it is private.
        hide(&mut stored.fields, &Control::effective(&before.fields).hidden);
        if stored.fields.contains_key(header::CONTENT_ENCODING) {
            vary_on_encoding(&mut stored.fields);
        }
        let control = Control::effective(&stored.fields);
        let varied = |it: &Stored| Selection::new(&HeaderMap::new(), &it.fields);
        // The body may be private to one visitor. Neither a changed `Vary` nor a lifetime that
        // arrives with a cookie may expose it to others.
        let is_widened = varied(before) != varied(&stored)
            || new.contains_key(header::SET_COOKIE) && !before.policy.is_of_use();
        let own = take_private(&mut stored.fields, &control);
        stored.policy = self.policy((stored.status, &stored.fields), &control, parts, times);
        stored.audience = Audience::of(&stored.fields, &control, &stored.policy);
        // Ignore the current request here: the response was stored for earlier requests.
        let checked = storing::check(
            (&Method::GET, &HeaderMap::new()),
            (stored.status, &stored.fields),
            &control,
            &stored.policy,
        );
        stored.tags = before.tags.iter().chain(purge::tags(new).iter()).collect();
        stored.fields = compact(&stored.fields);
        let stored = Arc::new(stored);
        let may_stay = checked.is_ok() && !is_widened;
        let is_stored = may_stay && flight.store(stored.clone());
        let response = respond(&stored, req, None);
        if !may_stay {
            self.store.discard(&stored);
        }
        let mut response = response?;
        response.headers_mut().extend(own);
        Some((response, is_stored))
    }
}

/// Whether a response says that it may be shared: for a lifetime that it states, or else as a
/// public one that is revalidated each time.
fn is_shared_on_purpose(fields: &HeaderMap, control: &Control, policy: &Policy) -> bool {
    if policy.is_of_use() { storing::has_lifetime(fields, control) } else { control.public }
}

/// Whether a response is a sequence of events, whose beginning is of no use to a later client.
fn is_stream(fields: &HeaderMap) -> bool {
    let kind = fields.get(header::CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);
    kind.starts_with(b"text/event-stream") || kind.starts_with(b"multipart/x-mixed-replace")
}

/// Removes the headers meant only for the requester: cookies and those marked private.
fn take_private(fields: &mut HeaderMap, control: &Control) -> Vec<(HeaderName, HeaderValue)> {
    let mut own = Vec::new();
    for name in control.hidden.iter().chain([&header::SET_COOKIE]) {
        if let Entry::Occupied(entry) = fields.entry(name) {
            let (name, values) = entry.remove_entry_mult();
            own.extend(values.map(|value| (name.clone(), value)));
        }
    }
    own
}
