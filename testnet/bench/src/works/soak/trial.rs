//! A single run of the soak test.

use std::{
    future::Future,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use aether_crdt::Spaces;
use aether_mesh::{Node, Preset};
use aether_store::{Batch, Durability, Options, Store};
use ciborium::Value;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::{
    process,
    works::{consensus, ledger},
};

/// The maximum acceptable latency of a write.
pub const LONGEST: Duration = Duration::from_secs(2);
/// The maximum acceptable resident memory of the process, in bytes.
pub const MOST_MEMORY: u64 = 2 << 30;
/// The maximum acceptable size of one store's journals, in bytes.
pub const MOST_JOURNALS: u64 = 256 << 20;

/// The interval between progress reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The target of the writes.
    pub subject: Subject,
    /// The duration, in seconds.
    pub seconds: u64,
    /// The seed for keys and values.
    pub seed: u64,
}

/// The target of the writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// The bare store: 8 writers, each writing 1,000 rows at a time.
    Store,
    /// A map of a space: 64 writers, each making one put at a time.
    Space,
    /// A group of four: 64 writers per member, each submitting one command at a time.
    Group,
    /// A ledger of four members: 256 accounts making payments.
    Ledger,
}

/// The measurements of one run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The number of acknowledged writes.
    pub writes: u64,
    /// The duration of the run, in seconds.
    pub seconds: f64,
    /// The maximum write latency, in seconds.
    pub longest: f64,
    /// The peak resident memory of the process, in bytes.
    pub memory: u64,
    /// The peak size of one engine's journals, in bytes.
    pub journal: u64,
}

impl Sample {
    /// Returns a short summary of the run.
    pub fn summary(&self) -> String {
        let Self { writes, seconds, longest, memory, journal } = self;
        let rate = *writes as f64 / seconds;
        format!(
            "{rate:.0} writes/s, the longest {longest:.2} s, {} MiB of memory, {} MiB of journals",
            memory >> 20,
            journal >> 20
        )
    }
}

#[expect(clippy::disallowed_methods, reason = "a bench measures time")]
fn now() -> Instant {
    Instant::now()
}

/// Write statistics, and the start time of each writer's pending write.
#[derive(Default)]
struct Meter {
    writes: AtomicU64,
    longest: Mutex<Duration>,
    waiting: Mutex<Vec<Option<Instant>>>,
}

impl Meter {
    /// Returns the maximum latency since the last call, including writes still pending.
    fn longest(&self) -> Duration {
        let waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let waits = waiting.iter().flatten().map(Instant::elapsed).max().unwrap_or_default();
        let mut longest = self.longest.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *longest).max(waits)
    }

    fn set(&self, writer: usize, since: Option<Instant>) {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)[writer] = since;
    }
}

/// A set of writers that run until a deadline.
struct Writers {
    meter: Arc<Meter>,
    until: Instant,
    tasks: JoinSet<anyhow::Result<()>>,
}

impl Writers {
    fn new(seconds: u64) -> Self {
        let until = now() + Duration::from_secs(seconds);
        Self { meter: Arc::default(), until, tasks: JoinSet::new() }
    }

    /// Adds a writer that calls `write` in a loop. Each call counts as `count` writes.
    fn add<F>(&mut self, count: u64, mut write: impl FnMut() -> F + Send + 'static)
    where
        F: Future<Output = anyhow::Result<()>> + Send,
    {
        let (meter, until) = (Arc::clone(&self.meter), self.until);
        let mut waiting = meter.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let own = waiting.len();
        waiting.push(None);
        drop(waiting);
        self.tasks.spawn(async move {
            while now() < until {
                let started = now();
                meter.set(own, Some(started));
                write().await?;
                meter.set(own, None);
                meter.writes.fetch_add(count, Relaxed);
                let mut longest = meter.longest.lock().unwrap_or_else(PoisonError::into_inner);
                *longest = longest.max(started.elapsed());
            }
            Ok(())
        });
    }

    /// Waits for all writers, reporting progress periodically.
    async fn run(mut self, folder: &Path) -> anyhow::Result<Sample> {
        let (started, mut all, mut before) = (now(), Sample::default(), 0);
        let mut last_report = now();
        loop {
            let next = tokio::time::timeout(REPORT_INTERVAL, self.tasks.join_next()).await;
            match next {
                Ok(Some(ended)) => ended??,
                Ok(None) => break,
                Err(_) => {}
            }
            if last_report.elapsed() < REPORT_INTERVAL {
                continue;
            }
            let writes = self.meter.writes.load(Relaxed);
            let current = Sample {
                writes: writes - before,
                seconds: last_report.elapsed().as_secs_f64(),
                longest: self.meter.longest().as_secs_f64(),
                memory: process::memory()?.resident,
                journal: journals(folder)?,
            };
            eprintln!("  {:.0} s: {}", started.elapsed().as_secs_f64(), current.summary());
            (before, last_report) = (writes, now());
            all.longest = all.longest.max(current.longest);
            all.memory = all.memory.max(current.memory);
            all.journal = all.journal.max(current.journal);
        }
        let longest = all.longest.max(self.meter.longest().as_secs_f64());
        let writes = self.meter.writes.load(Relaxed);
        Ok(Sample { writes, seconds: started.elapsed().as_secs_f64(), longest, ..all })
    }
}

/// Returns the largest total size of the journals in any one folder under `folder`.
fn journals(folder: &Path) -> anyhow::Result<u64> {
    let (mut most, mut folders) = (0, vec![PathBuf::from(folder)]);
    while let Some(folder) = folders.pop() {
        let mut own = 0;
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => folders.push(entry.path()),
                Ok(metadata) if entry.path().extension().is_some_and(|it| it == "jnl") => {
                    own += metadata.len();
                }
                // Skip other files, and files deleted during the scan.
                _ => {}
            }
        }
        most = most.max(own);
    }
    Ok(most)
}

