//! Admission: decides whether the origin's response is stored whole, stored in slices, shared with
//! the waiting requests, or only passed through.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode,
    header::{self, Entry},
    response::Parts,
};
use http_body::Frame;
use http_body_util::BodyExt as _;
use tokio::time::timeout;

use super::{
    EdgeCache, Uncached,
    request::KeyedRequest,
    response::{apply_conditions, respond},
    slices::{SLICE_SIZE, is_sliceable},
};
use crate::{
    body::{Body, NoReaders, SharedBody},
    clock::generation,
    origin::{Born, HeadOnly, OwnContent},
    purge,
    rules::{
        conditions,
        control::{Control, hide},
        fields::remove_hops,
        freshness::{Policy, Times},
        ranges::content_range,
        storing::{self, Audience, Uncacheable},
        vary::{Selection, vary_on_encoding},
    },
    store::{Flight, OriginFailure, Row, Slices, Stored},
};

/// How long requests for a URL aren't collapsed after it returned an uncacheable response.
pub(super) const BYPASS_TTL: Duration = Duration::from_secs(120);
/// A body that stalls for this long is no longer stored, so that new requests go to the origin.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// A body that stalls for this long is aborted, even for the clients that are reading it.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(300);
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
        let is_own = parts.extensions.get::<OwnContent>().is_some();
        let too_large = len.filter(|len| *len > self.options.largest);
        if let (Some(total), None) = (too_large, verdict.refusal) {
            let each = SLICE_SIZE.min(self.options.largest);
            let is_sliced_elsewhere = parts.extensions.get::<HeadOnly>().is_some();
            let has_slices = is_sliced_elsewhere || is_sliceable(parts.status, &parts.headers);
            if has_slices && !is_own && each > 0 {
                let body = (body, part.map_or(0, |(range, _)| range.start));
                let slices = Slices { total, each };
                return self.admit_sliced(flight, req, (verdict, slices), parts, body);
            }
            verdict.refusal = Some(Uncached::TooLarge);
        }
        parts.extensions.insert(verdict.refusal);
        if verdict.refusal.is_some() || !is_whole {
            record_hint(flight, req, (parts.status, &verdict), times.came);
        }
        // A body of unknown length is treated as a stream: each client needs its own.
        let is_shareable =
            verdict.is_shareable && !flight.is_solo() && len.is_some() && req.is_client_known();
        if !is_whole || too_large.is_some() || verdict.refusal.is_some() && !is_shareable {
            let response = Response::from_parts(parts, body);
            return (
                if flight.is_solo() { response } else { apply_conditions(response, req) },
                false,
            );
        }
        let stored = Arc::new(verdict.stored);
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
        self.fill(flight.key().clone(), stored.content.clone(), (body, is_stored && !is_own));
        (response, is_stored)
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
        if flight.is_solo() {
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
            #[expect(
                clippy::disallowed_methods,
                reason = "the task ends with the body or its last reader"
            )]
            aether_task::spawn(
                async move { pump(source, &content, (MAX_ERROR_PAGE, || {})).await },
            );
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
        let refusal = checked.err().map(|why| Uncached::of(why, (status, &fields), &control));
        let is_impersonal = matches!(checked, Ok(()) | Err(Uncacheable::Useless))
            && (policy.is_of_use() || storing::is_silent(&fields, &control))
            && !parts.headers.contains_key(header::TRAILER);
        let is_shareable = is_impersonal && storing::is_of_the_moment(status, &fields, &control);
        let audience = Audience::of(&fields, &control, &policy);
        let own = take_private(&mut fields, &control);
        let stored = Stored {
            status,
            selection: selection.unwrap_or_default(),
            spelling: req.spelling.clone(),
            base: req.base.clone().filter(|_| parts.extensions.get::<OwnContent>().is_none()),
            partition: req.placement.partition,
            is_joinable: !is_stream(&fields),
            generation: generation(),
            slices: None,
            audience,
            policy,
            content: SharedBody::new(true),
            len,
            tags: purge::tags(&fields).into(),
            fields,
            name: None,
        };
        Verdict { stored, own, refusal, is_shareable, is_impersonal }
    }

    /// Stores the head of a large response, and streams its body to the client. The body begins at
    /// the given offset.
    fn admit_sliced(
        &self,
        flight: &Flight,
        req: &KeyedRequest,
        (Verdict { stored, own, .. }, slices): (Verdict, Slices),
        parts: Parts,
        body: (Body, u64),
    ) -> (Response<Body>, bool) {
        let content = SharedBody::from_bytes(bytes::Bytes::new());
        let head = Arc::new(Stored { slices: Some(slices), content, len: Some(0), ..stored });
        let is_stored = flight.store(head.clone());
        if parts.extensions.get::<HeadOnly>().is_some() {
            let mut response =
                respond(&head, req, None).expect("a response without a body can always be built");
            response.headers_mut().extend(own);
            return (response, is_stored);
        }
        let body = if is_stored { self.tee((head, slices), req, body) } else { body.0 };
        let response = Response::from_parts(parts, body);
        (if flight.is_solo() { response } else { apply_conditions(response, req) }, is_stored)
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
        let stored = Arc::new(stored);
        let may_stay = checked.is_ok() && !is_widened;
        let is_stored = may_stay && flight.store(stored.clone());
        if !may_stay {
            self.store.finalize(flight.key(), &stored.content, (false, None));
        }
        let mut response = respond(&stored, req, None)?;
        response.headers_mut().extend(own);
        Some((response, is_stored))
    }

    /// Spawns a task that receives the body, then commits or removes the stored response.
    pub(super) fn fill(
        &self,
        key: Arc<str>,
        content: Arc<SharedBody>,
        (body, is_for_disk): (Body, bool),
    ) {
        let store = self.store.clone();
        let largest = self.options.largest;
        #[expect(
            clippy::disallowed_methods,
            reason = "the task ends with the body or its last reader"
        )]
        aether_task::spawn(async move {
            let gone = || store.finalize(&key, &content, (false, None));
            let is_whole = pump(body, &content, (largest, gone)).await;
            let name = match store.disk().filter(|_| is_whole && is_for_disk) {
                Some(disk) => disk.hold(content.clone()).await,
                None => None,
            };
            store.finalize(&key, &content, (is_whole, name));
        });
    }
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

