//! An HTTP client for the nodes of a testnet.

use anyhow::{Result, ensure};
use bytes::Bytes;
use http::{Request, request::Builder};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::{net::TcpStream, task::JoinSet};

/// A connection to a node's HTTP API, or to its site.
pub(super) struct Api {
    sender: http1::SendRequest<Full<Bytes>>,
    host: String,
    _connection: JoinSet<hyper::Result<()>>,
}

impl Api {
    pub(super) async fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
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

    /// Returns the response's body. Any status but a success is an error.
    pub(super) async fn send(&mut self, request: Builder, body: &'static str) -> Result<Bytes> {
        let request = request.header("host", &self.host).body(Full::new(body.into()))?;
        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        ensure!(head.status.is_success(), "{}: {}", head.status, String::from_utf8_lossy(&body));
        Ok(body)
    }
}
