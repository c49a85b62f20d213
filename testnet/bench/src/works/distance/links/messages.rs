//! Messages of 64 bytes from one node to the others, by the HTTP API.
//!
//! The delay is the median time in which a lone message reaches all subscribers. The rate is that
//! at which all of them receive. A lost message fails the run.

use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use http::Request;
use peer_sample::{Latencies, now};
use rand::{RngExt as _, SeedableRng as _, distr::Alphanumeric};
use rand_chacha::ChaCha8Rng;
use tokio::time::sleep;

use super::{
    Figures,
    hosts::{Hosts, SETTLE, api, retry},
};
use crate::works::api::{Api, Events};

pub(super) const NODES: u8 = 4;
const TOPIC: &str = "/v1/topics/news/messages";
const SIZE: usize = 64;
const LONE_MESSAGES: usize = 50;
const PAUSE: Duration = Duration::from_millis(50);
/// The messages of one request, and the most that some subscriber still lacks.
const BATCH: usize = 256;
const WINDOW: usize = 16 * BATCH;

struct Publisher {
    api: Api,
    draw: ChaCha8Rng,
    subscribers: Vec<Events>,
    in_flight: usize,
}

impl Publisher {
    /// Publishes some messages, and waits until at most `window` are in flight.
    async fn send(&mut self, count: usize, window: usize) -> Result<()> {
        let mut lines = Vec::new();
        for _ in 0..count {
            lines.push(b'"');
            lines.extend((&mut self.draw).sample_iter(Alphanumeric).take(SIZE));
            lines.extend(b"\"\n");
        }
        let request = Request::post(TOPIC).header("content-type", "application/x-ndjson");
        self.api.send(request, lines).await?;
        self.in_flight += count;
        let awaited = self.in_flight.saturating_sub(window);
        try_join_all(self.subscribers.iter_mut().map(|events| events.skip(awaited))).await?;
        self.in_flight -= awaited;
        Ok(())
    }
}

pub(super) async fn measure(hosts: &mut Hosts, length: Duration) -> Result<Figures> {
    let mut subscribers = Vec::new();
    for node in 1..=NODES {
        hosts.start_node(node, node, "")?;
    }
    for node in 2..=NODES {
        subscribers.push(retry(async || api(node).await?.events(TOPIC, "message").await).await?);
    }
    sleep(SETTLE).await;
    let draw = ChaCha8Rng::seed_from_u64(0);
    let mut publisher = Publisher { api: api(1).await?, draw, subscribers, in_flight: 0 };
    // With its first message, the publisher joins the topic.
    publisher.send(1, 0).await?;
    sleep(SETTLE).await;

    let mut delays = Latencies::new()?;
    for _ in 0..LONE_MESSAGES {
        let sent = now();
        publisher.send(1, 0).await?;
        delays.record(sent.elapsed())?;
        sleep(PAUSE).await;
    }
    let start = now();
    let mut sent = 0;
    while start.elapsed() < length {
        publisher.send(BATCH, WINDOW).await?;
        sent += BATCH;
    }
    publisher.send(BATCH, 0).await?;
    let rate = (sent + BATCH) as f64 / start.elapsed().as_secs_f64();
    Ok(Figures::from([("rate", rate), ("delay", delays.millis(0.5))]))
}
