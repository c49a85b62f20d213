//! Tests of the cache against misbehaving origins, and of the server against misbehaving clients.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod addresses;
mod attacks;
mod certificates;
mod compression;
mod conditions;
mod disk;
mod dns;
mod edges;
mod embedding;
mod histories;
mod hosted;
mod hosting;
mod layers;
mod loops;
mod one_road;
mod origins;
mod outsiders;
mod privacy;
mod proxying;
mod publishing;
mod purges;
mod readiness;
mod rule_privacy;
mod served;
mod serving;
mod sites;
mod slices;
mod slow;
mod small_frames;
mod tampering;
mod uploads;
mod visitors;
mod waiting;
mod web;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aether_cdn::{Body, EdgeCache, Failure, Origin};
use aether_wait::until;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use tokio::sync::Semaphore;

type Answer = dyn Fn(&Request<Body>) -> Result<Response<Body>, Failure> + Send + Sync;

/// A scripted origin that counts its requests and can hold back its responses.
#[derive(Clone)]
struct MockOrigin {
    answer: Arc<Answer>,
    asked: Arc<AtomicUsize>,
    /// One permit per response that may be sent.
    permits: Arc<Semaphore>,
}

impl MockOrigin {
    fn new(
        answer: impl Fn(&Request<Body>) -> Result<Response<Body>, Failure> + Send + Sync + 'static,
    ) -> Self {
        let permits = Arc::new(Semaphore::new(Semaphore::MAX_PERMITS));
        Self { answer: Arc::new(answer), asked: Arc::default(), permits }
    }

    /// Creates an origin that always returns the same response.
    fn of(said: &'static str, text: &'static str) -> Self {
        Self::new(move |_| Ok(response(200, said, text)))
    }

    fn asked(&self) -> usize {
        self.asked.load(Ordering::Relaxed)
    }

    /// Holds back all further responses.
    fn pause(&self) {
        self.permits.forget_permits(Semaphore::MAX_PERMITS);
    }

    /// Waits for `asked` requests, then releases all pending and future responses.
    async fn resume_after(&self, asked: usize) {
        let is_asked = async {
            while self.asked() < asked {
                tokio::task::yield_now().await;
            }
        };
        // Only a bug can reach this timeout.
        let is_asked = tokio::time::timeout(Duration::from_secs(60), is_asked).await;
        is_asked.unwrap_or_else(|_| panic!("it was asked {} times, not {asked}", self.asked()));
        self.permits.add_permits(Semaphore::MAX_PERMITS);
    }
}

impl Origin for MockOrigin {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        self.asked.fetch_add(1, Ordering::Relaxed);
        self.permits.acquire().await.expect("it is never closed for good").forget();
        (self.answer)(&request)
    }
}

/// Builds a response with these headers, one per line.
fn response(status: u16, said: &str, text: &str) -> Response<Body> {
    let mut response = Response::builder().status(status);
    for line in said.lines() {
        let (name, value) = line.split_once(": ").unwrap();
        response = response.header(name, value);
    }
    response.body(Body::from(text.to_owned())).unwrap()
}

/// Builds a request with these headers, one per line.
fn request(method: &str, path: &str, said: &str) -> Request<Body> {
    let mut request = Request::builder().method(method).uri(path).header("host", "a.example");
    for line in said.lines() {
        let (name, value) = line.split_once(": ").unwrap();
        request = request.header(name, value);
    }
    request.body(Body::empty()).unwrap()
}

/// Sends a request, and returns the status, body and `Cache-Status`.
async fn ask(
    cache: &EdgeCache,
    origin: &MockOrigin,
    request: Request<Body>,
) -> (u16, String, String) {
    let response = cache.answer(request, origin).await;
    let status = response.status().as_u16();
    let outcome = response.headers()["cache-status"].to_str().unwrap().to_owned();
    let body = match response.into_body().collect().await {
        Ok(body) => String::from_utf8(body.to_bytes().to_vec()).unwrap(),
        Err(error) => format!("broken: {error}"),
    };
    (status, body, outcome)
}

async fn get(cache: &EdgeCache, origin: &MockOrigin, path: &str) -> (u16, String, String) {
    ask(cache, origin, request("GET", path, "")).await
}
