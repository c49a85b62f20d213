//! Tests of the server as a reverse proxy, which observe both the client side and the origin side.

use std::{convert::Infallible, net::SocketAddr, num::NonZeroU32, time::Duration};

use aether_cdn::{Body, EdgeCache, OriginHost, Server, Upstream};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use hyper::{client::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinSet,
};

/// An edge, and the listener on which the test acts as the edge's origin.
struct World {
    at: SocketAddr,
    origin: TcpListener,
    tasks: JoinSet<()>,
}

impl World {
    async fn new(configure: impl FnOnce(Server<Upstream>) -> Server<Upstream>) -> Self {
        let origin = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", origin.local_addr().unwrap());
        let upstream = Upstream::new(&url, Duration::from_secs(60)).unwrap();
        let server = Server::new(EdgeCache::default(), upstream.clone(), upstream.host());
        let server = configure(server.forward_host(OriginHost::Auto));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(async { server.run(listener).await.unwrap() });
        Self { at, origin, tasks }
    }

    async fn send(&self, head: &str) -> TcpStream {
        let mut client = TcpStream::connect(self.at).await.unwrap();
        write_head(&mut client, head).await;
        client
    }

    /// Accepts a request at the origin, and replies with the given response head.
    async fn answer(&self, head: &str) -> (String, TcpStream) {
        let mut server = self.origin.accept().await.unwrap().0;
        let request = read_head(&mut server).await;
        write_head(&mut server, head).await;
        (request, server)
    }

    /// Returns the request head that the origin receives, and the response head that the client
    /// receives.
    async fn exchange(&self, request: &str, response: &str) -> (String, String) {
        let mut client = self.send(request).await;
        let response = format!("{response}\ncontent-length: 0\nconnection: close");
        (self.answer(&response).await.0, read_head(&mut client).await)
    }

    async fn http2(&mut self) -> http2::SendRequest<Body> {
        let stream = TokioIo::new(TcpStream::connect(self.at).await.unwrap());
        let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        self.tasks.spawn(async { drop(connection.await) });
        sender
    }
}

async fn write_head(stream: &mut TcpStream, head: &str) {
    stream.write_all(format!("{head}\n\n").replace('\n', "\r\n").as_bytes()).await.unwrap();
}

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap().replace('\r', "")
}

#[track_caller]
fn assert_has(head: &str, lines: &[&str]) {
    for line in lines {
        assert!(head.lines().any(|it| it == *line), "no {line} in\n{head}");
    }
}

const OK: &str = "HTTP/1.1 200 OK";

#[tokio::test]
async fn the_origin_learns_who_asks_and_nobody_can_forge_it() {
    let world = World::new(|server| server).await;
    let forged = "GET / HTTP/1.1\nhost: Shop.example\nx-forwarded-for: evil\nx_real_ip: evil\n\
                  x-real-ip: evil\nforwarded: for=evil\nx-forwarded-host: evil";
    let (seen, _) = world.exchange(forged, OK).await;
    assert!(!seen.contains("evil"), "{seen}");
    assert_has(&seen, &["host: shop.example", "x-forwarded-host: shop.example"]);
    assert_has(&seen, &["x-forwarded-for: 127.0.0.1", "x-forwarded-proto: http"]);
}

#[tokio::test]
async fn a_response_is_for_the_host_that_the_origin_saw() {
    let world = World::new(|server| server).await;
    let public = "HTTP/1.1 200 OK\nexpires: Fri, 01 Jan 2100 00:00:00 GMT";
    for host in ["evil.example", "shop.example"] {
        world
            .exchange(&format!("GET / HTTP/1.1\nhost: {host}"), &format!("{public}\nlink: {host}"))
            .await;
    }
    for host in ["evil.example", "shop.example"] {
        let got = read_head(&mut world.send(&format!("GET / HTTP/1.1\nhost: {host}")).await).await;
        assert_has(&got, &[&format!("link: {host}")]);
    }
}

#[tokio::test]
async fn a_server_that_sees_its_own_host_redirects_to_the_public_one() {
    let world = World::new(|server| server.forward_host(OriginHost::Origin)).await;
    let own = world.origin.local_addr().unwrap();
    let login = "POST /login HTTP/1.1\nhost: shop.example\norigin: http://shop.example\n\
                 x-http-method-override: DELETE";
    let moved = format!("HTTP/1.1 303 See Other\nlocation: http://{own}/in\nkeep-alive: timeout=5");
    let (seen, got) = world.exchange(login, &moved).await;
    assert_has(&seen, &[&format!("host: {own}"), &format!("origin: http://{own}")]);
    assert_has(&seen, &["x-http-method-override: DELETE"]);
    assert_has(&got, &["location: http://shop.example/in"]);
    assert!(!got.contains("keep-alive") && !got.contains("connection"), "{got}");
    let read = "GET / HTTP/1.1\nhost: a\nx-http-method-override: DELETE";
    assert!(!world.exchange(read, OK).await.0.contains("DELETE"));
}

