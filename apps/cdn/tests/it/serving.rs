//! The responses that clients receive, and the number of origin requests they cause.

use std::sync::{Arc, Mutex, atomic::Ordering};

use aether_cdn::{Body, EdgeCache, Options, Purge, Scope};
use bytes::Bytes;
use futures::{StreamExt as _, future::join_all};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};

use crate::{MockOrigin, ask, get, request, response};

const FRESH: &str = "cache-control: max-age=600";

fn purge(scope: Scope, is_soft: bool) -> Purge {
    Purge { scope, is_soft }
}

#[tokio::test]
async fn a_thousand_clients_are_one_to_the_origin() {
    let cache = EdgeCache::default();
    let origin = MockOrigin::of(FRESH, "hello");
    origin.pause();
    let all = join_all((0..1000).map(|_| get(&cache, &origin, "/a")));
    let (all, ()) = tokio::join!(all, origin.resume_after(1));
    assert!(all.iter().all(|(status, text, _)| (*status, &text[..]) == (200, "hello")));
    assert_eq!(origin.asked(), 1);
    let collapsed = all.iter().filter(|(_, _, outcome)| outcome.contains("collapsed")).count();
    assert_eq!(collapsed, 999);
    assert!(get(&cache, &origin, "/a").await.2.starts_with("aether; hit; ttl="));
    get(&cache, &origin, "/b").await;
    assert_eq!(origin.asked(), 2, "another address is another matter");
}

#[tokio::test]
async fn who_comes_while_a_body_does_gets_it_from_the_beginning() {
    let (send, receive) = futures::channel::mpsc::channel::<Bytes>(8);
    let body = Mutex::new(Some(receive));
    let origin = MockOrigin::new(move |_| {
        let pieces = body.lock().unwrap().take().expect("it is asked once");
        let frames = pieces.map(|piece| Ok::<_, aether_cdn::Failure>(Frame::data(piece)));
        Ok(response(200, FRESH, "").map(|_| Body::new(StreamBody::new(frames))))
    });
    let cache = EdgeCache::default();
    let mut send = send;
    send.try_send("one ".into()).unwrap();
    let mut first = cache.answer(request("GET", "/", ""), &origin).await.into_body();
    assert_eq!(first.frame().await.unwrap().unwrap().into_data().unwrap(), "one ");
    let second = cache.answer(request("GET", "/", ""), &origin).await.into_body();
    send.try_send("two".into()).unwrap();
    drop(send);
    assert_eq!(first.collect().await.unwrap().to_bytes(), "two");
    assert_eq!(second.collect().await.unwrap().to_bytes(), "one two");
}

#[tokio::test]
async fn nobody_waits_for_what_is_for_one_user() {
    let origin = MockOrigin::of("cache-control: private", "yours");
    let cache = EdgeCache::default();
    get(&cache, &origin, "/a").await;
    origin.pause();
    // If the requests were collapsed, the origin would never reach this count.
    let all = join_all((0..100).map(|_| get(&cache, &origin, "/a")));
    let (all, ()) = tokio::join!(all, origin.resume_after(101));
    assert!(all.iter().all(|(_, _, outcome)| outcome.starts_with("aether; fwd=bypass;")));
    assert_eq!(origin.asked(), 101);
}

#[tokio::test]
async fn an_origin_that_fails_is_asked_once_for_all_who_wait() {
    let cache = EdgeCache::default();
    let origin = MockOrigin::new(|_| Err("it is down".into()));
    origin.pause();
    let all = join_all((0..100).map(|_| get(&cache, &origin, "/a")));
    let (all, ()) = tokio::join!(all, origin.resume_after(1));
    assert!(all.iter().all(|(status, ..)| *status == 502));
    assert_eq!(origin.asked(), 1);
}