/// Runs one trial.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    let folder = tempfile::tempdir_in(".")?;
    match trial.subject {
        Subject::Store => store(trial, folder.path()).await,
        Subject::Space => space(trial, folder.path()).await,
        Subject::Group => group(trial, folder.path()).await,
        Subject::Ledger => pay(trial, folder.path()).await,
    }
}

fn random_bytes(rng: &mut ChaCha8Rng, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    rng.fill_bytes(&mut bytes);
    bytes
}

async fn store(trial: &Trial, folder: &Path) -> anyhow::Result<Sample> {
    const ROWS: u64 = 1000;
    let store = Store::open(folder.join("data"), Options::default())?;
    let rows = store.keyspace("rows")?;
    let mut writers = Writers::new(trial.seconds);
    for writer in 0..8 {
        let (store, rows) = (store.clone(), rows.clone());
        let mut rng = ChaCha8Rng::seed_from_u64(trial.seed * 1000 + writer);
        writers.add(ROWS, move || {
            let mut batch = Batch::new();
            for _ in 0..ROWS {
                batch.put(&rows, random_bytes(&mut rng, 20), &random_bytes(&mut rng, 100));
            }
            let written = store.commit(batch, Durability::Synced);
            async move { Ok(written.await?) }
        });
    }
    writers.run(folder).await
}

async fn space(trial: &Trial, folder: &Path) -> anyhow::Result<Sample> {
    let node = Node::builder(Preset::Local).mesh("soak").data(folder.join("data")).spawn().await?;
    let space = Spaces::open(&node).await?.create("soak").await?;
    let map = space.map::<Vec<u8>, Value>("soak");
    let mut writers = Writers::new(trial.seconds);
    for writer in 0..64 {
        let map = map.clone();
        let mut rng = ChaCha8Rng::seed_from_u64(trial.seed * 1000 + writer);
        writers.add(1, move || {
            let (map, key, value) =
                (map.clone(), random_bytes(&mut rng, 20), random_bytes(&mut rng, 100));
            async move { Ok(map.put(&key, &Value::Bytes(value)).await.map(drop)?) }
        });
    }
    let sample = writers.run(folder).await?;
    node.shutdown().await;
    Ok(sample)
}

async fn group(trial: &Trial, folder: &Path) -> anyhow::Result<Sample> {
    let mesh = consensus::trial::mesh(folder).await?;
    let mut writers = Writers::new(trial.seconds);
    for writer in 0..256_u64 {
        let member = usize::try_from(writer)? % mesh.groups.len();
        let group = mesh.groups[member].clone();
        let mut rng = ChaCha8Rng::seed_from_u64(trial.seed * 1000 + writer);
        writers.add(1, move || {
            let (group, command) = (group.clone(), Value::Bytes(random_bytes(&mut rng, 100)));
            async move { Ok(group.submit(&command).await.map(drop)?) }
        });
    }
    let sample = writers.run(folder).await?;
    for node in mesh.nodes {
        node.shutdown().await;
    }
    Ok(sample)
}

async fn pay(trial: &Trial, folder: &Path) -> anyhow::Result<Sample> {
    let payers = ledger::trial::Payers::new(trial.seed);
    let (nodes, members) = ledger::trial::mesh(folder, &payers).await?;
    let chain = members[0].group().id();
    let mut writers = Writers::new(trial.seconds);
    let payers = Arc::new(Mutex::new(payers));
    for payer in 0..ledger::trial::ACCOUNTS {
        let (member, payers) = (members[payer % members.len()].clone(), Arc::clone(&payers));
        writers.add(1, move || {
            let payment = payers.lock().unwrap_or_else(PoisonError::into_inner).pay(&chain, payer);
            let member = member.clone();
            async move { Ok(member.submit(payment?).await?.wait().await.map(drop)?) }
        });
    }
    let sample = writers.run(folder).await?;
    for node in nodes {
        node.shutdown().await;
    }
    Ok(sample)
}
