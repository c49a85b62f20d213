//! A client of Ethereum's JSON-RPC, on one HTTP connection.

use std::{net::SocketAddr, time::Duration};

use aether_evm::{Address, Bytes};
use alloy_primitives::U64;
use anyhow::{bail, ensure};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::{net::TcpStream, task::JoinSet, time::sleep};

/// The number of transactions in a request.
const BATCH: usize = 500;

pub(super) struct Client {
    sender: SendRequest<Full<bytes::Bytes>>,
    _connection: JoinSet<hyper::Result<()>>,
}

impl Client {
    pub(super) async fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        Ok(Self { sender, _connection: JoinSet::from_iter([connection]) })
    }

    async fn post(&mut self, body: String) -> anyhow::Result<Value> {
        let request = http::Request::post("/").header("host", "localhost");
        let request = request.header("content-type", "application/json").body(body.into())?;
        self.sender.ready().await?;
        let response = self.sender.send_request(request).await?;
        Ok(serde_json::from_slice(&response.collect().await?.to_bytes())?)
    }

    /// Returns the response to a call, with its `result` or `error`.
    pub(super) async fn respond(&mut self, method: &str, params: Value) -> anyhow::Result<Value> {
        self.post(
            json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params }).to_string(),
        )
        .await
    }

    pub(super) async fn call(&mut self, method: &str, params: Value) -> anyhow::Result<Value> {
        let mut response = self.respond(method, params).await?;
        ensure!(response.get("error").is_none(), "{method}: {response}");
        Ok(response["result"].take())
    }

    /// Sends transactions in batches, and again those for which the pool had no room.
    pub(super) async fn send(&mut self, transactions: &[Bytes]) -> anyhow::Result<()> {
        for batch in transactions.chunks(BATCH) {
            let mut left: Vec<&Bytes> = batch.iter().collect();
            while !left.is_empty() {
                let request = |(id, raw)| {
                    let method = "eth_sendRawTransaction";
                    json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": [raw] })
                };
                let requests: Vec<_> = left.iter().enumerate().map(request).collect();
                let responses = self.post(Value::Array(requests).to_string()).await?;
                let mut again = Vec::new();
                for (raw, response) in
                    left.into_iter().zip(responses.as_array().into_iter().flatten())
                {
                    match response["error"]["message"].as_str() {
                        None => {}
                        Some("txpool is full") => again.push(raw),
                        Some(error) => bail!("a transaction was refused: {error}"),
                    }
                }
                if !again.is_empty() {
                    sleep(Duration::from_millis(100)).await;
                }
                left = again;
            }
        }
        Ok(())
    }

    /// Waits until an account has a nonce.
    pub(super) async fn until_nonce(&mut self, account: Address, nonce: u64) -> anyhow::Result<()> {
        let wanted = json!(U64::from(nonce));
        while self.call("eth_getTransactionCount", json!([account, "latest"])).await? != wanted {
            sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }
}
