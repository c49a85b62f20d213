//! Media types and compression of request and response bodies.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use aether_node_api::problem::Problem;
use async_compression::tokio::bufread::GzipDecoder;
use axum::{
    body::Body,
    extract::Request,
    http::{Extensions, HeaderMap, HeaderValue, StatusCode, Version, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::io::{ReaderStream, StreamReader};
use tower_http::compression::{
    CompressionLayer, Predicate,
    predicate::{NotForContentType, SizeAbove},
};

/// Minimum size of a response that is compressed, in bytes.
const MIN_COMPRESS_SIZE: u16 = 1024;

/// Maximum decompression ratio. A body may exceed it by [`ALLOWANCE`] bytes. Ordinary text and logs
/// reach a ratio of 20.
const MAX_RATIO: u64 = 200;

/// Decompressed bytes that every body is allowed, regardless of the ratio.
const ALLOWANCE: u64 = 16 << 20;

/// Compresses responses for clients that accept gzip. Skips blobs and archives, which are often
/// compressed already, and event streams, which must not be delayed.
pub(super) fn compression() -> CompressionLayer<impl Predicate> {
    // Compression would take away a file's length and its ranges.
    let is_no_file = |_: StatusCode, _: Version, headers: &HeaderMap, _: &Extensions| {
        !headers.contains_key(header::ACCEPT_RANGES)
    };
    let worth = SizeAbove::new(MIN_COMPRESS_SIZE)
        .and(is_no_file)
        .and(NotForContentType::SSE)
        .and(NotForContentType::const_new("application/octet-stream"));
    CompressionLayer::new().compress_when(worth)
}

/// Middleware that lowercases the media type, which is case-insensitive (RFC 9110, section 8.3.1),
/// decompresses gzip bodies, and rejects other content encodings.
pub(super) async fn normalize(mut request: Request, next: Next) -> Response {
    let headers = request.headers_mut();
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    if let Some(kind) = kind.map(lowercase_type) {
        let kind = HeaderValue::from_str(&kind).expect("lowercasing keeps a header value valid");
        headers.insert(header::CONTENT_TYPE, kind);
    }
    let encoding =
        headers.get(header::CONTENT_ENCODING).map(|coding| coding.as_bytes().to_ascii_lowercase());
    match encoding.as_deref() {
        None => next.run(request).await,
        Some(b"" | b"identity") => {
            headers.remove(header::CONTENT_ENCODING);
            next.run(request).await
        }
        Some(b"gzip" | b"x-gzip") => {
            headers.remove(header::CONTENT_ENCODING);
            headers.remove(header::CONTENT_LENGTH);
            next.run(request.map(gunzip)).await
        }
        Some(_) => {
            let detail = "unsupported Content-Encoding: send the body as gzip or uncompressed";
            let problem = Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail);
            ([(header::ACCEPT_ENCODING, "gzip")], problem).into_response()
        }
    }
}

/// Lowercases a media type but not its parameters, whose values must be preserved.
fn lowercase_type(kind: &str) -> String {
    let (name, parameters) = kind.split_at(kind.find(';').unwrap_or(kind.len()));
    name.trim().to_ascii_lowercase() + parameters
}

/// Decompresses a body, and aborts it if its ratio is excessive.
fn gunzip(body: Body) -> Body {
    let received = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&received);
    let count = move |piece: &Bytes| {
        counter.fetch_add(piece.len() as u64, Relaxed);
    };
    let compressed = body.into_data_stream().map_err(io::Error::other).inspect_ok(count);
    let mut decoder = GzipDecoder::new(StreamReader::new(compressed));
    // Concatenated gzip members form one body (RFC 1952, section 2.2). By default the decoder
    // silently drops all but the first.
    decoder.multiple_members(true);
    let mut grown = 0;
    Body::from_stream(ReaderStream::new(decoder).map(move |piece| {
        let piece = piece?;
        grown += piece.len() as u64;
        if grown > ALLOWANCE + received.load(Relaxed).saturating_mul(MAX_RATIO) {
            let detail = format!(
                "gzip ratio too high: the limit is {MAX_RATIO}; send the body uncompressed"
            );
            return Err(io::Error::other(detail));
        }
        Ok(piece)
    }))
}

/// Treats a JSON body, which clients send by default, as a single line of NDJSON.
#[expect(clippy::unused_async, reason = "axum requires it")]
pub async fn json_as_ndjson(mut request: Request) -> Request {
    let kind = request.headers_mut().get_mut(header::CONTENT_TYPE);
    if let Some(kind) = kind.filter(|kind| kind.as_bytes().starts_with(b"application/json")) {
        *kind = HeaderValue::from_static("application/x-ndjson");
    }
    request
}

pub type Binary<T> = ([(&'static str, &'static str); 1], T);

pub const fn binary<T>(body: T) -> Binary<T> {
    ([("content-type", "application/octet-stream")], body)
}

/// Streams a download. The response holds the permit until it ends.
pub fn download<E: std::error::Error + Send + Sync + 'static>(
    permit: OwnedSemaphorePermit,
    chunks: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
) -> Binary<Body> {
    binary(Body::from_stream(chunks.inspect_ok(move |_| _ = &permit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_type_is_made_lower_case() {
        for (kind, expected) in [
            ("Application/JSON", "application/json"),
            ("TEXT/Plain ; Charset=UTF-8", "text/plain; Charset=UTF-8"),
            ("Multipart/Form-Data; boundary=AbC", "multipart/form-data; boundary=AbC"),
        ] {
            assert_eq!(lowercase_type(kind), expected);
        }
    }
}