#[tokio::test]
async fn a_load_balancer_names_the_client() {
    let (log, mut logged) = mpsc::channel(1);
    let world = World::new(|server| {
        let server = server.trusted_proxies(["127.0.0.0/8".parse().unwrap()]).proxy_protocol();
        let server = server.connections(NonZeroU32::MIN);
        server.access_log(move |access| drop(log.try_send(access.clone())))
    });
    let world = world.await;
    let from = |client| format!("PROXY TCP4 {client} 192.0.2.9 1 2\nGET /a?b HTTP/1.1\nhost: a");
    let mut first = world.send(&from("192.0.2.1")).await;
    let (seen, _) =
        world.answer("HTTP/1.1 200 OK\ncontent-length: 4\nconnection: close\n\nab").await;
    assert_has(&seen, &["x-forwarded-for: 192.0.2.1"]);
    assert_has(&read_head(&mut first).await, &[OK]);
    let access = logged.recv().await.unwrap();
    assert_eq!(
        (access.client.to_string(), &access.path[..], access.bytes),
        ("192.0.2.1".into(), "/a?b", 4)
    );
    assert!(world.send(&from("192.0.2.1")).await.read_u8().await.is_err(), "it has one already");
    assert_has(&world.exchange(&from("192.0.2.2"), OK).await.1, &[OK]);
}

#[tokio::test]
async fn cookies_that_http_2_has_split_are_joined() {
    let mut world = World::new(|server| server).await;
    let request = Request::get("http://a/").header("cookie", "a=1").header("cookie", "b=2");
    let response = world.http2().await.send_request(request.body(Body::empty()).unwrap());
    let (_, (seen, _)) = tokio::join!(response, world.answer("HTTP/1.1 204 No Content"));
    assert_has(&seen, &["cookie: a=1; b=2"]);
}

const SWITCHED: &str = "HTTP/1.1 101 Switching Protocols\nconnection: upgrade\nupgrade: websocket\n\
                        sec-websocket-protocol: chat";

/// Checks that bytes are relayed in both directions, and that the client's close reaches the
/// server.
async fn talk(mut client: impl AsyncRead + tokio::io::AsyncWrite + Unpin, mut server: TcpStream) {
    for byte in 0..3 {
        client.write_u8(byte).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), byte);
        server.write_u8(byte + 10).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), byte + 10);
    }
    drop(client);
    assert!(server.read_u8().await.is_err());
}

#[tokio::test]
async fn a_websocket_connects_by_upgrade() {
    let world = World::new(|server| server).await;
    let upgrade =
        |to| format!("GET /ws HTTP/1.1\nhost: a\nconnection: keep-alive, Upgrade\nupgrade: {to}");
    let mut client = world.send(&upgrade("websocket")).await;
    let (seen, server) = world.answer(SWITCHED).await;
    assert_has(&seen, &["connection: Upgrade", "upgrade: websocket"]);
    assert_has(&read_head(&mut client).await, &SWITCHED.lines().collect::<Vec<_>>());
    talk(client, server).await;
    let (_, refused) = world.exchange(&upgrade("websocket"), "HTTP/1.1 403 Forbidden").await;
    assert_has(&refused, &["HTTP/1.1 403 Forbidden"]);
    assert!(!world.exchange(&upgrade("h2c"), OK).await.0.contains("h2c"));
}

#[tokio::test]
async fn a_websocket_connects_by_extended_connect() {
    let mut world = World::new(|server| server).await;
    let mut sender = world.http2().await;
    // Send a request first: its response shows that the server's HTTP/2 settings have arrived.
    let get = sender.send_request(Request::get("http://a/").body(Body::empty()).unwrap());
    tokio::join!(get, world.answer("HTTP/1.1 204 No Content\nconnection: close")).0.unwrap();
    let protocol = hyper::ext::Protocol::from_static("websocket");
    let connect = Request::connect("http://a/ws").extension(protocol).body(Body::empty()).unwrap();
    let (response, (seen, server)) =
        tokio::join!(sender.send_request(connect), world.answer(SWITCHED));
    assert_has(&seen, &["GET /ws HTTP/1.1", "upgrade: websocket"]);
    assert!(seen.contains("sec-websocket-key: "), "{seen}");
    let response = response.unwrap();
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["sec-websocket-protocol"], "chat");
    talk(TokioIo::new(hyper::upgrade::on(response).await.unwrap()), server).await;
}

