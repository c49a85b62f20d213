//! Cache hits and a plain route, with the origin and the `wrk` of the workload `cdn`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::{net::TcpListener, task::JoinSet, time::sleep};

use super::{TURN, Turn};
use crate::works::{
    api::Api,
    cdn::trial::{parse_wrk, run_origin, run_wrk},
    testnet::Testnet,
};

const PAGE: &str = "/page";
const PAGE_BYTES: usize = 1024;

/// The origin of a testnet's site.
pub(super) struct Site {
    page: Vec<u8>,
    fetches: Arc<AtomicUsize>,
    _origin: JoinSet<Result<()>>,
}

impl Site {
    /// Starts the origin, and waits until every edge serves its page.
    pub(super) async fn start(testnet: &Testnet) -> Result<Self> {
        let mut page = vec![0; PAGE_BYTES];
        ChaCha8Rng::seed_from_u64(0).fill_bytes(&mut page);
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let fetches = Arc::new(AtomicUsize::new(0));
        let mut origin = JoinSet::new();
        origin.spawn(run_origin(listener, page.as_slice().into(), fetches.clone()));
        testnet.run(&["cdn", "origin", &url]).await?;
        let site = Self { page, fetches, _origin: origin };
        for port in &testnet.site_ports {
            site.wait_for_page(*port).await?;
        }
        Ok(site)
    }

    async fn wait_for_page(&self, port: u16) -> Result<()> {
        for _ in 0..600 {
            if self.check_page(port).await.is_ok() {
                return Ok(());
            }
            sleep(Duration::from_millis(100)).await;
        }
        self.check_page(port).await.context("an edge doesn't serve the page after a minute")
    }

    async fn check_page(&self, port: u16) -> Result<()> {
        let body = Api::connect(port).await?.get(PAGE).await?;
        ensure!(body == self.page, "the edge serves another page: {}", body.escape_ascii());
        Ok(())
    }

    pub(super) async fn hits(&self, testnet: &Testnet) -> Result<Turn> {
        let port = testnet.site_ports[0];
        self.check_page(port).await?;
        let before = self.fetches.load(Relaxed);
        let turn = request(testnet, port, PAGE).await?;
        self.check_page(port).await?;
        let misses = self.fetches.load(Relaxed) - before;
        ensure!(misses == 0, "{misses} requests for a cached page reached the origin");
        Ok(turn)
    }
}

pub(super) async fn route(testnet: &Testnet) -> Result<Turn> {
    request(testnet, testnet.api_ports[0], "/health/live").await
}

async fn request(testnet: &Testnet, port: u16, path: &str) -> Result<Turn> {
    let cpu_before = testnet.cpu_time()?;
    let said = run_wrk(&format!("http://127.0.0.1:{port}{path}"), None, TURN.as_secs()).await?;
    match parse_wrk(&said, 0, testnet.cpu_time()?.saturating_sub(cpu_before)) {
        Some(sample) if sample.is_clean => {
            Ok(Turn { rate: sample.rate, cpu_micros: sample.cpu * 1e3 })
        }
        _ => bail!("requests for {path} failed:\n{said}"),
    }
}
