//! Uploads that a server rejects, or reads slowly.

use std::{net::SocketAddr, time::Duration};

use aether_cdn::{Body, EdgeCache, Server, Upstream};
use bytes::Bytes;
use http::Request;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// A size larger than all buffers on the path combined.
const LARGE: usize = 16 << 20;
const REFUSED: &[u8] = b"HTTP/1.1 401 Unauthorized\r\ncontent-length: 3\r\n\r\nno\n";

/// A cache in front of a server that decides from the request head alone.
struct World {
    at: SocketAddr,
    _tasks: JoinSet<()>,
}

impl World {
    async fn new() -> Self {
        Self::with(Duration::from_secs(60)).await
    }

    /// Creates a world with this origin timeout.
    async fn with(timeout: Duration) -> Self {
        let backend = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut tasks = JoinSet::new();
        let url = format!("http://{}", backend.local_addr().unwrap());
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = backend.accept().await.unwrap();
                connections.spawn(answer(stream));
            }
        });
        let upstream = Upstream::new(&url, timeout).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        tasks.spawn(async move {
            let host = upstream.host();
            Server::new(EdgeCache::default(), upstream, host).run(listener).await.unwrap();
        });
        Self { at, _tasks: tasks }
    }
}

/// Rejects every upload except those to `/taken`, then disconnects.
async fn answer(mut stream: TcpStream) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        match stream.read_u8().await {
            Ok(byte) => head.push(byte),
            Err(_) => return,
        }
    }
    if !head.starts_with(b"POST /taken") {
        stream.write_all(REFUSED).await.unwrap();
        return;
    }
    let waits = String::from_utf8_lossy(&head).contains("100-continue");
    if waits {
        stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await.unwrap();
    }
    let mut body = [0; 5];
    stream.read_exact(&mut body).await.unwrap();
    let said = format!("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n{}", body.escape_ascii());
    stream.write_all(said.as_bytes()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_refused_hears_it_from_the_server() {
    let world = World::new().await;
    for _ in 0..50 {
        let (mut read, mut write) = TcpStream::connect(world.at).await.unwrap().into_split();
        let head = format!("POST / HTTP/1.1\r\nhost: a\r\ncontent-length: {LARGE}\r\n\r\n");
        let sent = async {
            write.write_all(head.as_bytes()).await?;
            write.write_all(&vec![7; LARGE]).await
        };
        let mut status = [0; 12];
        let (sent, heard) = tokio::join!(sent, read.read_exact(&mut status));
        heard.unwrap();
        assert_eq!(status.escape_ascii().to_string(), "HTTP/1.1 401");
        sent.expect("all of it is taken, or clients that send first wouldn't hear");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_refused_hears_it_by_http_2() {
    let world = World::new().await;
    let stream = TokioIo::new(TcpStream::connect(world.at).await.unwrap());
    let (mut client, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { connection.await.unwrap() });
    for expected in ["", "100-continue"].repeat(25) {
        let pieces = vec![Bytes::from(vec![7; 1 << 16]); LARGE >> 16].into_iter();
        let pieces = pieces.map(|piece| Ok::<_, aether_cdn::Failure>(Frame::data(piece)));
        let body = Body::new(StreamBody::new(futures::stream::iter(pieces)));
        let request = Request::post("http://a/").header("expect", expected).body(body).unwrap();
        let answer = client.send_request(request).await.unwrap();
        assert_eq!(answer.status().as_u16(), 401);
        assert_eq!(answer.into_body().collect().await.unwrap().to_bytes(), "no\n");
    }
}

#[tokio::test]
async fn the_server_says_whether_a_client_is_to_send_its_body() {
    let world = World::new().await;
    let ask = async |path: &str| {
        let mut stream = TcpStream::connect(world.at).await.unwrap();
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\nexpect: 100-continue\r\n\
             content-length: 5\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).await.unwrap();
        (stream, status.escape_ascii().to_string())
    };
    assert_eq!(ask("/").await.1, "HTTP/1.1 401", "it is told before it has sent anything");
    let (mut stream, status) = ask("/taken").await;
    assert_eq!(status, "HTTP/1.1 100");
    stream.write_all(b"hello").await.unwrap();
    let mut rest = String::new();
    stream.read_to_string(&mut rest).await.unwrap();
    assert!(rest.contains("HTTP/1.1 200") && rest.ends_with("hello"), "{rest}");
}

#[tokio::test]
async fn a_slow_upload_is_not_a_slow_server() {
    let world = World::with(Duration::from_millis(2500)).await;
    let mut stream = TcpStream::connect(world.at).await.unwrap();
    stream
        .write_all(b"POST /taken HTTP/1.1\r\nhost: a\r\ncontent-length: 5\r\n\r\n")
        .await
        .unwrap();
    for byte in b"hello" {
        tokio::time::sleep(Duration::from_millis(700)).await;
        stream.write_u8(*byte).await.unwrap();
    }
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.unwrap();
    assert_eq!(status.escape_ascii().to_string(), "HTTP/1.1 200");
}
