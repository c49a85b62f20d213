//! A property test: of two concurrent users, neither sees any of the other's data.
//!
//! The origin picks each response's headers at random. The body contains the user's name, unless
//! the headers declare the response shareable with all requests of that user's class. Any cookie
//! that the origin sets contains the name too. If it sets one, the body also contains the name,
//! unless the headers exclude just the cookie from caching.

use std::sync::{Arc, Mutex};

use aether_cdn::{Body, EdgeCache, Failure, Options, Origin, Purge, Scope};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

use crate::{request, response};

/// The number of exchanges per seed. Requests are sent two at a time.
const EXCHANGES: usize = 1000;

/// Directives, each with the widest class of requests that may share the response: 1 is anonymous,
/// 2 has a cookie or an API key, 3 has `Authorization`.
const CONTROLS: [(&str, u8); 12] = [
    ("x-nothing: 1", 1),
    ("cache-control: no-store", 0),
    ("cache-control: private, max-age=600", 0),
    ("cache-control: public, max-age=600\ncdn-cache-control: private", 0),
    ("cache-control: no-cache", 0),
    ("cache-control: max-age=0", 0),
    ("cache-control: public, max-age=0", 0),
    ("cache-control: max-age=600", 2),
    ("cache-control: max-age=600, no-cache=\"set-cookie\"", 2),
    ("cache-control: max-age=600, stale-while-revalidate=600", 2),
    ("cache-control: public, max-age=600", 3),
    ("cache-control: s-maxage=600", 3),
];
const IDENTITIES: [(&str, u8); 4] =
    [("x-guest", 1), ("cookie", 2), ("x-api-key", 2), ("authorization", 3)];

#[derive(Clone)]
struct Application(Arc<Mutex<ChaCha8Rng>>);

impl Application {
    fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.0.lock().unwrap().next_u32() as usize % choices.len()]
    }
}

impl Origin for Application {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        for _ in 0..self.pick(&[0, 1, 3]) {
            tokio::task::yield_now().await;
        }
        let named =
            |(name, class)| Some((name, request.headers().get(name)?.to_str().ok()?, class));
        let (field, who, class) = IDENTITIES.into_iter().find_map(named).unwrap();
        let status = self.pick(&[200, 200, 200, 200, 200, 302, 404, 403, 500, 503, 0]);
        if status == 0 {
            return Err("the application restarts".into());
        }
        let (control, shared_with) = self.pick(&CONTROLS);
        let sets_cookie = self.pick(&[false, false, true]);
        let varies = self.pick(&["x-other", "x-other", "x-other", "accept-encoding", "*", "all"]);
        let is_varied = varies == "*" || varies == "all";
        let is_own =
            class > shared_with || is_varied || sets_cookie && !control.contains("set-cookie");
        let text = format!("{:600}", if is_own { who } else { "news" });
        let tag = format!("\"{}\"", text.trim_end());
        let mut said = format!("{control}\ncontent-type: text/html\n");
        said += &match varies {
            "all" => format!("vary: {field}, cookie, authorization, x-api-key, x-guest\n"),
            other => format!("vary: {other}\n"),
        };
        said += &[format!("etag: {tag}\n"), String::new()][self.pick(&[0, 1])];
        said += self.pick(&["last-modified: Thu, 01 Jan 2015 00:00:00 GMT\n", ""]);
        said += &if sets_cookie {
            format!("set-cookie: a={who}\nset-cookie: b={who}")
        } else {
            String::new()
        };
        let is_same = request.headers().get("if-none-match").is_some_and(|it| *it == *tag);
        Ok(if is_same && status == 200 {
            response(304, &said, "")
        } else {
            response(status, &said, &text)
        })
    }
}

/// Returns everything that a user receives, and whether it came from the cache.
async fn visit(
    cache: &EdgeCache,
    application: &Application,
    who: &str,
    path: &str,
) -> (String, bool) {
    let (identity, _) = application.pick(&IDENTITIES);
    let other = ["accept: */*", "accept: */*", "cache-control: max-age=0", "range: bytes=0-9"];
    let said = format!("{identity}: {who}\n{}", application.pick(&other));
    let method = application.pick(&["GET", "GET", "GET", "GET", "GET", "HEAD", "POST"]);
    let (head, body) = cache.answer(request(method, path, &said), application).await.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let seen =
        format!("{method} {said:?}: {head:?} {:?}", String::from_utf8_lossy(&body).trim_end());
    (seen, head.headers["cache-status"].to_str().unwrap().contains("; hit"))
}

#[tokio::test]
async fn no_visitor_sees_anything_of_another() {
    let options = Options { memory: 1 << 20, ..Options::default() };
    let mut hits = 0;
    let usual = aether_checks::size(3, 10);
    let seeds = std::env::var("AETHER_SEEDS").map_or(usual, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let application = Application(Arc::new(Mutex::new(ChaCha8Rng::seed_from_u64(seed))));
        let mut cache = EdgeCache::new(options);
        for _ in 0..EXCHANGES / 2 {
            let path = application.pick(&["/", "/a", "/b"]);
            let visit = |who| visit(&cache, &application, who, path);
            let (ann, bob) = tokio::join!(visit("~ann~"), visit("~bob~"));
            assert!(!ann.0.contains("~bob~"), "seed {seed}: {}", ann.0);
            assert!(!bob.0.contains("~ann~"), "seed {seed}: {}", bob.0);
            hits += usize::from(ann.1) + usize::from(bob.1);
            // A soft purge simulates the expiry of the responses.
            match application.pick(&[0, 0, 0, 0, 0, 0, 1, 1, 1, 2]) {
                1 => drop(cache.purge(&Purge { scope: Scope::All, is_soft: true })),
                2 => cache = EdgeCache::new(options),
                _ => {}
            }
        }
    }
    assert!(hits as u64 > 10 * seeds, "a cache that shares nothing would pass too: {hits} hits");
}
