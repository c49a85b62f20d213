//! The clients, the dashboard's requests, and a collector that discards its spans.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Result;
use bytes::Bytes;
use futures::future::try_join_all;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Empty};
use hyper::{body::Incoming, server, service::service_fn};
use hyper_util::rt::TokioIo;
use peer_sample::now;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::{net::TcpListener, task::JoinSet};

use crate::works::{
    api::Api,
    kv::client::{Client, random_put},
    testnet::Testnet,
};

const CALLERS: usize = 64;
const WRITERS: usize = 256;

#[derive(Clone, Copy, Debug)]
pub(super) enum Load {
    Calls,
    Puts,
}

impl Load {
    /// Returns the name and the unit of its rate.
    pub(super) fn metric(self) -> (&'static str, &'static str) {
        match self {
            Self::Calls => ("calls", "calls/s"),
            Self::Puts => ("puts", "puts/s"),
        }
    }

    /// Runs the load for a time, and returns its operations per second.
    pub(super) async fn rate(self, testnet: &Testnet, length: Duration) -> Result<f64> {
        match self {
            Self::Calls => {
                let ports = testnet.api_ports.iter().cycle().take(CALLERS);
                let callers = try_join_all(ports.map(|port| Api::connect(*port))).await?;
                closed_loop(callers, length, async |api, random| add(api, random.next_u32()).await)
                    .await
            }
            Self::Puts => {
                let ports = testnet.etcd_ports.iter();
                let clients =
                    ports.map(|port| Client::connect(std::net::Ipv4Addr::LOCALHOST, *port));
                let clients = try_join_all(clients).await?;
                let writers = clients.iter().cycle().take(WRITERS).cloned().collect();
                closed_loop(writers, length, async |client: &mut Client, random| {
                    client.clone().put(random_put(random)).await
                })
                .await
            }
        }
    }

    /// Asks the first node once for all that the dashboard's page of this load shows.
    pub(super) async fn look(self, testnet: &Testnet) -> Result<()> {
        let panels = match self {
            Self::Calls => ["services", "overview/gather?path=/v1/services/calls"],
            Self::Puts => ["replication", "stores/default/locks"],
        };
        let get = async |route| {
            let mut api = Api::connect(testnet.api_ports[0]).await?;
            api.send(Request::get(format!("/v1/{route}")), "").await
        };
        let routes = panels.into_iter().chain(["overview", "metrics/history"]);
        try_join_all(routes.map(get)).await.map(drop)
    }
}

/// Keeps one operation in flight for each client, and returns the operations per second.
async fn closed_loop<C>(
    clients: Vec<C>,
    length: Duration,
    operate: impl AsyncFn(&mut C, &mut ChaCha8Rng) -> Result<()>,
) -> Result<f64> {
    let start = now();
    let run = async |(seed, mut client)| {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut count = 0_u32;
        while start.elapsed() < length {
            operate(&mut client, &mut random).await?;
            count += 1;
        }
        anyhow::Ok(count)
    };
    let counts = try_join_all((0..).zip(clients).map(run)).await?;
    Ok(f64::from(counts.iter().sum::<u32>()) / start.elapsed().as_secs_f64())
}

async fn add(api: &mut Api, key: u32) -> Result<()> {
    let request = Request::post(format!("/v1/services/math/add?owner={key}"));
    api.send(request.header("content-type", "application/json"), "[1, 2]").await.map(drop)
}

/// Takes spans by OTLP, and counts the requests.
pub(super) struct Collector {
    address: SocketAddr,
    exports: Arc<AtomicU64>,
    _server: JoinSet<()>,
}

impl Collector {
    pub(super) async fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let exports = Arc::new(AtomicU64::new(0));
        let mut server = JoinSet::new();
        server.spawn(collect(listener, exports.clone()));
        Ok(Self { address, exports, _server: server })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn exports(&self) -> u64 {
        self.exports.load(Relaxed)
    }
}

async fn collect(listener: TcpListener, exports: Arc<AtomicU64>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let exports = exports.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            exports.fetch_add(1, Relaxed);
            async {
                request.into_body().collect().await?;
                hyper::Result::Ok(Response::new(Empty::<Bytes>::new()))
            }
        });
        let server = server::conn::http1::Builder::new();
        connections.spawn(server.serve_connection(TokioIo::new(stream), service));
    }
}
