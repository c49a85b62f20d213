//! Compression of responses that the origin hasn't compressed.
//!
//! A stored response is compressed at a high level, once per coding, into a
//! [derived](super::derived) row. Other responses are compressed at a fast level while they stream,
//! and flushed whenever the origin pauses.

mod encoder;

use std::sync::Arc;

use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use tokio::sync::Semaphore;

use self::encoder::{Coding, Encoded, encode};
use super::{EdgeCache, derived::Made, request::KeyedRequest, response::Source};
use crate::{
    body::{Body, Failure},
    rules::{
        fields::{self, members},
        storing::Audience,
        vary::{preferences, vary_on_encoding},
    },
    store::Stored,
};

/// Minimum size to compress. Smaller bodies already fit in one packet.
const MIN_LEN: u64 = 512;
/// Maximum concurrent encoders, of a few MiB each. Further responses go uncompressed.
const MAX_ENCODERS: usize = 64;

/// The limit on concurrent encoders.
#[derive(Clone)]
pub(super) struct Compression(Arc<Semaphore>);

/// The content coding of the client's cached copy, taken from the suffix of its entity tag.
pub(super) struct ClientCopy(Option<Coding>);

impl EdgeCache {
    /// Returns a handle to the same cache that compresses text and other compressible media with
    /// Brotli, Zstandard or gzip.
    ///
    /// These aren't compressed: ranges, event streams, `no-transform` responses, and responses to
    /// cross-site requests with cookies, whose size could leak secrets (BREACH).
    pub fn compressing(mut self) -> Self {
        self.compression = Some(Compression(Arc::new(Semaphore::new(MAX_ENCODERS))));
        self
    }

    pub(super) async fn compress(
        &self,
        Compression(encoders): &Compression,
        (req, copy): (&KeyedRequest, ClientCopy),
        response: &mut Response<Body>,
    ) {
        if let (StatusCode::NOT_MODIFIED, Some(coding)) = (response.status(), copy.0) {
            vary_on_encoding(response.headers_mut());
            return mark_tag(response.headers_mut(), coding);
        }
        if !is_compressible(response) {
            return;
        }
        vary_on_encoding(response.headers_mut());
        let Some(coding) = negotiate(req) else { return };
        let source = response.extensions_mut().remove::<Source>().map(|source| source.0);
        let body = match source.filter(|it| it.slices.is_none() && it.content.len().is_some()) {
            Some(stored) => {
                let make = |_| async {
                    let _permit = encoders.try_acquire()?;
                    self.store.make_room().then_some(()).ok_or("the cache's memory is full")?;
                    Ok(Made { body: encode_stored(&stored, coding).await?, backing: None })
                };
                let derived = self.derive((&stored, coding.name()), 0, None, make).await;
                derived.ok().map(|(body, _)| body)
            }
            None => encoders.clone().try_acquire_owned().ok().and_then(|permit| {
                Some(Body::new(Encoded::new(response.body_mut(), coding).ok()?).guard(permit))
            }),
        };
        let Some(body) = body else { return };
        *response.body_mut() = body;
        let fields = response.headers_mut();
        for name in
            ["content-length", "accept-ranges", "content-md5", "content-digest", "repr-digest"]
        {
            fields.remove(name);
        }
        fields.insert(header::CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
        mark_tag(fields, coding);
    }
}

async fn encode_stored(stored: &Stored, coding: Coding) -> Result<Body, Failure> {
    let body = stored.content.read(0, None).ok_or("the cached body is no longer available")?;
    let bytes = body.collect().await?.to_bytes();
    Ok(aether_task::spawn_blocking(move || encode(&bytes, coding)).await??.into())
}

fn is_compressible(response: &Response<Body>) -> bool {
    let fields = response.headers();
    let is_kept = |directive: &[u8]| directive.eq_ignore_ascii_case(b"no-transform");
    fields::is_compressible(fields)
        && !matches!(response.status().as_u16(), 100..200 | 204..=206 | 304 | 416)
        && http_body::Body::size_hint(response.body()).upper().is_none_or(|len| len >= MIN_LEN)
        && !fields.contains_key(header::CONTENT_ENCODING)
        && !members(fields, &header::CACHE_CONTROL).any(is_kept)
}

/// Returns the client's preferred coding, if compression is allowed for the request.
fn negotiate(req: &KeyedRequest) -> Option<Coding> {
    let is_foreign = req.fields().get("sec-fetch-site").is_some_and(|site| site == "cross-site");
    if req.parts.method == Method::HEAD || is_foreign && req.audience > Audience::Strangers {
        return None;
    }
    let wanted = preferences(req.fields(), &header::ACCEPT_ENCODING);
    let rank = |coding: Coding| {
        let (rank, _) = wanted.iter().find(|(_, name)| name == coding.name().as_bytes())?;
        (*rank < 1000).then_some((*rank, coding))
    };
    Coding::ALL.into_iter().filter_map(rank).min().map(|(_, coding)| coding)
}

/// Adds a suffix to a strong entity tag, since compression changes the bytes. Making the tag weak
/// would break `If-Match`.
fn mark_tag(fields: &mut HeaderMap, coding: Coding) {
    let tag = fields.get(header::ETAG).and_then(|tag| tag.to_str().ok());
    let open = tag.filter(|tag| tag.starts_with('"')).and_then(|tag| tag.strip_suffix('"'));
    if let Some(Ok(tag)) = open.map(|open| format!("{open}{}", coding.suffix()).parse()) {
        fields.insert(header::ETAG, tag);
    }
}

/// Restores the origin's entity tags in a request's conditional headers.
pub(super) fn unmark_tags(fields: &mut HeaderMap) -> ClientCopy {
    let mut copy = None;
    for name in [header::IF_NONE_MATCH, header::IF_MATCH] {
        let Some(tags) = fields.get_mut(name) else { continue };
        for coding in Coding::ALL {
            let marked = tags.to_str().ok().filter(|tags| tags.contains(coding.suffix()));
            if let Some(Ok(plain)) = marked.map(|tags| tags.replace(coding.suffix(), "\"").parse())
            {
                (*tags, copy) = (plain, Some(coding));
            }
        }
    }
    ClientCopy(copy)
}
