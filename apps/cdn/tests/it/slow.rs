//! Requests that wait for a fetch get it, however long it takes.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aether_cdn::{Body, EdgeCache, Failure, Origin, Purge, Scope};
use bytes::Bytes;
use futures::{FutureExt as _, channel::mpsc, future::join_all};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tokio::time::sleep;

use crate::{MockOrigin, ask, get, request, response, until};

/// A response whose lifetime is over when it arrives, as after a slow fetch.
const LATE: &str = "cache-control: max-age=1\nage: 5\netag: \"1\"";

/// Sends requests with these headers at once, and lets the origin answer when it has the first.
async fn together(cache: &EdgeCache, origin: &MockOrigin, all: &[&str]) -> Vec<Response<Body>> {
    origin.pause();
    let next = origin.asked() + 1;
    let visits = all.iter().map(|lines| cache.answer(request("GET", "/", lines), origin));
    let mut visits: Vec<_> = visits.map(Box::pin).collect();
    assert!(visits.iter_mut().all(|visit| visit.now_or_never().is_none()));
    tokio::join!(join_all(visits), origin.resume_after(next)).0
}

async fn text(response: Response<Body>) -> String {
    String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().to_vec()).unwrap()
}

#[tokio::test]
async fn waiters_get_a_first_fetch_and_a_revalidation_that_are_stale_on_arrival() {
    let origin = MockOrigin::new(|request| match request.headers().contains_key("if-none-match") {
        true => Ok(response(304, LATE, "")),
        false => Ok(response(200, LATE, "news")),
    });
    let cache = EdgeCache::default();
    for fetches in 1..=3 {
        for response in together(&cache, &origin, &[""; 20]).await {
            assert_eq!(text(response).await, "news");
        }
        assert_eq!(origin.asked(), fetches, "later requests don't get what is stale");
    }
}

#[tokio::test]
async fn waiters_for_each_variant_share_one_fetch() {
    let origin = Slow::new(&format!("{LATE}\nvary: x-kind"), 20, 0);
    let cache = EdgeCache::default();
    let visits = (0..30).map(|number| request("GET", "/", &format!("x-kind: {}", number % 3)));
    join_all(visits.map(|visit| cache.answer(visit, &origin))).await;
    assert_eq!(origin.asked(), 3);
}

#[tokio::test]
async fn waiters_share_the_next_fetch_if_theirs_is_purged() {
    for is_soft in [false, true] {
        let origin = Slow::new(LATE, 20, 0);
        let cache = EdgeCache::default();
        let visit = || Box::pin(cache.answer(request("GET", "/", ""), &origin).then(text));
        let mut first = visit();
        assert!((&mut first).now_or_never().is_none());
        cache.purge(&Purge { scope: Scope::All, is_soft });
        let mut later: Vec<_> = (0..10).map(|_| visit()).collect();
        assert!(later.iter_mut().all(|visit| visit.now_or_never().is_none()));
        let (_, later) = tokio::join!(first, join_all(later));
        assert_eq!((later, origin.asked()), (vec!["2".to_owned(); 10], 2));
    }
}

#[tokio::test]
async fn requests_join_a_body_that_is_still_arriving_unless_it_is_purged_or_a_stream() {
    let stream = format!("{LATE}\ncontent-type: text/event-stream");
    let each_time = "cache-control: max-age=0\netag: \"1\"";
    for (said, is_purged, fetches) in
        [(LATE, false, 1), (LATE, true, 2), (&stream, false, 2), (each_time, false, 2)]
    {
        let senders = Arc::new(Mutex::new(Vec::new()));
        let open = senders.clone();
        let head = said.to_owned();
        let origin = MockOrigin::new(move |_| {
            let (sender, frames) = mpsc::channel::<Result<Frame<Bytes>, Failure>>(1);
            open.lock().unwrap().push(sender);
            Ok(response(200, &head, "").map(|_| Body::new(StreamBody::new(frames))))
        });
        let cache = EdgeCache::default();
        let _first = cache.answer(request("GET", "/", ""), &origin).await;
        if is_purged {
            cache.purge(&Purge { scope: Scope::All, is_soft: true });
        }
        let second = cache.answer(request("GET", "/", ""), &origin).await;
        for mut sender in senders.lock().unwrap().drain(..) {
            sender.try_send(Ok(Frame::data("news".into()))).unwrap();
        }
        assert_eq!((&text(second).await[..], origin.asked()), ("news", fetches), "{said}");
    }
}

