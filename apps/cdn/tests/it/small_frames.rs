//! Streams of small HTTP/2 frames whose receiver pauses.

use std::{convert::Infallible, sync::Arc, time::Duration};

use aether_cdn::{Body, EdgeCache, Server, Upstream};
use bytes::Bytes;
use futures::{StreamExt as _, future::join_all, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{body::Incoming, client::conn::http2 as client, server::conn::http2 as server};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::JoinSet,
};

/// A stream's receiver pauses until this much is sent, which nearly fills the edge's window.
const UNREAD: usize = 250 << 10;
/// The length of a stream, which exceeds that window.
const TOTAL: usize = 270 << 10;
/// The stream windows and send buffers of the client and the origin, so that frames wait at the
/// edge.
const SMALL: u32 = 4 << 10;

/// The streams of one connection, all in one direction.
#[derive(Clone)]
struct Streams {
    count: u32,
    frame: usize,
    /// Gets a permit from each stream that has sent [`UNREAD`] bytes.
    filled: Arc<Semaphore>,
}

impl Streams {
    fn send(&self) -> Body {
        let Self { frame, filled, .. } = self.clone();
        let message = Bytes::from(vec![7; frame]);
        Body::new(StreamBody::new(stream::iter(0..TOTAL / frame).map(move |number| {
            filled.add_permits(usize::from(number == UNREAD / frame));
            Ok::<_, Infallible>(Frame::data(message.clone()))
        })))
    }

    /// Pauses, and then returns how many frames' worth of bytes arrive.
    async fn receive(&self, body: Incoming) -> usize {
        drop(self.filled.acquire_many(self.count).await.unwrap());
        body.collect().await.unwrap().to_bytes().len() / self.frame
    }
}

async fn run_origin(listener: TcpListener, streams: Streams) {
    let answer = async |request: Request<Incoming>, streams: Streams| {
        let body = match request.uri().path() {
            "/up" => streams.receive(request.into_body()).await.to_string().into(),
            _ => streams.send(),
        };
        Ok::<_, Infallible>(Response::new(body))
    };
    let service = hyper::service::service_fn(move |request| answer(request, streams.clone()));
    let mut builder = server::Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(SMALL).initial_connection_window_size(1 << 30);
    builder.max_send_buf_size(SMALL as usize);
    let mut connections = JoinSet::new();
    loop {
        let stream = listener.accept().await.unwrap().0;
        stream.set_nodelay(true).unwrap();
        connections.spawn(builder.serve_connection(TokioIo::new(stream), service.clone()));
    }
}

/// Makes gRPC calls to `path` through an edge, and checks that each stream arrives whole.
async fn call(path: &str, count: u32, frame: usize) {
    let streams = Streams { count, frame, filled: Arc::new(Semaphore::new(0)) };
    let mut tasks = JoinSet::new();
    let origin = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", origin.local_addr().unwrap());
    tasks.spawn(run_origin(origin, streams.clone()));
    let upstream = Upstream::new(&url, Duration::from_secs(300)).unwrap();
    let edge = Server::new(EdgeCache::default(), upstream.clone(), upstream.host());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    stream.set_nodelay(true).unwrap();
    tasks.spawn(async { edge.run(listener).await.unwrap() });

    let mut builder = client::Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(SMALL).initial_connection_window_size(1 << 30);
    builder.max_send_buf_size(SMALL as usize);
    let (sender, connection) = builder.handshake(TokioIo::new(stream)).await.unwrap();
    tasks.spawn(async { drop(connection.await) });
    let calls = (0..count).map(async |_| {
        let request = Request::post(format!("http://a{path}"));
        let request = request.header("content-type", "application/grpc");
        let body = if path == "/up" { streams.send() } else { Body::empty() };
        let response = sender.clone().send_request(request.body(body).unwrap()).await.unwrap();
        assert_eq!(response.status(), 200);
        if path != "/up" {
            return streams.receive(response.into_body()).await;
        }
        let text = response.into_body().collect().await.unwrap().to_bytes();
        std::str::from_utf8(&text).unwrap().parse().unwrap()
    });
    let received = tokio::time::timeout(Duration::from_secs(300), join_all(calls)).await;
    assert_eq!(received.unwrap(), vec![TOTAL / frame; count as usize], "frames of {frame} bytes");
}

#[tokio::test]
async fn a_client_is_slowed_down_while_the_origin_pauses() {
    call("/up", 1, 5).await;
    call("/up", 8, 64).await;
}

#[tokio::test]
async fn an_origin_is_slowed_down_while_the_client_pauses() {
    call("/down", 1, 5).await;
    call("/down", 8, 64).await;
}

#[tokio::test]
#[ignore = "long: millions of frames"]
async fn the_smallest_frames_and_the_most_streams_are_slowed_down() {
    for path in ["/up", "/down"] {
        for (count, frame) in [(1, 1), (5, 5), (36, 32)] {
            call(path, count, frame).await;
        }
    }
}
