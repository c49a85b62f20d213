//! Large bodies, which are fetched and stored in slices on demand.
//!
//! The URL's own row has the headers and no body. A slice is a [derived](super::derived) row, and
//! is taken only from a response with the same validators and length, so versions never mix.
//!
//! A slice that fails is tried again for about ten seconds. If the file changes during a download,
//! the download is aborted.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture, stream};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream};
use tokio::time::sleep;

use super::{
    EdgeCache,
    derived::Made,
    request::{KeyedRequest, shared_request},
};
use crate::{
    body::{Backing, Body, Failure, Feed},
    origin::{FileVersion, OnDisk, Origin},
    rules::{control::Control, ranges::content_range},
    store::{FlightId, Slices, Stored},
};

/// The size of a slice, unless the cache is too small for it.
pub(super) const SLICE_SIZE: u64 = 1 << 20;
/// The pauses after which a download tries a slice again, in milliseconds. They outlast a restart
/// of the origin.
const RETRIES: [u64; 8] = [0, 100, 200, 400, 800, 1600, 3200, 3200];

/// The error for a file whose other slices can't be had any more.
#[derive(Debug, thiserror::Error)]
#[error("the file has {0} at the origin")]
struct Outdated(&'static str);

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

/// One client's request for a sliced body.
struct Download<O> {
    cache: EdgeCache,
    head: Arc<Stored>,
    slices: Slices,
    feed: Option<Arc<Feed>>,
    req: KeyedRequest,
    origin: O,
    end: u64,
}

/// The wanted part of a slice, and whether the slice was cached.
type Opened = Result<(Body, bool), Failure>;

impl<O: Origin> Download<O> {
    /// Opens the slice with the byte `at`, from there on.
    fn open(self: &Arc<Self>, at: u64) -> BoxFuture<'static, Opened> {
        let download = Arc::clone(self);
        // Other requests may be waiting for the slice, so the fetch must continue even if this
        // client stops reading.
        #[expect(clippy::disallowed_methods, reason = "the task ends with the origin's response")]
        let task = aether_task::spawn(async move {
            let Self { cache, head, slices, end, .. } = &*download;
            let number = at / slices.each;
            let slice = slices.range(number);
            let (from, to) = (at - slice.start, slice.end.min(*end) - slice.start);
            let fetch = |flight| download.fetch(slice, flight);
            cache.derive((head, number), from, Some(to), fetch).await
        });
        async move { task.await? }.boxed()
    }

    async fn fetch(&self, slice: Range<u64>, flight: Option<FlightId>) -> Result<Made, Failure> {
        if let Some(body) = self.feed.as_ref().and_then(|feed| feed.take(slice.clone())) {
            return Ok(Made { body, backing: None });
        }
        let mut request = shared_request(&self.req, None, false);
        let fields = request.headers_mut();
        let range = format!("bytes={}-{}", slice.start, slice.end - 1);
        fields.insert(header::RANGE, range.parse()?);
        fields.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        let version = FileVersion::of(&self.head.fields);
        request.extensions_mut().insert(version.clone());
        if let Some(flight) = flight {
            request.extensions_mut().insert(self.req.lookup(flight, Some(slice.clone())));
        }
        let mut response = self.origin.fetch(request).await?;
        let status = response.status();
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return Err(format!("the origin returned {status} for a range request").into());
        }
        // Some servers offer ranges, and then send the whole file.
        let is_whole = status == StatusCode::OK
            && http_body::Body::size_hint(response.body()).exact() == Some(self.slices.total);
        let is_part = status == StatusCode::PARTIAL_CONTENT
            && content_range(response.headers()) == Some((slice.clone(), self.slices.total));
        let fault = match version.matches(&response) && (is_part || is_whole) {
            true => {
                Control::effective(response.headers()).forbids_sharing().then_some("become private")
            }
            false => Some("changed"),
        };
        if let Some(fault) = fault {
            self.cache.store.discard(&self.head);
            return Err(Outdated(fault).into());
        }
        let start = slice.start;
        let backing = response.extensions_mut().remove().map(|OnDisk(file)| -> Backing {
            Arc::new(move |part| file(start + part.start..start + part.end))
        });
        let body = match is_whole {
            true => response.into_body().part(slice),
            false => Body::sized(BodyStream::new(response.into_body()), slice.end - start),
        };
        Ok(Made { body, backing })
    }
}

/// How far a download has come.
struct Cursor<O> {
    download: Arc<Download<O>>,
    at: u64,
    /// The rest of the current slice.
    body: Body,
    /// The slice after it, which is fetched meanwhile.
    following: Option<BoxFuture<'static, Opened>>,
}

impl<O: Origin> Cursor<O> {
    fn begin_slice(&mut self, body: Body) {
        let Download { slices, end, .. } = *self.download;
        let next = slices.range(self.at / slices.each).end;
        self.following = (next < end).then(|| self.download.open(next));
        self.body = body;
    }

    /// Returns the next bytes, which must exist. A slice that fails is taken up where it broke off.
    async fn next(&mut self) -> Result<Bytes, Failure> {
        let mut pauses = RETRIES.into_iter();
        loop {
            let error = match self.try_next().await {
                Ok(bytes) => return Ok(bytes),
                Err(error) => error,
            };
            let Some(pause) = pauses.next().filter(|_| !error.is::<Outdated>()) else {
                return Err(error);
            };
            (self.body, self.following) = (Body::empty(), None);
            sleep(Duration::from_millis(pause)).await;
        }
    }

    async fn try_next(&mut self) -> Result<Bytes, Failure> {
        loop {
            if let Some(frame) = self.body.frame().await {
                let bytes = frame?.into_data().unwrap_or_default();
                self.at += bytes.len() as u64;
                return Ok(bytes);
            }
            let opening = self.following.take().unwrap_or_else(|| self.download.open(self.at));
            self.begin_slice(opening.await?.0);
        }
    }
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
    ) -> Opened {
        let (cache, req, origin) = (self.clone(), req.clone(), origin.clone());
        let feed = head.feed.upgrade();
        let download = Arc::new(Download { cache, head, slices, feed, req, origin, end: part.end });
        let (first, is_hit) = download.open(part.start).await?;
        let mut cursor = Cursor { download, at: part.start, body: Body::empty(), following: None };
        cursor.begin_slice(first);
        let frames = stream::try_unfold(cursor, |mut cursor| async move {
            if cursor.at == cursor.download.end {
                return Ok(None);
            }
            Ok(Some((Frame::data(cursor.next().await?), cursor)))
        });
        Ok((Body::sized(frames, part.end - part.start), is_hit))
    }
}
