//! Isolation of responses between the users of a site.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use aether_cdn::{Body, EdgeCache, Purge, Scope};
use futures::future::join_all;
use http::{Request, Response};

use crate::{MockOrigin, ask, get, request, response};

const ANN: &str = "cookie: user=ann";
const BOB: &str = "cookie: user=bob";

/// Returns the requesting user, as an application would identify them.
fn user(request: &Request<Body>) -> String {
    let said = request.headers().get("cookie").or(request.headers().get("authorization"));
    said.map_or("nobody", |said| said.to_str().unwrap()).to_owned()
}

/// Builds a user's page with the same headers for every user, as frameworks do.
fn page(said: &str, request: &Request<Body>) -> Response<Body> {
    let long_ago = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000);
    let said = format!("last-modified: {}\n{said}", httpdate::fmt_http_date(long_ago));
    response(200, &said, &format!("for {}", user(request)))
}

#[tokio::test]
async fn nobody_gets_what_is_for_another() {
    for said in ["etag: \"1\"", "cache-control: public, max-age=0", "cache-control: no-cache"] {
        let is_broken = Arc::new(AtomicBool::default());
        let breaks = is_broken.clone();
        let origin = MockOrigin::new(move |request| match breaks.load(Ordering::Relaxed) {
            true => Err("it restarts".into()),
            false => Ok(page(said, request)),
        });
        let cache = EdgeCache::default();
        let of = async |who: &str| ask(&cache, &origin, request("GET", "/account", who)).await;
        for who in [ANN, BOB, "authorization: ann", "", ANN, ""] {
            let name = who.split(": ").nth(1).unwrap_or("nobody");
            assert_eq!(of(who).await.1, format!("for {name}"), "{said}");
        }
        is_broken.store(true, Ordering::Relaxed);
        for who in [ANN, BOB, "authorization: bob"] {
            assert_eq!(of(who).await.0, 502, "{said}: {who}");
        }
        // Anonymous clients may get a stale response, provided that it was once fresh.
        let is_kept = said == "etag: \"1\"";
        assert_eq!(of("").await.0, if is_kept { 200 } else { 502 }, "{said}");
    }
}

#[tokio::test]
async fn what_strangers_do_not_find_may_be_there_for_others() {
    let origin = MockOrigin::new(|request| match &user(request)[..] {
        "user=ann" => Ok(response(200, "", "a draft")),
        _ => Ok(response(404, "", "nothing")),
    });
    let cache = EdgeCache::default();
    for _ in 0..2 {
        assert_eq!(get(&cache, &origin, "/draft").await.0, 404);
    }
    assert_eq!(origin.asked(), 1);
    assert_eq!(ask(&cache, &origin, request("GET", "/draft", ANN)).await.1, "a draft");
}

#[tokio::test]
async fn a_cookie_goes_to_whom_it_was_made_for() {
    let fresh = "cache-control: public, max-age=600\nset-cookie: user=ann\nset-cookie: lang=en";
    let origin = MockOrigin::of(fresh, "hello");
    let cache = EdgeCache::default();
    for who in ["", BOB] {
        for _ in 0..2 {
            let answer = cache.answer(request("GET", "/", who), &origin).await;
            assert_eq!(answer.headers().get_all("set-cookie").iter().count(), 2);
        }
    }
    assert_eq!(origin.asked(), 4, "each got cookies of its own");

    // The rest of a response can be shared if only its cookies are excluded.
    let origin = MockOrigin::of(
        "cache-control: max-age=600, no-cache=\"Set-Cookie\"\nset-cookie: a=1\nset-cookie: b=2",
        "hello",
    );
    let of = async |cache: &EdgeCache| {
        let answer = cache.answer(request("GET", "/", BOB), &origin).await;
        answer.headers().get_all("set-cookie").iter().count()
    };
    let cache = EdgeCache::default();
    assert_eq!((of(&cache).await, of(&cache).await, origin.asked()), (2, 0, 1));
}