#[tokio::test]
async fn what_is_stale_stands_in_for_an_origin_that_fails_if_it_may() {
    let asked = std::sync::atomic::AtomicUsize::new(0);
    let origin = MockOrigin::new(move |request| {
        let said = match request.uri().path() {
            "/a" => "cache-control: max-age=1\nage: 1\netag: \"1\"",
            _ => "cache-control: max-age=1, must-revalidate\nage: 1\netag: \"1\"",
        };
        if asked.fetch_add(1, Ordering::Relaxed) < 2 {
            return Ok(response(200, said, "old"));
        }
        assert_eq!(request.headers()["if-none-match"], "\"1\"");
        Ok(response(503, "", "down"))
    });
    let cache = EdgeCache::default();
    get(&cache, &origin, "/a").await;
    get(&cache, &origin, "/b").await;
    for (status, text, outcome) in join_all((0..50).map(|_| get(&cache, &origin, "/a"))).await {
        assert_eq!((status, &text[..]), (200, "old"));
        assert!(outcome.ends_with("detail=origin-failed"), "{outcome}");
    }
    assert_eq!(get(&cache, &origin, "/b").await.0, 503);
}

#[tokio::test]
async fn a_stale_response_is_used_while_it_is_renewed() {
    let origin =
        MockOrigin::of("cache-control: max-age=0, stale-while-revalidate=60\netag: \"1\"", "a");
    let cache = EdgeCache::default();
    get(&cache, &origin, "/").await;
    origin.pause();
    for _ in 0..5 {
        assert!(get(&cache, &origin, "/").await.2.contains("; hit; ttl="));
    }
    origin.resume_after(2).await;
    assert_eq!(origin.asked(), 2, "it is renewed once at a time");
}

#[tokio::test]
async fn all_of_it_is_renewed_though_a_client_wants_the_head_alone() {
    let methods = Arc::new(Mutex::new(Vec::new()));
    let seen = methods.clone();
    let origin = MockOrigin::new(move |request| {
        seen.lock().unwrap().push(request.method().to_string());
        Ok(response(200, "cache-control: max-age=0, stale-while-revalidate=60\netag: \"1\"", "a"))
    });
    let cache = EdgeCache::default();
    get(&cache, &origin, "/").await;
    assert!(ask(&cache, &origin, request("HEAD", "/", "")).await.2.contains("; hit"));
    while methods.lock().unwrap().len() < 2 {
        tokio::task::yield_now().await;
    }
    assert_eq!(*methods.lock().unwrap(), ["GET", "GET"]);
}

#[tokio::test]
async fn parts_come_from_the_whole() {
    let said = "cache-control: max-age=600\netag: \"1\"\ncontent-length: 10";
    let cache = EdgeCache::default();
    let origin = MockOrigin::of(said, "0123456789");
    let of = async |range: &str| ask(&cache, &origin, request("GET", "/", range)).await;
    let (status, text, _) = of("range: bytes=2-4").await;
    assert_eq!((status, &text[..]), (206, "234"), "though nothing was stored yet");
    assert_eq!(of("range: bytes=-3").await.1, "789");
    assert_eq!(of("range: bytes=10-").await.0, 416);
    assert_eq!(of("range: bytes=2-4\nif-range: \"2\"").await.1, "0123456789");
    assert_eq!(of("if-none-match: \"1\"").await.0, 304);
    assert_eq!(origin.asked(), 1);
}

#[tokio::test]
async fn what_was_purged_is_not_used_again() {
    let said = "cache-control: max-age=600\nsurrogate-key: news front";
    let cache = EdgeCache::default();
    let origin = MockOrigin::of(said, "a");
    let is_hit = async |path: &str| get(&cache, &origin, path).await.2.contains("; hit");
    for path in ["/a/1", "/a/2", "/b"] {
        assert!(!is_hit(path).await && is_hit(path).await);
    }
    let address = |path: &str| Scope::Address(format!("a.example{path}"));
    assert_eq!(cache.purge(&purge(address("/a/1"), false)), 1);
    assert!(!is_hit("/a/1").await && is_hit("/a/2").await);
    assert_eq!(cache.purge(&purge(Scope::Prefix("a.example/a/".into()), false)), 2);
    assert!(!is_hit("/a/2").await && is_hit("/b").await);
    assert_eq!(cache.purge(&purge(Scope::Tag("other".into()), false)), 0);
    assert_eq!(cache.purge(&purge(Scope::Tag("news".into()), true)), 2);
    assert!(!is_hit("/b").await, "it is asked for before it is used");
    assert_eq!(cache.purge(&purge(Scope::All, false)), 2);
    assert_eq!(cache.stats().addresses, 0);
}

