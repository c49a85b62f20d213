//! Tests of brokers and listeners on real nodes, with clients that speak the raw protocols.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod broker;
mod cluster;
mod consumers;
mod dead_letters;
mod door;
mod jetstream;
mod jobs;
mod lagging;
mod reserved;
mod roles;

use std::{convert::Infallible, net::SocketAddr, time::Duration};

use aether_mesh::{Node, Preset};
use aether_queue::nats::{Door, Options};
use aether_wait::{soon, until};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// A node with a NATS listener, which runs until dropped.
struct Server {
    node: Node,
    address: SocketAddr,
    task: JoinSet<Infallible>,
}

impl Server {
    async fn start(options: Options) -> Self {
        Self::on(Node::spawn(Preset::Local).await.unwrap(), options).await
    }

    async fn on(node: Node, options: Options) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut task = JoinSet::new();
        task.spawn(Door::open(&node, options).await.unwrap().run(listener));
        Self { node, address, task }
    }

    async fn until_metric(&self, line: &str) {
        while !self.node.metrics().encode().contains(&format!("aether_nats_{line}\n")) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns a client that has received `INFO` but not sent anything.
    async fn raw(&self) -> Client {
        let mut client = Client(BufReader::new(TcpStream::connect(self.address).await.unwrap()));
        assert!(client.line().await.starts_with("INFO {"));
        client
    }

    /// Returns a client that has sent a typical `CONNECT`, followed by `operations`.
    async fn client(&self, operations: &str) -> Client {
        let mut client = self.raw().await;
        let connect = r#"{"verbose":false,"pedantic":false,"headers":true,"no_responders":true}"#;
        assert_eq!(client.flush(&format!("CONNECT {connect}\n{operations}")).await, "");
        client
    }
}

/// A client that translates line endings: `\n` in the test, and `\r\n` on the wire.
struct Client(BufReader<TcpStream>);

impl Client {
    async fn send(&mut self, text: &str) {
        self.0.write_all(text.replace('\n', "\r\n").as_bytes()).await.unwrap();
    }

    /// Returns the next line, or an empty string at the end of the stream.
    async fn line(&mut self) -> String {
        let mut line = String::new();
        soon("a line", self.0.read_line(&mut line)).await.unwrap();
        line.replace("\r\n", "\n")
    }

    /// Returns all lines before `last`, or up to the end of the stream.
    async fn until(&mut self, last: &str) -> String {
        let mut heard = String::new();
        loop {
            match self.line().await {
                line if line == last || line.is_empty() => return heard,
                line => heard += &line,
            }
        }
    }

    /// Sends `operations` and a `PING`, and returns everything received before the `PONG`.
    async fn flush(&mut self, operations: &str) -> String {
        self.send(&format!("{operations}PING\n")).await;
        self.until("PONG\n").await
    }
}