/// Records how to handle later requests for a URL whose response wasn't stored.
fn record_hint(
    flight: &Flight,
    req: &KeyedRequest,
    (status, verdict): (StatusCode, &Verdict),
    now: SystemTime,
) {
    // If the response is uncacheable only because of this request, other requests may still get a
    // cacheable one.
    let is_own = req.parts.method != Method::GET
        || flight.is_solo() && req.audience > Audience::Strangers
        || status == StatusCode::RANGE_NOT_SATISFIABLE;
    match verdict.refusal {
        None => flight.set_hint(Row::Partial(verdict.stored.audience)),
        Some(_) if is_own || status.is_server_error() => {}
        Some(_) => flight.set_hint(Row::Bypass(now + BYPASS_TTL)),
    }
}

/// Reads a body until it ends or has no readers, and returns whether it is complete and may be
/// retained. For an oversized or stalled body, calls `gone` before discarding any bytes.
async fn pump(
    mut body: Body,
    content: &Arc<SharedBody>,
    (largest, gone): (u64, impl Fn()),
) -> bool {
    let mut is_retained = true;
    let mut silence = Duration::ZERO;
    let release = |is_retained: &mut bool| {
        if std::mem::take(is_retained) {
            gone();
            content.release();
        }
    };
    let end = loop {
        let Ok(next) = timeout(STALL_TIMEOUT, body.frame()).await else {
            release(&mut is_retained);
            silence += STALL_TIMEOUT;
            if silence >= SILENCE_TIMEOUT || !content.has_readers() {
                break Err(format!(
                    "timed out: the origin sent no data for {} s",
                    silence.as_secs()
                )
                .into());
            }
            continue;
        };
        silence = Duration::ZERO;
        let bytes = match next.map(|frame| frame.map(Frame::into_data)) {
            None => break Ok(()),
            Some(Err(error)) => break Err(error),
            Some(Ok(Err(_trailers))) => continue,
            Some(Ok(Ok(bytes))) => bytes,
        };
        match content.push(bytes).await {
            Ok(len) if len > largest => release(&mut is_retained),
            Ok(_) => {}
            Err(NoReaders) => return false,
        }
    };
    content.end(end.as_ref().copied());
    is_retained && end.is_ok()
}