#[tokio::test]
async fn what_is_purged_on_its_way_is_not_stored() {
    let origin = MockOrigin::of("cache-control: max-age=600", "old");
    let cache = EdgeCache::default();
    origin.pause();
    let purged = async {
        while origin.asked() == 0 {
            tokio::task::yield_now().await;
        }
        let count = cache.purge(&purge(Scope::Prefix("a.example".into()), false));
        origin.resume_after(1).await;
        count
    };
    let ((_, text, outcome), count) = tokio::join!(get(&cache, &origin, "/a"), purged);
    assert_eq!((&text[..], count), ("old", 0));
    assert!(!outcome.contains("stored"), "{outcome}");
    assert!(!get(&cache, &origin, "/a").await.2.contains("hit"));
}

#[tokio::test]
async fn a_body_that_breaks_off_is_not_kept() {
    let origin = MockOrigin::new(|_| {
        let pieces = [Ok(Frame::data(Bytes::from("half"))), Err("reset")];
        let body = StreamBody::new(futures::stream::iter(pieces));
        Ok(response(200, FRESH, "").map(|_| Body::new(body)))
    });
    let cache = EdgeCache::default();
    assert_eq!(get(&cache, &origin, "/").await.1, "broken: reset");
    assert_eq!(get(&cache, &origin, "/").await.1, "broken: reset");
    assert_eq!((origin.asked(), cache.stats().addresses), (2, 0));
}

#[tokio::test]
async fn what_is_too_large_passes_through() {
    let options = Options { memory: 8 << 20, ..Options::default() };
    let piece = Bytes::from(vec![7; 256 << 10]);
    let origin = MockOrigin::new(move |_| {
        let pieces = vec![piece.clone(); 16].into_iter();
        let pieces = pieces.map(|piece| Ok::<_, aether_cdn::Failure>(Frame::data(piece)));
        let body = StreamBody::new(futures::stream::iter(pieces));
        Ok(response(200, FRESH, "").map(|_| Body::new(body)))
    });
    let cache = EdgeCache::new(options);
    for _ in 0..2 {
        assert_eq!(get(&cache, &origin, "/").await.1.len(), 4 << 20);
        assert_eq!(cache.stats().addresses, 0);
    }
    assert_eq!(origin.asked(), 2);
}

#[tokio::test]
async fn who_comes_late_for_what_is_too_large_gets_all_of_it() {
    let options = Options { memory: 8 << 20, ..Options::default() };
    let origin = MockOrigin::new(|request| {
        if request.headers().contains_key("if-none-match") {
            return Ok(response(304, "", ""));
        }
        let pieces = vec![Bytes::from(vec![7; 256 << 10]); 16].into_iter();
        let pieces = pieces.map(|piece| Ok::<_, aether_cdn::Failure>(Frame::data(piece)));
        let body = Body::new(StreamBody::new(futures::stream::iter(pieces)));
        Ok(response(200, "cache-control: max-age=600\netag: \"1\"", "").map(|_| body))
    });
    let cache = EdgeCache::new(options);
    let mut first = cache.answer(request("GET", "/", ""), &origin).await.into_body();
    // The body is already too large to store, and isn't complete yet.
    for _ in 0..6 {
        first.frame().await.unwrap().unwrap();
    }
    let (status, text, _) = get(&cache, &origin, "/").await;
    assert_eq!((status, text.len()), (200, 4 << 20));
}

