//! A request gets the same answer wherever its response lies, and whoever else asks.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use aether_cdn::{
    Body, EdgeCache, Options, Origin, PathRule, PublishOptions, Purge, Scope, Source,
    rules::ranges::{RequestedRange, wanted},
};
use futures::future::join_all;
use http::{Request, Response};
use http_body_util::BodyExt as _;

use crate::{
    MockOrigin, ask,
    edges::{TestEdge, three},
    get, request, response, until,
    web::Web,
};

const DATE: &str = "Mon, 05 Jan 2026 10:00:00 GMT";
/// A body that is kept in its row, one with a file of its own, and one in slices.
const SIZES: [usize; 3] = [100, 100_000, (3 << 20) + 5];

fn file(len: usize) -> String {
    "0123456789a".repeat(len / 11 + 1)[..len].to_owned()
}

/// Serves a file whose size is its path, and knows no precondition but `If-Match`.
fn file_server<B>(request: &Request<B>) -> Response<Body> {
    let len: usize = request.uri().path()[1..].parse().unwrap();
    let said = format!(
        "accept-ranges: bytes\netag: \"1\"\nlast-modified: {DATE}\ncache-control: max-age=600"
    );
    if request.headers().get("if-match").is_some_and(|tag| tag != "\"1\"") {
        return response(412, "", "");
    }
    match wanted(request.headers(), response(200, &said, "").headers(), len as u64) {
        RequestedRange::Part(part) => {
            let range = format!("content-range: bytes {}-{}/{len}", part.start, part.end - 1);
            response(
                206,
                &format!("{range}\n{said}"),
                &file(len)[part.start as usize..part.end as usize],
            )
        }
        _ => response(200, &said, &file(len)),
    }
}