#[tokio::test]
async fn what_is_still_good_may_come_with_a_cookie_or_be_for_one_user_from_now_on() {
    let origin = MockOrigin::new(|request| {
        let said = match request.headers().get("if-none-match") {
            None => return Ok(response(200, "cache-control: max-age=600\netag: \"1\"", "a")),
            Some(_) if request.uri().path() == "/private" => "cache-control: private, max-age=9",
            Some(_) => "set-cookie: user=ann",
        };
        Ok(response(304, said, ""))
    });
    let cache = EdgeCache::default();
    for path in ["/a", "/private"] {
        get(&cache, &origin, path).await;
    }
    cache.purge(&Purge { scope: Scope::All, is_soft: true });
    let answer = cache.answer(request("GET", "/a", ANN), &origin).await;
    assert_eq!(answer.status().as_u16(), 200);
    assert_eq!(answer.headers()["set-cookie"], "user=ann");
    let answer = cache.answer(request("GET", "/a", BOB), &origin).await;
    assert!(!answer.headers().contains_key("set-cookie"));
    assert_eq!(origin.asked(), 3, "it is for all");
    assert_eq!(ask(&cache, &origin, request("GET", "/private", ANN)).await.1, "a");
    assert!(!ask(&cache, &origin, request("GET", "/private", BOB)).await.2.contains("hit"));
}

#[tokio::test]
async fn who_is_known_to_an_application_waits_for_nobody() {
    let cache = EdgeCache::default();
    let origin = MockOrigin::new(|request| Ok(page("", request)));
    origin.pause();
    let all = ["", ANN, BOB, "authorization: ann", ANN];
    let asked = join_all(all.map(|who| ask(&cache, &origin, request("GET", "/next", who))));
    let (answers, ()) = tokio::join!(asked, origin.resume_after(5));
    assert_eq!(answers[2].1, "for user=bob");
}

#[tokio::test]
async fn strangers_who_wait_for_news_all_get_them() {
    // As in long polling, a later request doesn't get the same response.
    for said in ["content-length: 4", "content-length: 4\netag: \"1\""] {
        let cache = EdgeCache::default();
        let origin = MockOrigin::of(said, "news");
        origin.pause();
        let all = join_all((0..10).map(|_| get(&cache, &origin, "/next")));
        let (all, ()) = tokio::join!(all, origin.resume_after(1));
        assert!(all.iter().all(|(status, text, _)| (*status, &text[..]) == (200, "news")));
        assert_eq!(origin.asked(), 1);
        get(&cache, &origin, "/next").await;
        assert_eq!(origin.asked(), 2, "they are news no longer");
    }
}

#[tokio::test]
async fn visitors_are_one_to_the_origin_where_all_get_the_same() {
    let origin = MockOrigin::of("cache-control: max-age=600", "news");
    let cache = EdgeCache::default();
    ask(&cache, &origin, request("GET", "/", ANN)).await;
    assert!(get(&cache, &origin, "/").await.2.contains("; hit"));
    cache.purge(&Purge { scope: Scope::All, is_soft: true });
    origin.pause();
    let all = join_all((0..100).map(|_| ask(&cache, &origin, request("GET", "/", BOB))));
    let (all, ()) = tokio::join!(all, origin.resume_after(2));
    assert!(all.iter().all(|(_, text, _)| text == "news"));
    assert_eq!(origin.asked(), 2);
}

#[tokio::test]
async fn a_film_is_stored_though_visitors_ask_for_parts_of_it() {
    let origin = MockOrigin::new(|request| match request.headers().contains_key("range") {
        true => Ok(response(206, "cache-control: max-age=600\ncontent-range: bytes 0-1/4", "01")),
        false => Ok(response(200, "cache-control: max-age=600\ncontent-length: 4", "0123")),
    });
    let cache = EdgeCache::default();
    for _ in 0..4 {
        let part = request("GET", "/film", &format!("{ANN}\nrange: bytes=0-1"));
        let (status, text, _) = ask(&cache, &origin, part).await;
        assert_eq!((status, &text[..]), (206, "01"));
    }
    assert_eq!(origin.asked(), 2, "a part, and then all of it");
}
