//! Attacks on a cache by untrusted clients.

use std::{net::SocketAddr, time::Duration};

use aether_cdn::{Body, EdgeCache, Server};
use futures::future::join_all;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::web::Web;

/// A cache in front of an origin that echoes each request in a cacheable response.
struct World {
    at: SocketAddr,
    web: Web,
    _edge: JoinSet<()>,
}

impl World {
    async fn new() -> Self {
        let web = Web::new(echo).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let upstream = web.upstream();
        let at = listener.local_addr().unwrap();
        let mut edge = JoinSet::new();
        edge.spawn(async move {
            let host = upstream.host();
            let server = Server::new(EdgeCache::default(), upstream, host);
            server.write_timeout(Duration::from_secs(1)).run(listener).await.unwrap();
        });
        Self { at, web, _edge: edge }
    }

    /// Sends raw bytes, and reads until the server closes the connection.
    async fn send_raw(&self, bytes: &[u8]) -> String {
        let mut stream = TcpStream::connect(self.at).await.unwrap();
        // The server may disconnect before everything is sent.
        let _ = stream.write_all(bytes).await;
        let mut answer = Vec::new();
        let read = stream.read_to_end(&mut answer);
        let _ = tokio::time::timeout(Duration::from_secs(20), read).await.expect("it ends");
        String::from_utf8_lossy(&answer).into_owned()
    }

    async fn get(&self, path: &str, said: &str) -> String {
        let head = format!("GET {path} HTTP/1.1\r\nhost: edge\r\nconnection: close\r\n{said}\r\n");
        self.send_raw(head.as_bytes()).await
    }
}

fn echo(request: &Request<Incoming>) -> Response<Body> {
    let mut echoed = format!("{} {}\n", request.method(), request.uri());
    for (name, value) in request.headers() {
        echoed.push_str(&format!("{name}: {}\n", String::from_utf8_lossy(value.as_bytes())));
    }
    if request.uri().path() == "/large" {
        // Too large for the buffers of both sockets.
        echoed = echoed.repeat((30 << 20) / echoed.len());
    }
    Response::builder().header("cache-control", "max-age=600").body(echoed.into()).unwrap()
}

#[tokio::test]
async fn what_is_no_part_of_the_address_does_not_reach_the_origin() {
    let world = World::new().await;
    for name in ["x-forwarded-host", "x-original-url", "x-rewrite-url", "forwarded", "x-host"] {
        let answer = world.get(&format!("/{name}"), &format!("{name}: evil\r\n")).await;
        assert!(answer.starts_with("HTTP/1.1 200") && !answer.contains("evil"), "{answer}");
    }
    let other = "GET / HTTP/1.1\r\nhost: evil\r\nconnection: close\r\n\r\n";
    assert!(!world.send_raw(other.as_bytes()).await.contains("evil"));
    let full = "GET http://evil/ HTTP/1.1\r\nhost: evil\r\nconnection: close\r\n\r\n";
    assert!(!world.send_raw(full.as_bytes()).await.contains("evil"));
}

#[tokio::test]
async fn one_request_is_not_two() {
    let world = World::new().await;
    // Each attempt smuggles a second request in an ambiguously framed body.
    let hidden = "GET /hidden HTTP/1.1\r\nhost: edge\r\n\r\n";
    let len = hidden.len();
    let tries = [
        format!("content-length: {len}\r\ncontent-length: 0\r\n"),
        format!("transfer-encoding: xchunked\r\ncontent-length: {len}\r\n"),
        format!("content-length: +{len}\r\n"),
        "transfer-encoding: chunked\r\ntransfer-encoding: identity\r\n".to_owned(),
    ];
    for said in tries {
        let head = format!("POST / HTTP/1.1\r\nhost: edge\r\n{said}\r\n{hidden}");
        let answer = world.send_raw(head.as_bytes()).await;
        assert!(answer.starts_with("HTTP/1.1 400"), "{said}: {answer}");
        assert_eq!(answer.matches("HTTP/1.1").count(), 1, "{said}: {answer}");
    }
}

#[tokio::test]
async fn a_body_does_not_change_what_others_get() {
    let world = World::new().await;
    let fat = "content-length: 4\r\n\r\nevil";
    let head = format!("GET /a HTTP/1.1\r\nhost: edge\r\nconnection: close\r\n{fat}");
    assert!(world.send_raw(head.as_bytes()).await.contains("fwd=method"));
    assert!(world.get("/a", "").await.contains("fwd=uri-miss"));
}

#[tokio::test]
async fn heads_are_bounded_in_size_and_time() {
    let world = World::new().await;
    let many = "a: b\r\n".repeat(200);
    assert!(world.get("/", &many).await.starts_with("HTTP/1.1 431"));
    let long = format!("a: {}\r\n", "b".repeat(100_000));
    assert!(world.get("/", &long).await.starts_with("HTTP/1.1 431"));
    // The client is disconnected before it completes its request.
    let answer = world.send_raw(b"GET / HTTP/1.1\r\nhost: edge\r\n").await;
    assert!(!answer.contains("200"), "{answer}");
}

#[tokio::test]
async fn a_path_is_what_it_says() {
    let world = World::new().await;
    for path in ["/a/../b", "/a/%2e%2e/b", "//evil/b", "/b;x", "/b?a", "/B"] {
        let answer = world.get(path, "").await;
        assert!(answer.contains(&format!("GET {path}\n")), "{path}: {answer}");
        assert!(answer.contains("uri-miss"), "it is no other's: {path}");
    }
}

#[tokio::test]
async fn ranges_cost_no_more_than_the_whole() {
    let world = World::new().await;
    let whole = world.get("/", "").await.len();
    let many = format!("range: bytes={}\r\n", vec!["0-"; 500].join(","));
    assert!(world.get("/", &many).await.len() < whole + 100);
}

#[tokio::test]
async fn who_takes_nothing_of_what_it_wanted_is_cut_off() {
    let world = World::new().await;
    let mut stream = TcpStream::connect(world.at).await.unwrap();
    stream.write_all(b"GET /large HTTP/1.1\r\nhost: edge\r\n\r\n").await.unwrap();
    // Writes fail once the server has disconnected.
    while stream.write_all(b"\r\n").await.is_ok() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_connection_of_http_2_is_for_many_requests_at_once() {
    let world = World::new().await;
    let stream = TokioIo::new(TcpStream::connect(world.at).await.unwrap());
    let (client, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { connection.await.unwrap() });
    let answers = join_all((0..300).map(|number| {
        let mut client = client.clone();
        async move {
            let request = Request::get(format!("http://evil/{}", number % 3));
            let request = request.header("x-forwarded-host", "evil").body(Body::empty());
            let answer = client.send_request(request.unwrap()).await.unwrap();
            answer.into_body().collect().await.unwrap().to_bytes()
        }
    }));
    for (number, answer) in answers.await.into_iter().enumerate() {
        let text = String::from_utf8(answer.to_vec()).unwrap();
        assert!(text.starts_with(&format!("GET /{}\n", number % 3)) && !text.contains("evil"));
    }
    assert_eq!(world.web.asked(), 3);
}