#[tokio::test]
async fn waiters_get_the_error_page_unless_it_is_private() {
    for (said, first, is_shared) in [
        ("", "", true),
        ("cache-control: private", "", false),
        ("cdn-cache-control: no-store", "", false),
        ("set-cookie: a=b", "", false),
        ("vary: x-who", "x-who: ann", false),
        ("", "cookie: user=ann", false),
    ] {
        let cache = EdgeCache::default();
        // Visitors with cookies now wait together, and nothing can stand in.
        let strict = "cache-control: max-age=1, must-revalidate\nage: 5";
        get(&cache, &MockOrigin::of(strict, ""), "/").await;
        let head = format!("retry-after: 600\n{said}");
        let origin = MockOrigin::new(move |_| Ok(response(503, &head, "back at noon")));
        let replies = together(&cache, &origin, &[first, "", "cookie: user=bob"]).await;
        for (at, reply) in replies.into_iter().enumerate() {
            assert!(reply.status() == 503 && reply.headers()["retry-after"] == "600");
            assert!(at == 0 || !reply.headers().contains_key("set-cookie"));
            assert_eq!(text(reply).await == "back at noon", at == 0 || is_shared, "{said} {first}");
        }
        assert_eq!(origin.asked(), 1);
    }
}

#[tokio::test]
#[ignore = "long: waits 33 seconds, while the unit test of this has a shorter timeout"]
async fn an_origin_that_is_slower_than_the_wait_for_it_still_renews_the_page() {
    let cache = EdgeCache::default();
    get(&cache, &MockOrigin::of(LATE, "old"), "/").await;
    let origin = Slow::new("cache-control: max-age=600", 33_000, 0);
    assert_eq!(text(cache.answer(request("GET", "/", ""), &origin).await).await, "old");
    until("the late response", async || cache.explain("a.example/").await.stored[0].left > 0).await;
    assert_eq!(ask(&cache, &MockOrigin::of("", "other"), request("GET", "/", "")).await.1, "1");
}

/// An origin that takes its time for head and body, and answers with the number of the request.
#[derive(Clone)]
struct Slow {
    status: u16,
    said: Arc<str>,
    pauses: [Duration; 2],
    asked: Arc<AtomicUsize>,
}

impl Slow {
    fn new(said: &str, head_ms: u64, body_ms: u64) -> Self {
        let pauses = [head_ms, body_ms].map(Duration::from_millis);
        Self { status: 200, said: said.into(), pauses, asked: Arc::default() }
    }

    fn asked(&self) -> usize {
        self.asked.load(Ordering::Relaxed)
    }
}

impl Origin for Slow {
    async fn fetch(&self, _: Request<Body>) -> Result<Response<Body>, Failure> {
        let number = (self.asked.fetch_add(1, Ordering::Relaxed) + 1).to_string();
        let [head, body] = self.pauses;
        sleep(head).await;
        let response = response(self.status, &self.said, &number);
        if body.is_zero() {
            return Ok(response);
        }
        let frame = sleep(body).map(|()| Ok::<_, Failure>(Frame::data(Bytes::from(number))));
        Ok(response.map(|_| Body::new(StreamBody::new(frame.into_stream()))))
    }
}

mod edges {
    use std::collections::BTreeSet;

    use aether_cdn::{Edge, Source};

    use super::*;
    use crate::edges::{TestEdge, three};

    async fn send(edge: &Edge, path: &str) -> Response<Body> {
        let request = Request::get(path).header("host", edge.host()).body(Body::empty()).unwrap();
        edge.cache().answer(request, edge).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_rules_lifetime_counts_from_arrival() {
        let (one, _) = TestEdge::new("cdn arrival", None).await;
        let origin = MockOrigin::of("age: 9000\ndate: Sun, 06 Nov 1994 08:49:37 GMT", "");
        let edge = one.edge.with_origin(origin.clone());
        edge.set_rule("/", Some("max-age=600")).await.unwrap();
        text(send(&edge, "/").await).await;
        send(&edge, "/").await;
        assert_eq!(origin.asked(), 1);
    }

    /// Thirty visitors ask three edges again and again, until each has seen the fourth response.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn edges_under_load_make_one_fetch_at_a_time_and_move_on() {
        let edges = three("cdn slow origin", Source::server("http://127.0.0.1:1")).await;
        edges[0].edge.set_rule("/rule/", Some("max-age=1")).await.unwrap();
        let own = "cache-control: max-age=1";
        let outage = Slow { status: 503, ..Slow::new("retry-after: 9", 1500, 0) };
        let cases = [
            ("/rule/head", Slow::new("", 1500, 0)),
            ("/rule/body", Slow::new("", 0, 2500)),
            ("/own/head", Slow::new(own, 1500, 0)),
            ("/own/body", Slow::new(own, 0, 2500)),
            ("/own/both", Slow::new(own, 1200, 1200)),
            ("/outage", outage),
        ];
        let load = cases.iter().map(async |(path, origin)| {
            let visitors = edges.iter().cycle().take(30).map(async |one| {
                let edge = one.edge.with_origin(origin.clone());
                let mut seen = BTreeSet::new();
                while seen.len() < 4 {
                    seen.insert(text(send(&edge, path).await).await.parse::<usize>().unwrap());
                    sleep(Duration::from_millis(50)).await;
                }
            });
            join_all(visitors).await;
            // An edge that asks just as a fetch ends may begin one of its own.
            assert!(origin.asked() <= 8, "{path}: {} requests for 4 responses", origin.asked());
        });
        tokio::time::timeout(Duration::from_secs(90), join_all(load)).await.unwrap();
    }
}