#[tokio::test]
async fn early_hints_come_before_the_response_exists() {
    let world = World::new(|server| server).await;
    let mut client = world.send("GET / HTTP/1.1\nhost: a").await;
    let (_, mut server) = world.answer("HTTP/1.1 103 Early Hints\nlink: </a.css>").await;
    assert!(read_head(&mut client).await.ends_with("\nlink: </a.css>\n\n"));
    let rest = "HTTP/1.1 102 Processing\n\nHTTP/1.1 204 No Content\ncache-control: max-age=600";
    write_head(&mut server, rest).await;
    assert_eq!(read_head(&mut client).await, "HTTP/1.1 102 Processing\n\n");
    assert_has(&read_head(&mut client).await, &["HTTP/1.1 204 No Content"]);
    write_head(&mut client, "GET / HTTP/1.1\nhost: a").await;
    let hit = read_head(&mut client).await;
    assert!(hit.starts_with("HTTP/1.1 204") && !hit.contains("link"), "{hit}");
}

#[tokio::test]
async fn trailers_pass_both_ways() {
    let world = World::new(|server| server).await;
    let chunked = "transfer-encoding: chunked\ntrailer: sum\n\n1\na\n0\nsum: 97";
    let mut client =
        world.send(&format!("POST / HTTP/1.1\nhost: a\nte: trailers\n{chunked}")).await;
    let mut server = world.origin.accept().await.unwrap().0;
    assert_has(&read_head(&mut server).await, &["te: trailers"]);
    assert_has(&read_head(&mut server).await, &["sum: 97"]);
    write_head(&mut server, &format!("{OK}\n{chunked}")).await;
    read_head(&mut client).await;
    assert_has(&read_head(&mut client).await, &["sum: 97"]);
}

#[tokio::test]
async fn grpc_streams_both_ways_and_ends_with_its_status() {
    let mut world = World::new(|server| server).await;
    let mut sender = world.http2().await;
    let (say, mut said) = mpsc::channel::<Bytes>(1);
    let World { origin, mut tasks, .. } = world;
    tasks.spawn(async move {
        let echo = service_fn(async |request: Request<hyper::body::Incoming>| {
            assert_eq!(
                (request.uri().host(), &request.headers()["te"]),
                (Some("a"), &"trailers".parse().unwrap())
            );
            let status = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
            let frames = BodyStream::new(request.into_body())
                .chain(stream::iter([Ok(Frame::trailers(status))]));
            Ok::<_, Infallible>(Response::new(StreamBody::new(frames)))
        });
        let stream = TokioIo::new(origin.accept().await.unwrap().0);
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        drop(server.serve_connection(stream, echo).await);
    });
    let frames = stream::poll_fn(move |cx| said.poll_recv(cx))
        .map(|it| Ok::<_, Infallible>(Frame::data(it)));
    let call = Request::post("http://a/Echo").header("content-type", "application/grpc");
    let call = call.header("te", "trailers").body(Body::new(StreamBody::new(frames))).unwrap();
    let mut body = sender.send_request(call).await.unwrap().into_body();
    for word in ["one", "two"] {
        say.send(word.into()).await.unwrap();
        assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), word);
    }
    drop(say);
    assert_eq!(body.collect().await.unwrap().trailers().unwrap()["grpc-status"], "0");
}

#[tokio::test]
async fn silent_connections_are_closed_while_a_quiet_stream_goes_on() {
    let world = World::new(|server| server).await;
    let mut silent = Vec::new();
    for start in [&b""[..], b"PRI * HT", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"GET / HTTP/1.1\r\n"]
    {
        silent.push(TcpStream::connect(world.at).await.unwrap());
        silent.last_mut().unwrap().write_all(start).await.unwrap();
    }
    let mut client = world.send("GET /events HTTP/1.1\nhost: a").await;
    let (_, mut server) = world.answer("HTTP/1.1 200 OK\ncontent-type: text/event-stream").await;
    read_head(&mut client).await;
    for mut stream in silent {
        let closed = async { drop(stream.read_to_end(&mut Vec::new()).await) };
        tokio::time::timeout(Duration::from_secs(120), closed).await.unwrap();
    }
    write_head(&mut server, "data: still here").await;
    assert!(read_head(&mut client).await.contains("still here"));
}

#[tokio::test]
async fn what_browsers_forgive_a_server_does_no_harm() {
    let world = World::new(|server| server).await;
    let many = format!("{OK}\npolicy: a;\n b\nbad name : 1{}", "\nset-cookie: a=b".repeat(150));
    assert_has(&world.exchange("GET / HTTP/1.1\nhost: a", &many).await.1, &[OK, "set-cookie: a=b"]);
    let mut client = world.send("GET /part HTTP/1.1\nhost: a\nrange: bytes=0-1").await;
    let framed = "content-length: 1\ntransfer-encoding: chunked\nconnection: close\n\n2\nab\n0";
    world.answer(&format!("{OK}\ncontent-range: bytes 0-1/5\n{framed}")).await;
    assert_has(&read_head(&mut client).await, &["HTTP/1.1 206 Partial Content"]);
    assert_has(&read_head(&mut client).await, &["ab"]);
}
