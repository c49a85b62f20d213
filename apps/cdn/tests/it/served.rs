//! Edges behind a server, and a client that sends requests exactly as they are written.

use std::net::SocketAddr;

use aether_cdn::{Edge, OriginHost, PathRule, Server};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

pub(crate) fn rule(pattern: &str, change: impl FnOnce(&mut PathRule)) -> PathRule {
    let mut rule = PathRule::new(pattern);
    change(&mut rule);
    rule
}

pub(crate) fn list(value: &str) -> Vec<String> {
    vec![value.to_owned()]
}

/// A server that runs until dropped.
pub(crate) struct Served {
    at: SocketAddr,
    _server: JoinSet<std::io::Result<()>>,
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: String,
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

impl Served {
    /// Serves an edge that takes `X-Forwarded-For` for the client's address.
    pub(crate) async fn new(edge: &Edge) -> Self {
        let server = Server::new(edge.cache().clone(), edge.clone(), edge.host());
        let proxies = ["127.0.0.1/32".parse().unwrap()];
        Self::of(server.forward_host(OriginHost::Auto).trusted_proxies(proxies)).await
    }

    pub(crate) async fn of(server: Server<impl aether_cdn::Origin>) -> Self {
        Self::on(TcpListener::bind("127.0.0.1:0").await.unwrap(), server)
    }

    pub(crate) fn on(listener: TcpListener, server: Server<impl aether_cdn::Origin>) -> Self {
        let at = listener.local_addr().unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(server.run(listener));
        Self { at, _server: tasks }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.at)
    }

    /// Sends a method and a target with these headers, one per line. The host is `shop.test` unless
    /// they name another.
    pub(crate) async fn send(&self, start: &str, lines: &str) -> Reply {
        let host = (!lines.contains("host: ")).then_some("host: shop.test");
        let lines = lines.lines().chain(host).chain(["connection: close", "", ""]);
        let request = format!("{start} HTTP/1.1\r\n{}", lines.collect::<Vec<_>>().join("\r\n"));
        let mut stream = TcpStream::connect(self.at).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut text = String::new();
        let read = stream.read_to_string(&mut text);
        tokio::time::timeout(std::time::Duration::from_secs(60), read).await.unwrap().unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Reply { status: head[9..12].parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
    }

    pub(crate) async fn get(&self, path: &str, lines: &str) -> Reply {
        self.send(&format!("GET {path}"), lines).await
    }
}