/// Asks for a file in every way that needs no origin.
async fn ask_in_all_ways(
    cache: &EdgeCache,
    origin: &impl Origin,
    host: &str,
    len: usize,
    tag: &str,
) {
    let whole = file(len);
    for (method, said, status, text) in [
        ("HEAD", String::new(), 200, ""),
        ("GET", "cache-control: only-if-cached".to_owned(), 200, &whole),
        ("GET", format!("if-none-match: {tag}"), 304, ""),
        ("HEAD", format!("if-none-match: {tag}"), 304, ""),
        ("GET", format!("if-none-match: {tag}\nrange: bytes=9-"), 304, ""),
        ("GET", format!("if-match: {tag}\nrange: bytes=9-"), 206, &whole[9..]),
        ("GET", format!("if-unmodified-since: {DATE}\nrange: bytes=9-"), 206, &whole[9..]),
        ("GET", "if-range: \"0\"\nrange: bytes=9-".to_owned(), 200, &whole),
    ] {
        let mut request = request(method, &format!("/{len}"), &said);
        request.headers_mut().insert("host", host.parse().unwrap());
        let response = cache.answer(request, origin).await;
        assert_eq!(response.status(), status, "{method} {len}, {said}");
        let body = response.into_body().collect().await.unwrap().to_bytes();
        assert!(body == text, "{method} {len}, {said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_and_disk_answer_every_precondition_without_the_origin() {
    let origin = MockOrigin::new(|request| Ok(file_server(request)));
    for len in SIZES {
        let folder = tempfile::tempdir().unwrap();
        let open = || EdgeCache::in_folder(folder.path(), Options::default()).ok();
        let mut cache = open();
        let before = origin.asked();
        get(cache.as_ref().unwrap(), &origin, &format!("/{len}")).await;
        for _ in ["in memory", "on disk"] {
            ask_in_all_ways(cache.as_ref().unwrap(), &origin, "a.example", len, "\"1\"").await;
            assert_eq!(origin.asked(), before + 1, "{len}");
            drop(cache.take());
            until("the folder to be free", async || {
                cache = open();
                cache.is_some()
            })
            .await;
        }
        let other = request("GET", &format!("/{len}"), "if-match: \"0\"");
        assert_eq!(ask(&cache.unwrap(), &origin, other).await.0, 412);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn published_files_answer_every_precondition() {
    let folder = tempfile::tempdir().unwrap();
    SIZES
        .iter()
        .for_each(|len| std::fs::write(folder.path().join(len.to_string()), file(*len)).unwrap());
    let (TestEdge { edge, .. }, _) = &TestEdge::new("cdn file conditions", None).await;
    edge.publish_folder(folder.path(), PublishOptions::default(), drop).await.unwrap();
    let host = edge.host();
    let host = host.to_str().unwrap();
    for len in SIZES {
        let tag = format!("\"{}\"", aether_core::BlobId::of(file(len).as_bytes()));
        // The first of these is a miss.
        for (said, status) in
            [(format!("if-none-match: {tag}"), 304), ("if-match: \"0\"".into(), 412)]
        {
            let mut request = request("GET", &format!("/{len}"), &said);
            request.headers_mut().insert("host", edge.host());
            assert_eq!(edge.cache().answer(request, edge).await.status(), status, "{len}, {said}");
        }
        ask_in_all_ways(edge.cache(), edge, host, len, &tag).await;
    }
}

#[tokio::test]
async fn first_downloads_at_once_share_one_response() {
    let origin = MockOrigin::new(|request| Ok(file_server(request)));
    let cache = EdgeCache::default();
    origin.pause();
    let path = format!("/{}", SIZES[2]);
    let all = join_all((0..6).map(|_| get(&cache, &origin, &path)));
    let (all, ()) = tokio::join!(all, origin.resume_after(1));
    assert!(all.iter().all(|(_, text, _)| *text == file(SIZES[2])));
    assert_eq!(origin.asked(), 1);
}

#[tokio::test]
async fn a_download_outlasts_a_restart_of_the_origin() {
    let failures = std::sync::atomic::AtomicUsize::new(0);
    let origin = MockOrigin::new(move |request| {
        if !request.headers().contains_key("range") {
            let cut_short = Body::from(file(SIZES[2] / 2)).map_frame(|frame| frame);
            let mut response = file_server(request).map(|_| Body::new(cut_short));
            let range = format!("bytes 0-{}/{}", SIZES[2] - 1, SIZES[2]);
            response.headers_mut().insert("content-range", range.parse()?);
            *response.status_mut() = http::StatusCode::PARTIAL_CONTENT;
            return Ok(response);
        }
        if failures.fetch_add(1, Relaxed) < 3 {
            Err("refused".into())
        } else {
            Ok(file_server(request))
        }
    });
    let (_, text, _) = get(&EdgeCache::default(), &origin, &format!("/{}", SIZES[2])).await;
    assert!(text == file(SIZES[2]), "{}", &text[..40]);
}

#[tokio::test]
async fn visitors_with_credentials_wait_together_under_a_rule_with_a_lifetime() {
    let (TestEdge { edge, .. }, _) = &TestEdge::new("cdn cookies", None).await;
    edge.set_rule("/live/", Some("public, max-age=600")).await.unwrap();
    for (path, said, asked) in [("/live/a", "", 1), ("/live/b", "cache-control: private", 20)] {
        let origin = MockOrigin::new(move |request| {
            Ok(response(200, said, request.headers()["cookie"].to_str()?))
        });
        let edge = edge.with_origin(origin.clone());
        origin.pause();
        let all = join_all((0..20).map(async |number| {
            let mut request = request("GET", path, &format!("cookie: {number}"));
            request.headers_mut().insert("host", edge.host());
            let body = edge.cache().answer(request, &edge).await.into_body().collect().await;
            body.unwrap().to_bytes() == number.to_string()
        }));
        let (own, ()) = tokio::join!(all, origin.resume_after(1));
        assert_eq!((origin.asked(), own.iter().filter(|is_own| **is_own).count()), (asked, asked));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_edges_expired_copy_stands_in_for_the_origin() {
    let is_down = Arc::new(AtomicBool::new(false));
    let fails = Arc::clone(&is_down);
    let web = Web::new(move |_| match fails.load(Relaxed) {
        true => response(503, "", "down"),
        false => response(200, "cache-control: max-age=5\nage: 10", "old"),
    });
    let web = web.await;
    let edges = three("cdn stand-in", Source::server(&web.address())).await;
    assert_eq!(edges[0].get("/a").await.1, "old");
    is_down.store(true, Relaxed);
    assert_eq!(edges[1].get("/a").await.1, "old");
    assert_eq!(edges[1].get("/unknown").await.1, "down");
}

#[tokio::test]
async fn a_rules_header_gives_no_lifetime_to_an_error() {
    let (TestEdge { edge, .. }, _) = &TestEdge::new("cdn lasting errors", None).await;
    let mut rule = PathRule::new("/");
    rule.set_headers.push(("cache-control".into(), "max-age=31536000, immutable".into()));
    rule.set_headers.push(("x-frame-options".into(), "deny".into()));
    edge.change_rule(rule).await.unwrap();
    let origin =
        MockOrigin::new(|request| Ok(response(request.uri().path()[1..].parse()?, "", "")));
    let edge = edge.with_origin(origin);
    for (status, lasts) in [(200, true), (301, true), (403, false), (404, false), (503, false)] {
        let response = edge.cache().answer(request("GET", &format!("/{status}"), ""), &edge).await;
        let has = |name| response.headers().contains_key(name);
        assert_eq!((has("cache-control"), has("x-frame-options")), (lasts, true), "{status}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_of_many_tags_purges_a_page_in_memory_and_on_disk() {
    let tags: Vec<String> = (0..3000).map(|number| format!("t{number}")).collect();
    let said = format!("cache-control: max-age=600\nsurrogate-key: {}", tags.join(" "));
    let origin = MockOrigin::new(move |_| Ok(response(200, &said, "")));
    let folder = tempfile::tempdir().unwrap();
    for restarts in [false, true] {
        let mut cache = None;
        for _ in 0..=u8::from(restarts) {
            drop(cache.take());
            until("the folder to be free", async || {
                cache = EdgeCache::in_folder(folder.path(), Options::default()).ok();
                cache.is_some()
            })
            .await;
            if origin.asked() == usize::from(restarts) {
                get(cache.as_ref().unwrap(), &origin, "/").await;
            }
        }
        let purge = Purge { scope: Scope::Tag("t999".into()), is_soft: false };
        assert_eq!(cache.unwrap().purge(&purge), 1);
    }
}
