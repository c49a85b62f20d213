//! An HTTP client for the nodes of a testnet.

use std::{
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use http::{Request, request::Builder};
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::{net::TcpStream, task::JoinSet, time::timeout_at};

const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection to a node's HTTP API, or to its site.
pub(super) struct Api {
    sender: http1::SendRequest<Full<Bytes>>,
    host: String,
    _connection: JoinSet<hyper::Result<()>>,
}

impl Api {
    pub(super) async fn connect(port: u16) -> Result<Self> {
        Self::connect_to(Ipv4Addr::LOCALHOST, port).await
    }

    pub(super) async fn connect_to(host: impl Into<IpAddr>, port: u16) -> Result<Self> {
        let stream = TcpStream::connect((host.into(), port)).await?;
        stream.set_nodelay(true)?;
        let host = stream.peer_addr()?.to_string();
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let mut tasks = JoinSet::new();
        tasks.spawn(connection);
        Ok(Self { sender, host, _connection: tasks })
    }

    pub(super) async fn get(&mut self, path: &str) -> Result<Bytes> {
        self.send(Request::get(path), "").await
    }

    pub(super) async fn post(&mut self, path: &str, body: &Value) -> Result<Value> {
        let request = Request::post(path).header("content-type", "application/json");
        Ok(serde_json::from_slice(&self.send(request, body.to_string()).await?)?)
    }

    /// Returns the response's body. Any status but a success is an error.
    pub(super) async fn send(&mut self, request: Builder, body: impl Into<Bytes>) -> Result<Bytes> {
        Ok(self.start(request, body.into()).await?.collect().await?.to_bytes())
    }

    /// Subscribes to the server-sent events of one name.
    pub(super) async fn events(mut self, path: &str, name: &str) -> Result<Events> {
        let body = self.start(Request::get(path), Bytes::new()).await?;
        let wanted = format!("event: {name}\n").into_bytes();
        Ok(Events { body, wanted, line: Vec::new(), unread: 0, _api: self })
    }

    async fn start(&mut self, request: Builder, body: Bytes) -> Result<Incoming> {
        let request = request.header("host", &self.host).body(Full::new(body))?;
        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        if !head.status.is_success() {
            bail!(
                "{}: {}",
                head.status,
                String::from_utf8_lossy(&body.collect().await?.to_bytes())
            );
        }
        Ok(body)
    }
}

/// A stream of server-sent events, which are only counted.
pub(super) struct Events {
    body: Incoming,
    /// The line that names an event.
    wanted: Vec<u8>,
    /// The part of a line that has arrived.
    line: Vec<u8>,
    unread: usize,
    _api: Api,
}

impl Events {
    /// Waits for the next `count` events.
    pub(super) async fn skip(&mut self, count: usize) -> Result<()> {
        let deadline = peer_sample::now() + EVENT_TIMEOUT;
        while self.unread < count {
            let frame = timeout_at(deadline.into(), self.body.frame()).await.ok().flatten();
            let bytes = frame.context("an event is missing")??.into_data().unwrap_or_default();
            for part in bytes.split_inclusive(|byte| *byte == b'\n') {
                self.line.extend_from_slice(part);
                if part.ends_with(b"\n") {
                    self.unread += usize::from(self.line == self.wanted);
                    self.line.clear();
                }
            }
        }
        self.unread -= count;
        Ok(())
    }
}