#[tokio::test]
async fn a_change_is_seen_at_once() {
    let origin = MockOrigin::new(|request| {
        let is_read = request.method() == "GET";
        let said = if is_read { FRESH } else { "location: /made\ncontent-location: b" };
        Ok(response(if is_read { 200 } else { 201 }, said, "a"))
    });
    let cache = EdgeCache::default();
    let paths = ["/x/a", "/x/b", "/made", "/x/c"];
    for path in paths {
        get(&cache, &origin, path).await;
    }
    ask(&cache, &origin, request("POST", "/x/a", "")).await;
    let mut hits = Vec::new();
    for path in paths {
        hits.push(get(&cache, &origin, path).await.2.contains("hit"));
    }
    assert_eq!(hits, [false, false, false, true]);
}

#[tokio::test]
async fn a_reload_asks_the_origin_unless_the_edge_is_told_otherwise() {
    for (said, asked) in [("cache-control: max-age=600", 4), ("cdn-cache-control: max-age=600", 1)]
    {
        let cache = EdgeCache::default();
        let origin = MockOrigin::of(said, "a");
        let reloads = ["cache-control: max-age=0", "cache-control: no-cache", "pragma: no-cache"];
        for said in ["", "cache-control: max-age=60"].into_iter().chain(reloads).chain([""]) {
            ask(&cache, &origin, request("GET", "/", said)).await;
        }
        assert_eq!(origin.asked(), asked, "{said}");
    }
}

#[tokio::test]
async fn a_page_that_a_reload_finds_gone_is_gone_for_all() {
    let before = MockOrigin::of("cache-control: max-age=600", "a");
    let cache = EdgeCache::default();
    let after = MockOrigin::new(|_| Ok(response(404, "cache-control: no-store", "")));
    get(&cache, &before, "/").await;
    assert_eq!(ask(&cache, &after, request("GET", "/", "cache-control: no-cache")).await.0, 404);
    assert_eq!(get(&cache, &after, "/").await.0, 404);
}

#[tokio::test]
async fn only_the_origin_judges_whether_a_download_may_resume() {
    let origin = MockOrigin::new(|request| match request.headers().contains_key("if-match") {
        true => Ok(response(412, "cache-control: max-age=600", "")),
        false => Ok(response(200, "cache-control: max-age=600\netag: \"2\"", "new")),
    });
    let cache = EdgeCache::default();
    for _ in 0..2 {
        let resumed = request("GET", "/", "range: bytes=1-\nif-match: \"1\"");
        assert_eq!(ask(&cache, &origin, resumed).await.0, 412);
        assert_eq!(get(&cache, &origin, "/").await.1, "new");
    }
}

#[tokio::test]
async fn the_cache_says_why_it_stores_nothing() {
    for (asked, said, reason) in [
        ("", "", "no-lifetime"),
        ("cookie: a=b", "etag: \"1\"", "credentials"),
        ("", "cache-control: max-age=60\nset-cookie: a=b", "set-cookie"),
        ("", "cache-control: private", "private"),
        ("", "cache-control: no-store", "no-store"),
        ("", "cache-control: max-age=60\nvary: *", "vary"),
    ] {
        let cache = EdgeCache::default();
        let origin = MockOrigin::of(said, "a");
        let (_, _, status) = ask(&cache, &origin, request("GET", "/a?secret", asked)).await;
        assert!(status.ends_with(&format!("; detail={reason}")), "{status}");
        let why = cache.explain("A.example/%61?secret").await.uncached.unwrap();
        assert_eq!(
            (why.name(), &cache.uncached("a.example")[&why]),
            (reason, &vec!["/a".to_owned()])
        );
        get(&cache, &MockOrigin::of("cache-control: max-age=60", "a"), "/a?secret").await;
        let known = cache.explain("a.example/a?secret").await;
        assert_eq!(
            (known.uncached, &known.stored[0].because[..]),
            (None, "cache-control: max-age=60")
        );
    }
}
