//! Bodies that are too large to be stored whole.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use aether_cdn::{
    Body, EdgeCache, Options, Purge, Scope,
    rules::ranges::{RequestedRange, wanted},
};
use futures::future::join_all;
use http::{Request, Response};

use crate::{MockOrigin, ask, request, response};

/// The size of a slice in a [`small_cache`], and the size of the test video.
const SLICE: usize = 64 << 10;
const LEN: usize = 40 * SLICE + 7;

fn small_cache() -> EdgeCache {
    EdgeCache::new(Options { memory: 16 << 20, largest: SLICE as u64, ..Options::default() })
}

fn film(version: u64) -> &'static str {
    static FILMS: [OnceLock<String>; 4] = [const { OnceLock::new() }; 4];
    let make = || (0..=LEN / 8).map(|at| format!("{version}{at:07}")).collect();
    &FILMS[version as usize].get_or_init(make)[..LEN]
}

/// Responds like a file server, with these extra headers.
fn serve<B>(request: &Request<B>, version: u64, said: &str) -> Response<Body> {
    let said = format!("accept-ranges: bytes\n{said}");
    let film = film(version);
    match wanted(request.headers(), response(200, &said, "").headers(), LEN as u64) {
        RequestedRange::All => response(200, &said, film),
        RequestedRange::Nothing => response(416, &said, ""),
        RequestedRange::Part(part) => {
            let said =
                format!("content-range: bytes {}-{}/{LEN}\n{said}", part.start, part.end - 1);
            response(206, &said, &film[part.start as usize..part.end as usize])
        }
    }
}

/// Returns a file server, and the version of the video that it serves.
fn origin() -> (MockOrigin, Arc<AtomicU64>) {
    let version = Arc::new(AtomicU64::new(1));
    let current = version.clone();
    let origin = MockOrigin::new(move |request| {
        let version = current.load(Relaxed);
        let said = format!("cache-control: max-age=600\netag: \"{version}\"");
        let is_same = request
            .headers()
            .get("if-none-match")
            .is_some_and(|it| said.ends_with(it.to_str().unwrap()));
        Ok(if is_same { response(304, &said, "") } else { serve(request, version, &said) })
    });
    (origin, version)
}

async fn part(cache: &EdgeCache, origin: &MockOrigin, from: usize, to: usize) -> String {
    let range = format!("range: bytes={from}-{}", to - 1);
    let (status, text, _) = ask(cache, origin, request("GET", "/film", &range)).await;
    assert_eq!(status, 206);
    text
}

#[tokio::test]
async fn a_seek_costs_one_slice_however_many_make_it() {
    let cache = small_cache();
    let (origin, _) = origin();
    let film = film(1);
    assert_eq!(part(&cache, &origin, LEN - 5, LEN).await, film[LEN - 5..]);
    assert_eq!(origin.asked(), 1, "only what was wanted");
    let at = 20 * SLICE;
    let seeks = join_all((0..50).map(|step| part(&cache, &origin, at + step, at + 100))).await;
    assert!(seeks.iter().enumerate().all(|(step, text)| *text == film[at + step..at + 100]));
    assert_eq!(origin.asked(), 2);
    assert!(part(&cache, &origin, at - 1, at + SLICE + 1).await == film[at - 1..=at + SLICE]);
    assert_eq!(origin.asked(), 4, "its two neighbours");
    let beyond = request("GET", "/film", &format!("range: bytes={LEN}-"));
    assert_eq!((ask(&cache, &origin, beyond).await.0, origin.asked()), (416, 4));
    assert!(ask(&cache, &origin, request("GET", "/film", "")).await.1 == film);
    assert_eq!(origin.asked(), 4 + 41 - 3, "the parts complete each other");
}

#[tokio::test]
async fn a_first_download_leaves_its_slices_until_a_purge() {
    let cache = small_cache();
    let (origin, _) = origin();
    for said in ["", "", "cache-control: no-cache"] {
        assert!(ask(&cache, &origin, request("GET", "/film", said)).await.1 == film(1));
    }
    assert_eq!(origin.asked(), 2, "the reload has only revalidated it");
    let scope = Scope::Address("a.example/film".to_owned());
    assert_eq!(cache.purge(&Purge { scope, is_soft: false }), 1);
    for _ in 0..2 {
        part(&cache, &origin, 5, 9).await;
    }
    assert_eq!(origin.asked(), 4);
}

