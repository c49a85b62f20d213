//! Compression by the cache.

use std::{convert::Infallible, io::Read as _, sync::Mutex};

use aether_cdn::{Body, EdgeCache};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::HeaderMap;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};

use crate::{MockOrigin, request, response};

const PAGE: &str = "content-type: text/html; charset=utf-8\netag: \"1\"";

fn text() -> String {
    "All work and no play.\n".repeat(10_000)
}

/// Decompresses as much as possible of a stream that may be incomplete.
fn decode(coding: &str, bytes: &[u8]) -> String {
    let mut text = Vec::new();
    let _ = match coding {
        "br" => brotli::Decompressor::new(bytes, 4096).read_to_end(&mut text),
        "zstd" => zstd::Decoder::new(bytes).unwrap().read_to_end(&mut text),
        _ => flate2::read::GzDecoder::new(bytes).read_to_end(&mut text),
    };
    String::from_utf8(text).unwrap()
}

async fn get(cache: &EdgeCache, origin: &MockOrigin, said: &str) -> (u16, HeaderMap, Bytes) {
    let (head, body) = cache.answer(request("GET", "/", said), origin).await.into_parts();
    (head.status.as_u16(), head.headers, body.collect().await.unwrap().to_bytes())
}

#[tokio::test]
async fn each_coding_is_stored_once() {
    let said = format!("{PAGE}\ncache-control: max-age=600");
    let origin = MockOrigin::new(move |_| Ok(response(200, &said, &text())));
    let cache = EdgeCache::default().compressing();
    for (wanted, coding) in [
        ("gzip", "gzip"),
        ("gzip, deflate, br, zstd", "br"),
        ("br;q=0, ZSTD, gzip", "zstd"),
        ("br;q=0.5, gzip", "gzip"),
        ("br", "br"),
    ] {
        let wanted = format!("accept-encoding: {wanted}");
        let (_, fields, bytes) = get(&cache, &origin, &wanted).await;
        assert_eq!(
            (&fields["content-encoding"], &fields["vary"]),
            (&coding.parse().unwrap(), &"Accept-Encoding".parse().unwrap())
        );
        assert!(bytes.len() < 5000 && decode(coding, &bytes) == text());
        let again = format!("{wanted}\nif-none-match: {}", fields["etag"].to_str().unwrap());
        let (status, same, _) = get(&cache, &origin, &again).await;
        assert_eq!((status, &same["etag"]), (304, &fields["etag"]));
    }
    assert_eq!((origin.asked(), cache.stats().addresses), (1, 4));
    let (_, fields, bytes) = get(&cache, &origin, "").await;
    assert!(bytes == text() && fields["etag"] == "\"1\"" && fields.contains_key("vary"));
    assert_eq!(get(&cache, &origin, "accept-encoding: br\nrange: bytes=0-2").await.2, "All");
}

#[tokio::test]
async fn what_gains_nothing_or_could_betray_a_secret_stays_as_it_is() {
    for (asked, said) in [
        ("", "content-type: image/png"),
        ("", "content-type: text/event-stream"),
        ("", "content-type: text/css\ncache-control: no-transform"),
        ("", "content-type: text/css\ncontent-encoding: other"),
        ("\ncookie: a=b\nsec-fetch-site: cross-site", PAGE),
    ] {
        let origin = MockOrigin::new(move |_| Ok(response(200, said, &text())));
        let asked = format!("accept-encoding: gzip{asked}");
        assert!(
            get(&EdgeCache::default().compressing(), &origin, &asked).await.2 == text(),
            "{said}"
        );
    }
}

#[tokio::test]
async fn a_write_names_the_origin_s_tag_though_a_compressed_copy_was_read() {
    let origin = MockOrigin::new(|request| match request.headers().get("if-match") {
        Some(tag) => Ok(response(if tag == "\"1\"" { 204 } else { 412 }, "", "")),
        None => Ok(response(200, PAGE, &text())),
    });
    let cache = EdgeCache::default().compressing();
    let (_, fields, _) = get(&cache, &origin, "accept-encoding: gzip").await;
    let put = request("PUT", "/", &format!("if-match: {}", fields["etag"].to_str().unwrap()));
    assert_ne!(fields["etag"], "\"1\"");
    assert_eq!(cache.answer(put, &origin).await.status(), 204);
}

#[tokio::test]
async fn a_stream_is_flushed_when_the_origin_pauses() {
    for coding in ["br", "zstd", "gzip"] {
        let (say, mut said) = tokio::sync::mpsc::channel::<Bytes>(1);
        let frames = stream::poll_fn(move |cx| said.poll_recv(cx));
        let body = StreamBody::new(frames.map(|it| Ok::<_, Infallible>(Frame::data(it))));
        let body = Mutex::new(Some(Body::new(body)));
        let origin = MockOrigin::new(move |_| {
            let head = response(200, "content-type: application/x-ndjson", "");
            Ok(head.map(|_| body.lock().unwrap().take().unwrap()))
        });
        let cache = EdgeCache::default().compressing();
        let wanted = format!("accept-encoding: {coding}");
        let mut body = cache.answer(request("GET", "/", &wanted), &origin).await.into_body();
        let mut sent = String::new();
        let mut got = Vec::new();
        for line in ["{}\n", "[]\n"] {
            say.send(line.into()).await.unwrap();
            sent += line;
            while decode(coding, &got) != sent {
                got.extend(body.frame().await.unwrap().unwrap().into_data().unwrap());
            }
        }
    }
}
