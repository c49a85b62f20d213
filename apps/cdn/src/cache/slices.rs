//! Large bodies, which are fetched and stored in slices on demand.
//!
//! The URL's own row has the headers and no body. A slice is a [derived](super::derived) row, and
//! is taken only from a response with the same validators and length, so versions never mix.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future::ready, stream};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use http_body_util::BodyStream;

use super::{
    EdgeCache,
    derived::derived_key,
    request::{KeyedRequest, shared_request},
};
use crate::{
    body::{Body, Failure},
    origin::{FileVersion, Origin},
    rules::{control::Control, ranges::content_range},
    store::{FlightId, Slices, Stored},
};

/// The size of a slice, unless the cache is too small for it.
pub(super) const SLICE_SIZE: u64 = 1 << 20;
/// The number of slices of a response that are fetched at a time.
const PIPELINE: usize = 2;

impl Slices {
    pub(super) fn range(self, number: u64) -> Range<u64> {
        number * self.each..self.total.min((number + 1).saturating_mul(self.each))
    }
}

/// Whether a response supports range requests, and has a validator to distinguish its versions.
pub(super) fn is_sliceable(status: StatusCode, fields: &HeaderMap) -> bool {
    let has_ranges = status == StatusCode::PARTIAL_CONTENT
        || status == StatusCode::OK
            && fields.get(header::ACCEPT_RANGES).is_some_and(|it| it == "bytes");
    let is_strong = fields.get(header::ETAG).is_some_and(|tag| tag.as_bytes().starts_with(b"\""));
    has_ranges
        && (is_strong || fields.contains_key(header::LAST_MODIFIED))
        && !fields.contains_key(header::CONTENT_ENCODING)
}

impl EdgeCache {
    /// Returns a non-empty range of a sliced body, and whether its first slice was cached. Fails if
    /// the first slice can't be fetched.
    pub(super) async fn read_slices<O: Origin>(
        &self,
        (head, slices): (Arc<Stored>, Slices),
        part: Range<u64>,
        req: &KeyedRequest,
        origin: &O,
    ) -> Result<(Body, bool), Failure> {
        let shared = Arc::new((self.clone(), head, req.clone(), origin.clone()));
        let start = move |number| {
            let shared = shared.clone();
            let slice = slices.range(number);
            let from = part.start.max(slice.start) - slice.start;
            let to = part.end.min(slice.end) - slice.start;
            // Other requests may be waiting for the slice, so the fetch must continue even if this
            // client stops reading.
            #[expect(
                clippy::disallowed_methods,
                reason = "the task ends with the origin's response"
            )]
            let task = aether_task::spawn(async move {
                let (cache, head, req, origin) = &*shared;
                let fetch =
                    |flight| cache.fetch_slice((head, slices), (slice, flight), req, origin);
                let (stored, is_hit) =
                    cache.derive(derived_key(req, head, number), head, fetch).await?;
                let body = stored
                    .content
                    .read(from, Some(to))
                    .ok_or("the slice is too large to be cached")?;
                Ok::<_, Failure>((body, is_hit))
            });
            async move { task.await? }
        };
        let numbers = part.start / slices.each..part.end.div_ceil(slices.each);
        let mut bodies = Box::pin(stream::iter(numbers).map(start).buffered(PIPELINE));
        let first = bodies.next().await.ok_or("the requested range is empty")??;
        let is_hit = first.1;
        let bodies = stream::once(ready(Ok(first))).chain(bodies);
        let frames = bodies.map_ok(|(body, _)| BodyStream::new(body)).try_flatten();
        Ok((Body::sized(frames, part.end - part.start), is_hit))
    }

    async fn fetch_slice<O: Origin>(
        &self,
        (head, slices): (&Stored, Slices),
        (slice, flight): (Range<u64>, Option<FlightId>),
        req: &KeyedRequest,
        origin: &O,
    ) -> Result<Body, Failure> {
        let mut request = shared_request(req, None, false);
        let fields = request.headers_mut();
        let range = format!("bytes={}-{}", slice.start, slice.end - 1);
        fields.insert(header::RANGE, range.parse()?);
        fields.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        let version = FileVersion::of(&head.fields);
        request.extensions_mut().insert(version.clone());
        if let Some(flight) = flight {
            request.extensions_mut().insert(req.lookup(flight, Some(slice.clone())));
        }
        let response = origin.fetch(request).await?;
        let status = response.status();
        let fields = response.headers();
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return Err(format!("the origin returned {status} for a range request").into());
        }
        let is_same = version.matches(&response)
            && status == StatusCode::PARTIAL_CONTENT
            && content_range(fields) == Some((slice.clone(), slices.total));
        if !is_same {
            self.store.finalize(&req.key, &head.content, (false, None));
            return Err("the file has changed at the origin".into());
        }
        if Control::effective(fields).forbids_sharing() {
            self.store.finalize(&req.key, &head.content, (false, None));
            return Err("the file has become private at the origin".into());
        }
        Ok(Body::sized(BodyStream::new(response.into_body()), slice.end - slice.start))
    }

    /// Streams a body that begins at offset `at`, and stores each complete slice that it contains.
    pub(super) fn tee(
        &self,
        (head, slices): (Arc<Stored>, Slices),
        req: &KeyedRequest,
        (body, mut at): (Body, u64),
    ) -> Body {
        let cache = self.clone();
        let req = req.clone();
        let mut buffer = Vec::new();
        body.inspect(move |frame| {
            let mut rest = frame.data_ref().map_or(&[][..], |data| data);
            while !rest.is_empty() && at < slices.total {
                let (number, taken);
                number = at / slices.each;
                let slice = slices.range(number);
                (taken, rest) = rest.split_at((slice.end - at).min(rest.len() as u64) as usize);
                if buffer.len() as u64 == at - slice.start {
                    buffer.extend_from_slice(taken);
                }
                at += taken.len() as u64;
                if at == slice.end && !buffer.is_empty() {
                    let flight = cache.store.solo_flight(&derived_key(&req, &head, number));
                    cache.store_derived(
                        &flight,
                        &head,
                        Bytes::from(std::mem::take(&mut buffer)).into(),
                    );
                }
            }
        })
    }
}
