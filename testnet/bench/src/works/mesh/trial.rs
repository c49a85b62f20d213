//! The life of one mesh: it forms, rests, is joined, carries messages and writes, loses a node, and
//! restarts.

use std::{collections::BTreeMap, fs, time::Duration};

use anyhow::{Context as _, Result, ensure};
use http::Request;
use peer_sample::now;
use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng as _, SeedableRng as _},
};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::nodes::{Nodes, Subject, api, send_serf_event};
use crate::{process::cpu_time_of, report::median, works::api::Events};

const TOPIC: &str = "/v1/topics/news/messages";
const MB: f64 = 1e6;
/// A mesh is at rest once a period has this share of the traffic of the one before.
const SETTLED: f64 = 0.9;
/// The number of lone messages or writes.
const LONE: usize = 10;

/// The figures by their metric.
pub(super) type Sample = BTreeMap<String, f64>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Trial {
    pub(super) subject: Subject,
    pub(super) nodes: u16,
    /// How long the mesh is left to settle, and then watched.
    pub(super) seconds: u64,
}

impl Trial {
    /// Runs in this process, and returns the sample as JSON.
    pub(crate) async fn sample(self) -> Result<String> {
        let nodes = Nodes::new(self.subject).await?;
        let pause = Duration::from_secs(self.seconds);
        let draw = ChaCha8Rng::seed_from_u64(0);
        let mut run = Run { nodes, pause, draw, idle: 0.0, sample: Sample::new() };
        let count = usize::from(self.nodes);
        run.form("forming", count).await?;
        let cpu = run.rest().await?;
        run.note("idle-bytes", run.idle / count as f64);
        run.note("idle-cpu", cpu);
        run.note_resources().await?;
        let (before, start) = (sent_bytes()?, now());
        run.nodes.grow(count + 1).await?;
        sleep(pause).await;
        run.note("join", run.extra_bytes(before, start.elapsed())? / MB);
        run.send_messages().await?;
        if run.nodes.subject != Subject::Serf {
            run.write().await?;
        }
        run.freeze().await?;
        run.nodes.kill().await?;
        run.form("restart", count).await?;
        Ok(serde_json::to_string(&run.sample)?)
    }
}

struct Run {
    nodes: Nodes,
    pause: Duration,
    draw: ChaCha8Rng,
    /// The bytes a second of the whole mesh, at its last rest.
    idle: f64,
    sample: Sample,
}

impl Run {
    fn note(&mut self, metric: &str, value: f64) {
        eprintln!("  {metric}: {value:.3}");
        self.sample.insert(metric.to_owned(), value);
    }

    const fn count(&self) -> usize {
        self.nodes.all.len()
    }

    fn extra_bytes(&self, before: f64, time: Duration) -> Result<f64> {
        Ok(sent_bytes()? - before - self.idle * time.as_secs_f64())
    }

    /// Returns 100 bytes that don't compress much.
    fn payload(&mut self) -> String {
        (0..100).map(|_| char::from(b'a' + (self.draw.next_u32() % 26) as u8)).collect()
    }

    async fn form(&mut self, metric: &str, count: usize) -> Result<()> {
        let before = sent_bytes()?;
        self.nodes.grow(count).await?;
        sleep(self.pause).await;
        self.note(metric, (sent_bytes()? - before) / MB);
        Ok(())
    }

    /// Watches the mesh until its traffic has stopped falling, and returns the processor time of a
    /// node in that last period, in milliseconds a second.
    async fn rest(&mut self) -> Result<f64> {
        self.idle = f64::INFINITY;
        loop {
            let (bytes, cpu, start) = (sent_bytes()?, self.cpu_time()?, now());
            sleep(self.pause).await;
            let seconds = start.elapsed().as_secs_f64();
            let before = std::mem::replace(&mut self.idle, (sent_bytes()? - bytes) / seconds);
            if self.idle >= SETTLED * before {
                let used = (self.cpu_time()? - cpu).as_secs_f64() * 1e3;
                return Ok(used / seconds / self.count() as f64);
            }
        }
    }

    fn cpu_time(&self) -> Result<Duration> {
        self.nodes.all.iter().map(|node| cpu_time_of(node.process()?)).sum()
    }

    /// Notes the most that any node holds.
    async fn note_resources(&mut self) -> Result<()> {
        let mut most = BTreeMap::<&str, f64>::new();
        for (number, node) in self.nodes.all.iter().enumerate() {
            let folder = format!("/proc/{}", node.process()?);
            let memory = fs::read_to_string(format!("{folder}/smaps_rollup"))?;
            let entries = |name| fs::read_dir(format!("{folder}/{name}")).map(Iterator::count);
            let mut held = vec![
                ("resident", megabytes(&memory, "Rss:")),
                ("private", megabytes(&memory, "Private_")),
                ("threads", entries("task")? as f64),
                ("descriptors", entries("fd")? as f64),
            ];
            if self.nodes.subject != Subject::Serf {
                let status = get(number, "/v1/status").await?;
                held.push(("connections", status["connections"].as_f64().context("no count")?));
            }
            for (metric, value) in held {
                most.entry(metric).and_modify(|most| *most = most.max(value)).or_insert(value);
            }
        }
        most.into_iter().for_each(|(metric, value)| self.note(metric, value));
        Ok(())
    }

