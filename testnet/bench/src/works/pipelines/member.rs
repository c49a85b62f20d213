//! A member of the broker that runs pipelines. One of them also publishes and reads.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use aether_core::SecretKey;
use aether_jobs::{
    Config, Fold,
    pipelines::{Output, Pipeline, Pipelines, Window},
};
use aether_mesh::{Clock, Node, Preset};
use aether_queue::{
    Broker, Options,
    streams::{NewMessage, Reader, Start, Stream},
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use peer_sample::{now, print};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, BufReader};

pub(super) const DEVICES: u64 = 100;
/// The number of events in a message.
pub(super) const BATCH: usize = 1000;
const IN_FLIGHT: usize = 16;
const REPLAY_DELAY: Duration = Duration::from_secs(10);
/// The time between two live messages.
const INTERVAL_MS: u64 = 10;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Ask {
    /// Publish a file at full speed. Then read the stored events again. The response is the first
    /// rate, the seconds of the second reading, and the [`Digest`] of both.
    Replay(PathBuf),
    /// Publish for this many seconds. The response is the longest latency in milliseconds.
    Live(u64),
}

/// Sums over all results.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Digest {
    pub(super) events: u64,
    pub(super) windows: usize,
    /// In hundredths.
    pub(super) maxima: u64,
}

#[derive(Deserialize)]
struct Closed {
    end: String,
    count: u64,
    max: f64,
}

pub(super) fn event(time: u64, device: u64, hundredths: u64) -> String {
    let reading = format!(r#""celsius":{}.{:02}"#, hundredths / 100, hundredths % 100);
    let rest = r#""site":"north-hall","battery":87,"ok":true"#;
    format!("{{\"at\":{time},\"device\":\"sensor-{device:03}\",{reading},{rest}}}\n")
}

struct Member {
    broker: Broker,
    pipelines: Pipelines,
    key: SecretKey,
}

/// Runs a member until its input closes. The first line has the ticket, or `null`.
pub(crate) async fn host(data: PathBuf) -> anyhow::Result<()> {
    let node = Node::builder(Preset::Local).mesh("bench").data(data).spawn().await?;
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let ticket = lines.next_line().await?.unwrap_or_default();
    let broker = match serde_json::from_str::<Option<String>>(&ticket)? {
        Some(ticket) => Broker::join(&node, &ticket.parse()?, Options::default()).await?,
        None => Broker::create(&node, "bench", 3, Options::default()).await?,
    };
    let key = SecretKey::from_bytes([1; 32]);
    let mut config = Config::default();
    config.allowed.jobs.insert(key.public().into());
    let pipelines = Pipelines::start(&node, broker.clone().into(), config)?;
    print(&broker.ticket(&node).await?.to_string())?;
    let member = Member { broker, pipelines, key };
    while let Some(line) = lines.next_line().await? {
        member.broker.wait_for(|status| status.membership.voters.len() == 3).await?;
        match serde_json::from_str(&line)? {
            Ask::Replay(events) => print(&member.replay(&events).await?)?,
            Ask::Live(seconds) => print(&member.live(seconds).await?)?,
        }
    }
    Ok(())
}

/// Reads the results of some events. Also returns the longest time since a window's end.
async fn collect(mut results: Reader, events: u64) -> anyhow::Result<(Digest, i64)> {
    let mut digest = Digest::default();
    let mut longest = 0;
    while digest.events < events {
        for message in results.next().await? {
            let window: Closed = serde_json::from_slice(&message.payload)?;
            digest.events += window.count;
            digest.windows += 1;
            digest.maxima += (window.max * 100.0).round() as u64;
            let end = window.end.parse::<jiff::Timestamp>()?.as_millisecond();
            longest = longest.max(Clock::wall_millis().cast_signed() - end);
        }
    }
    Ok((digest, longest))
}

impl Member {
    /// Creates a pipeline of a subject, and returns its source and its results.
    async fn create(
        &self,
        name: &str,
        from: &str,
        delay: Duration,
    ) -> anyhow::Result<(Stream, Reader)> {
        let mut pipeline = Pipeline::new(name, from);
        pipeline.window = Some(Window::Tumbling(Duration::from_secs(1)));
        pipeline.delay = delay;
        pipeline.time = Some("at".into());
        pipeline.by = vec!["device".into()];
        pipeline.values = vec!["celsius".into()];
        pipeline.folds = vec![Fold::Mean, Fold::Max];
        let source = self.pipelines.create(&pipeline, &self.key).await?.source;
        let results = self.pipelines.follow(name, Output::Results, Start::All).await?;
        Ok((self.broker.stream(&source), results))
    }

    async fn replay(&self, events: &Path) -> anyhow::Result<(f64, f64, Digest)> {
        let (source, results) = self.create("replay", "replay", REPLAY_DELAY).await?;
        let began = now();
        let text = tokio::fs::read_to_string(events).await?;
        let lines: Vec<&str> = text.lines().collect();
        // A stream has no end, so a much later event closes the last windows.
        let last = event(Clock::wall_millis(), 0, 0);
        let messages = lines.chunks(BATCH).map(|batch| batch.join("\n")).chain([last]);
        let sent =
            stream::iter(messages).map(|text| source.publish(NewMessage::new("replay", text)));
        sent.buffered(IN_FLIGHT).try_collect::<Vec<_>>().await?;
        let (digest, _) = collect(results, lines.len() as u64).await?;
        let rate = digest.events as f64 / began.elapsed().as_secs_f64();

        let began = now();
        let (_, results) = self.create("stored", "replay", REPLAY_DELAY).await?;
        let (again, _) = collect(results, digest.events).await?;
        anyhow::ensure!(again == digest, "two readings differ: {digest:?} and {again:?}");
        Ok((rate, began.elapsed().as_secs_f64(), digest))
    }

    async fn live(&self, seconds: u64) -> anyhow::Result<i64> {
        let (source, results) = self.create("live", "live", Duration::ZERO).await?;
        let messages = seconds * 1000 / INTERVAL_MS;
        let publish = async {
            let mut ticks = tokio::time::interval(Duration::from_millis(INTERVAL_MS));
            let mut sent = Vec::new();
            for _ in 0..messages {
                ticks.tick().await;
                let time = Clock::wall_millis();
                let events = (0..).take(BATCH).map(|number| event(time, number % DEVICES, number));
                sent.push(source.publish(NewMessage::new("live", events.collect::<String>())));
            }
            Ok(futures::future::try_join_all(sent).await?)
        };
        let (_, (_, longest)) =
            tokio::try_join!(publish, collect(results, messages * BATCH as u64))?;
        Ok(longest)
    }
}
