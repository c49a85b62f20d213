//! A minimal gRPC client for etcd's API, and a closed loop of calls.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use aether_kv::rpc::{PutRequest, RangeRequest};
use anyhow::ensure;
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use peer_sample::now;
use prost::Message;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::{net::TcpStream, task::JoinSet};

/// Where members listen for clients. Members reach each other by 127.0.0.1, which the workload
/// `distance` delays.
pub(super) const CLIENT_HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// The number of distinct keys.
pub(crate) const KEYS: u32 = 100_000;
/// The time before a rate is counted.
pub(super) const WARM_UP: Duration = Duration::from_secs(1);
/// The size of a value, in bytes.
pub(crate) const VALUE: usize = 256;

pub(super) fn random_key(draw: &mut ChaCha8Rng) -> Bytes {
    format!("bench/{:08}", draw.next_u32() % KEYS).into()
}

pub(crate) fn random_put(draw: &mut ChaCha8Rng) -> PutRequest {
    let mut value = vec![0; VALUE];
    draw.fill_bytes(&mut value);
    PutRequest { key: random_key(draw), value: value.into(), ..PutRequest::default() }
}

/// Encodes a message behind gRPC's prefix: a flag for compression, and the length.
pub(crate) fn grpc_body(message: &impl Message) -> anyhow::Result<Vec<u8>> {
    let mut body = [&[0][..], &u32::try_from(message.encoded_len())?.to_be_bytes()].concat();
    message.encode(&mut body)?;
    Ok(body)
}

/// A connection to one member.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    sender: SendRequest<Full<Bytes>>,
    address: SocketAddr,
    _connection: Arc<JoinSet<hyper::Result<()>>>,
}

impl Client {
    pub(crate) async fn connect(host: Ipv4Addr, port: u16) -> anyhow::Result<Self> {
        let address = SocketAddr::from((host, port));
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        let mut tasks = JoinSet::new();
        tasks.spawn(connection);
        Ok(Self { sender, address, _connection: Arc::new(tasks) })
    }

    pub(crate) async fn put(self, request: PutRequest) -> anyhow::Result<()> {
        self.call("Put", &request).await
    }

    pub(crate) async fn get(self, key: Bytes) -> anyhow::Result<()> {
        self.call("Range", &RangeRequest { key, ..RangeRequest::default() }).await
    }

    /// Reads a missing key from the member's local state, which is the cheapest possible call.
    pub(super) async fn peek(self) -> anyhow::Result<()> {
        self.call("Range", &RangeRequest { serializable: true, ..RangeRequest::key("none") }).await
    }

    async fn call(mut self, method: &str, message: &impl Message) -> anyhow::Result<()> {
        let body = grpc_body(message)?;
        let url = format!("http://{}/etcdserverpb.KV/{method}", self.address);
        let request = Request::post(url).header("content-type", "application/grpc");
        let request = request.header("te", "trailers").body(Full::new(body.into()))?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = body.collect().await?;
        let status = body.trailers().and_then(|trailers| trailers.get("grpc-status"));
        ensure!(status.is_some_and(|it| it == "0"), "{method} failed: {:?}", head.headers);
        Ok(())
    }
}

/// Keeps one call in flight per client, and returns the calls per second after a warm-up.
pub(crate) async fn rate<C: Clone + Send + 'static, F>(
    clients: impl Iterator<Item = C>,
    (seconds, seed): (u64, u64),
    call: fn(C, &mut ChaCha8Rng) -> F,
) -> anyhow::Result<f64>
where
    F: Future<Output = anyhow::Result<()>> + Send + 'static,
{
    let counted = now() + WARM_UP;
    let (end, mut tasks) = (counted + Duration::from_secs(seconds), JoinSet::new());
    for (number, client) in (0..).zip(clients) {
        let (mut draw, mut count) = (ChaCha8Rng::seed_from_u64(seed), 0_u32);
        draw.set_stream(number);
        tasks.spawn(async move {
            while now() < end {
                call(client.clone(), &mut draw).await?;
                count += u32::from((counted..end).contains(&now()));
            }
            anyhow::Ok(count)
        });
    }
    let calls: u32 = tasks.join_all().await.into_iter().sum::<anyhow::Result<_>>()?;
    Ok(f64::from(calls) / seconds as f64)
}