#[tokio::test]
async fn versions_never_mix() {
    let cache = small_cache();
    let (origin, version) = origin();
    part(&cache, &origin, 0, SLICE).await;
    version.store(2, Relaxed);
    let torn = ask(&cache, &origin, request("GET", "/film", "")).await.1;
    assert!(torn.starts_with("broken") || torn == film(2), "{}", &torn[..20]);
    assert_eq!(part(&cache, &origin, 0, 8).await, film(2)[..8]);
    version.store(3, Relaxed);
    assert_eq!(part(&cache, &origin, SLICE, SLICE + 8).await, film(3)[SLICE..SLICE + 8]);
    let resumed = request("GET", "/film", "range: bytes=8-\nif-range: \"2\"");
    assert!(ask(&cache, &origin, resumed).await.1 == film(3), "all of the new one");
}

#[tokio::test]
async fn a_film_larger_than_the_cache_is_served_within_its_memory() {
    let cache = EdgeCache::new(Options { memory: 1 << 20, ..Options::default() });
    let (origin, _) = origin();
    for _ in 0..2 {
        assert!(ask(&cache, &origin, request("GET", "/film", "")).await.1 == film(1));
        assert!(cache.stats().bytes <= 1 << 20);
    }
}

#[tokio::test]
async fn ranges_of_what_cannot_be_stored_pass() {
    for said in ["cache-control: max-age=600", "cache-control: no-store\netag: \"1\""] {
        let cache = small_cache();
        let origin = MockOrigin::new(move |it| Ok(serve(it, 1, said)));
        for asked in 1..4 {
            assert_eq!(part(&cache, &origin, 9, 20).await, film(1)[9..20]);
            assert_eq!(origin.asked(), asked);
        }
    }
}

#[tokio::test]
async fn a_crowd_that_wants_parts_of_a_small_file_is_two_to_the_origin() {
    let cache = EdgeCache::default();
    let (origin, _) = origin();
    origin.pause();
    let all = join_all((1..50).map(|to| part(&cache, &origin, 0, to)));
    tokio::join!(all, origin.resume_after(1));
    assert_eq!(origin.asked(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edges_take_a_large_file_from_each_other() {
    const LARGE: u64 = (32 << 20) + 7;
    let period = "abcdefghijklmnopqrstuvw";
    let film = bytes::Bytes::from(period.repeat(LARGE as usize / period.len() + 1));
    let film = film.slice(..LARGE as usize);
    let served = film.clone();
    let asked = Arc::new(std::sync::Mutex::new(Vec::new()));
    let log = asked.clone();
    let web = crate::web::Web::new(move |request| {
        let said = "accept-ranges: bytes\ncache-control: max-age=600\netag: \"1\"";
        let (status, said, part) = match wanted(request.headers(), &Default::default(), LARGE) {
            RequestedRange::Part(part) => {
                let range = format!("{}-{}/{LARGE}", part.start, part.end - 1);
                (206, format!("content-range: bytes {range}\n{said}"), part)
            }
            _ => (200, said.to_owned(), 0..LARGE),
        };
        log.lock().unwrap().push(part.clone());
        let body = served.slice(part.start as usize..part.end as usize);
        response(status, &said, "").map(|_| body.into())
    })
    .await;
    let source = aether_cdn::Source::Servers { urls: vec![web.address()], health: None };
    for one in &crate::edges::three("a film", source).await {
        assert!(one.get("/film").await.1 == film);
    }
    let asked = asked.lock().unwrap();
    assert_eq!(asked.iter().filter(|part| **part == (0..LARGE)).count(), 1, "{asked:?}");
    assert!(asked.len() as u64 <= 1 + LARGE.div_ceil(1 << 20), "{asked:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_download_stays_with_a_server_that_has_its_version() {
    let server = async |tag| {
        let said = format!("cache-control: max-age=600\netag: \"{tag}\"");
        crate::web::Web::new(move |request| serve(request, 1, &said)).await
    };
    let servers = [server("a").await, server("b").await];
    let addresses = servers.each_ref().map(crate::web::Web::address);
    let origin = aether_cdn::Upstreams::new(&addresses, std::time::Duration::from_secs(60), None);
    let cache = small_cache();
    let origin = origin.unwrap();
    // Store the first slice: if that one fails, the origin's whole response is passed on instead.
    let beginning = format!("range: bytes=0-{}", SLICE - 1);
    for (said, len) in [(&beginning[..], SLICE), ("", LEN)] {
        let body = cache.answer(request("GET", "/film", said), &origin).await.into_body();
        let body = http_body_util::BodyExt::collect(body).await.unwrap().to_bytes();
        assert!(body == film(1)[..len]);
    }
}