    /// Notes the bytes and the time of things that are sent with pauses between. `send` is given
    /// each node in turn.
    async fn send_lone(
        &mut self,
        what: &str,
        mut send: impl AsyncFnMut(&mut Nodes, usize, String) -> Result<Duration>,
    ) -> Result<()> {
        self.rest().await?;
        let (before, start) = (sent_bytes()?, now());
        let mut times = Vec::new();
        for turn in 0..LONE {
            let (sender, payload) = (turn % self.count(), self.payload());
            times.push(send(&mut self.nodes, sender, payload).await?.as_secs_f64() * 1e3);
            sleep(self.pause / 10).await;
        }
        sleep(self.pause / 5).await;
        let deliveries = (LONE * (self.count() - 1)) as f64;
        self.note(
            &format!("{what}-bytes"),
            self.extra_bytes(before, start.elapsed())? / deliveries,
        );
        self.note(&format!("{what}-time"), median(times).context("nothing was sent")?);
        Ok(())
    }

    async fn send_messages(&mut self) -> Result<()> {
        if self.nodes.subject == Subject::Serf {
            return self.send_lone("message", serf_event).await;
        }
        let mut readers = self.subscribe(TOPIC, "message").await?;
        let publish = async |_: &mut Nodes, sender, payload: String| {
            let (mut api, start) = (api(sender).await?, now());
            api.post(TOPIC, &json!(payload)).await?;
            arrival(&mut readers).await.map(|()| start.elapsed())
        };
        self.send_lone("message", publish).await
    }

    async fn subscribe(&self, path: &str, event: &str) -> Result<Vec<Events>> {
        let mut readers = Vec::new();
        for number in 0..self.count() {
            readers.push(api(number).await?.events(path, event).await?);
        }
        Ok(readers)
    }

    async fn write(&mut self) -> Result<()> {
        api(0).await?.post("/v1/spaces", &json!({ "name": "s" })).await?;
        let ticket = get(0, "/v1/spaces/s/ticket").await?;
        for number in 1..self.count() {
            api(number).await?.post("/v1/spaces/join", &ticket).await?;
        }
        let mut readers = self.subscribe("/v1/spaces/s/events/m", "put").await?;
        // One node writes. Its first entry costs more, since that starts a feed.
        put(1, &self.payload()).await?;
        arrival(&mut readers).await?;
        let write = async |_: &mut Nodes, _, value: String| {
            let start = now();
            put(1, &value).await?;
            arrival(&mut readers).await.map(|()| start.elapsed())
        };
        self.send_lone("write", write).await?;

        // Four writes a second, from all nodes in turn. These entries also cite each other.
        let (before, start) = (sent_bytes()?, now());
        let writes = 4 * self.pause.as_secs() as usize;
        for turn in 0..writes {
            put(turn % self.count(), &self.payload()).await?;
            sleep(Duration::from_millis(250)).await;
        }
        for reader in &mut readers {
            reader.skip(writes).await?;
        }
        let deliveries = (writes * (self.count() - 1)) as f64;
        self.note("busy-write-bytes", self.extra_bytes(before, start.elapsed())? / deliveries);
        Ok(())
    }

    async fn freeze(&mut self) -> Result<()> {
        let removals: Vec<_> =
            self.nodes.all.iter().filter_map(|node| node.log.borrow().removal.clone()).collect();
        ensure!(removals.is_empty(), "living nodes were removed:\n{}", removals.join("\n"));
        let frozen = self.nodes.all.pop().context("there is no node")?;
        let process = Pid::from_raw(frozen.process()?.try_into()?).context("no process id")?;
        let start = now();
        kill_process(process, Signal::STOP)?;
        self.nodes.until("the frozen node's removal", |log| log.removed > 0).await?;
        self.note("frozen", start.elapsed().as_secs_f64());
        Ok(())
    }
}

/// Returns the time from an event's arrival at its sender to that at the last node.
async fn serf_event(nodes: &mut Nodes, sender: usize, payload: String) -> Result<Duration> {
    let before = nodes.all[sender].log.borrow().events;
    send_serf_event(sender, &payload).await?;
    nodes.until("an event", |log| log.events > before).await?;
    let times = || nodes.all.iter().filter_map(|node| node.log.borrow().event_at);
    times().max().zip(times().min()).map(|(last, first)| last - first).context("no node")
}

async fn arrival(readers: &mut [Events]) -> Result<()> {
    for reader in readers {
        reader.skip(1).await?;
    }
    Ok(())
}

async fn get(number: usize, path: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&api(number).await?.get(path).await?)?)
}

async fn put(number: usize, value: &str) -> Result<()> {
    let request = Request::put(format!("/v1/spaces/s/maps/m/{}", &value[..8]));
    let request = request.header("content-type", "application/json");
    api(number).await?.send(request, json!(value).to_string()).await.map(drop)
}

/// Sums the lines of `smaps_rollup` that begin with a prefix.
fn megabytes(memory: &str, prefix: &str) -> f64 {
    let lines = memory.lines().filter(|line| line.starts_with(prefix));
    let kibibytes = lines.filter_map(|line| line.split_whitespace().nth(1)?.parse::<f64>().ok());
    kibibytes.sum::<f64>() * 1024.0 / MB
}

/// Returns the bytes of all IPv4 packets that were sent in this namespace.
fn sent_bytes() -> Result<f64> {
    let counters = fs::read_to_string("/proc/self/net/netstat")?;
    let mut lines = counters.lines().filter(|line| line.starts_with("IpExt:"));
    let (names, values) = lines.next().zip(lines.next()).context("the kernel counts no packets")?;
    let mut pairs = names.split(' ').zip(values.split(' '));
    Ok(pairs.find(|(name, _)| *name == "OutOctets").context("no OutOctets")?.1.parse()?)
}
