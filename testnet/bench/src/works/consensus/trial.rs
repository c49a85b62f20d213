//! A single run of an in-process group: one command at a time, or a member that joins late.

use std::{
    io::Write as _,
    path::Path,
    time::{Duration, Instant},
};

use aether_consensus::{
    Context, Genesis, Group, Options, State, StateMachine, Validator, Validators,
};
use aether_mesh::{Node, Preset};
use ciborium::Value;
use peer_sample::group::COMMAND;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use super::VALIDATORS;
use crate::works::runs;

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The scenario to measure.
    pub subject: Subject,
    /// The duration of each step, in seconds.
    pub seconds: u64,
    /// The number of blocks that exist when the late member joins.
    #[serde(default)]
    pub blocks: u64,
    /// The seed for the commands.
    pub seed: u64,
}

/// The scenario to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// One command at a time.
    Idle,
    /// A fifth member joins after many blocks.
    Late,
}

/// The measurements of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// Finalized commands per second.
    pub rate: f64,
    /// The median seconds from submission until a command is final and applied on that member.
    pub p50: f64,
    /// The 99th percentile of that time.
    pub p99: f64,
    /// CPU seconds per 1,000 commands, for the whole process.
    pub cpu: f64,
    /// The median time of a disk sync with four concurrent writers.
    pub sync_seconds: f64,
    /// Whether each member, queried in turn, had reached at least the previous one's height.
    pub is_intact: bool,
}

impl runs::Sample for Sample {
    const TROUBLE: &'static str = "disagreed";

    fn is_clean(&self) -> bool {
        self.is_intact
    }

    fn summary(&self) -> String {
        let Self { rate, p50, p99, cpu, sync_seconds, .. } = self;
        format!(
            "{rate:.0}/s, p50 {:.1} ms, p99 {:.1} ms, {cpu:.3} CPU s per 1,000, a sync {:.2} ms",
            p50 * 1e3,
            p99 * 1e3,
            sync_seconds * 1e3
        )
    }
}

/// A state machine that ignores its commands and only records the block height.
#[derive(Debug)]
pub(in crate::works) struct Opaque;

impl StateMachine for Opaque {
    type Command = Value;
    type Reply = ();

    fn apply(&self, context: &Context<'_>, _: Value, state: &mut State<'_>) {
        state.put(b"height", context.height.to_be_bytes().to_vec());
    }
}

#[expect(clippy::disallowed_methods, reason = "a bench measures time")]
fn now() -> Instant {
    Instant::now()
}

/// Returns the CPU time of this process, in seconds.
fn cpu() -> f64 {
    peer_sample::cpu_time().as_secs_f64()
}

/// Measures the median time to write and sync 4 KiB, with four threads doing so concurrently.
fn sync_time(folder: &Path) -> anyhow::Result<f64> {
    let threads = (0..VALIDATORS).map(|thread| {
        let path = folder.join(format!("sync-{thread}"));
        std::thread::spawn(move || -> std::io::Result<Vec<Duration>> {
            let mut file = std::fs::File::create(path)?;
            let mut all = Vec::new();
            for _ in 0..100 {
                let started = now();
                file.write_all(&[7; 4096])?;
                file.sync_data()?;
                all.push(started.elapsed());
            }
            Ok(all)
        })
    });
    let threads: Vec<_> = threads.collect();
    let mut all = Vec::new();
    for thread in threads {
        let times = thread.join().map_err(|_| anyhow::anyhow!("a thread panicked"))?;
        all.extend(times?);
    }
    all.sort_unstable();
    Ok(all[all.len() / 2].as_secs_f64())
}

/// A group of four validators on nodes in this process.
pub(in crate::works) struct Mesh {
    genesis: Genesis,
    pub(in crate::works) nodes: Vec<Node>,
    pub(in crate::works) groups: Vec<Group<Opaque>>,
}

pub(in crate::works) async fn mesh(folder: &Path) -> anyhow::Result<Mesh> {
    let (mut nodes, mut seeds) = (Vec::new(), Vec::new());
    for index in 0..VALIDATORS {
        let data = folder.join(index.to_string());
        let builder = Node::builder(Preset::Local).mesh("bench").data(data).seeds(seeds.clone());
        let node = builder.spawn().await?;
        seeds.extend(node.addresses().await?);
        nodes.push(node);
    }
    let validator = |node: &Node| Validator { key: node.secret_key().public(), stake: 1 };
    let genesis = Genesis {
        mesh: nodes[0].mesh(),
        name: "bench".to_owned(),
        time: 0,
        validators: Validators::new(nodes.iter().map(validator))?,
        application: Vec::new(),
    };
    let mut groups = Vec::new();
    for node in &nodes {
        groups.push(Group::open(node, &genesis, Opaque, Options::default()).await?);
    }
    // The first command waits until the validators are linked.
    groups[0].submit(&Value::Null).await?;
    for group in &groups {
        while group.status().await?.linked.len() < VALIDATORS - 1 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(Mesh { genesis, nodes, groups })
}

/// Runs one trial.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    let folder = tempfile::tempdir_in(".")?;
    let sync_seconds = sync_time(folder.path())?;
    let mesh = mesh(folder.path()).await?;
    let mut sample = match trial.subject {
        Subject::Idle => idle(trial, &mesh).await?,
        Subject::Late => late(trial, &mesh, folder.path()).await?,
    };
    sample.sync_seconds = sync_seconds;
    let mut roots = Vec::new();
    for group in &mesh.groups {
        let count = |_: &Opaque, view: &aether_consensus::View<'_>| view.get(b"height");
        roots.push(group.query(count).await?);
    }
    sample.is_intact = roots.windows(2).all(|pair| pair[0] <= pair[1]);
    for node in mesh.nodes {
        node.shutdown().await;
    }
    Ok(sample)
}

fn random_command(rng: &mut ChaCha8Rng) -> Value {
    let mut bytes = vec![0; COMMAND];
    rng.fill_bytes(&mut bytes);
    Value::Bytes(bytes)
}

fn quantile(sorted: &[f64], of: f64) -> f64 {
    let at = (sorted.len().saturating_sub(1)) as f64 * of;
    sorted.get(at as usize).copied().unwrap_or(f64::NAN)
}

fn sample(mut times: Vec<f64>, seconds: f64, cpu: f64) -> Sample {
    times.sort_by(f64::total_cmp);
    let count = times.len() as f64;
    Sample {
        rate: count / seconds,
        p50: quantile(&times, 0.5),
        p99: quantile(&times, 0.99),
        cpu: cpu / count * 1e3,
        sync_seconds: 0.0,
        is_intact: true,
    }
}

async fn idle(trial: &Trial, mesh: &Mesh) -> anyhow::Result<Sample> {
    let mut rng = ChaCha8Rng::seed_from_u64(trial.seed);
    let (started, cpu_before, mut times) = (now(), cpu(), Vec::new());
    while started.elapsed() < Duration::from_secs(trial.seconds) {
        for group in &mesh.groups {
            let command = random_command(&mut rng);
            let submitted = now();
            group.submit(&command).await?;
            times.push(submitted.elapsed().as_secs_f64());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(sample(times, started.elapsed().as_secs_f64(), cpu() - cpu_before))
}

/// Measures how long a new member takes to catch up.
async fn late(trial: &Trial, mesh: &Mesh, folder: &Path) -> anyhow::Result<Sample> {
    let mut rng = ChaCha8Rng::seed_from_u64(trial.seed);
    let (started, cpu_before, mut tip) = (now(), cpu(), 0);
    // Submit few commands at a time, to produce many blocks.
    while tip < trial.blocks {
        let commands = mesh.groups.iter().map(|group| (group, random_command(&mut rng)));
        let submitted =
            commands.map(|(group, command)| async move { group.submit(&command).await });
        futures::future::try_join_all(submitted).await?;
        let height = mesh.groups[0].status().await?.height;
        if height / 1000 > tip / 1000 {
            eprint!(
                "\r  {height} of {} blocks, {:.0} s ",
                trial.blocks,
                started.elapsed().as_secs_f64()
            );
        }
        tip = height;
    }
    let mut seeds = Vec::new();
    for node in &mesh.nodes {
        seeds.extend(node.addresses().await?);
    }
    let builder = Node::builder(Preset::Local).mesh("bench").data(folder.join("late"));
    let node = builder.seeds(seeds).spawn().await?;
    let started = now();
    let group = Group::open(&node, &mesh.genesis, Opaque, Options::default()).await?;
    loop {
        let status = group.status().await?;
        if status.height >= tip {
            eprintln!("\n  began with a snapshot after block {}", status.begins_after);
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let seconds = started.elapsed().as_secs_f64();
    let mut sample = sample(vec![seconds], seconds, cpu() - cpu_before);
    sample.rate = tip as f64 / seconds;
    group.shutdown().await;
    node.shutdown().await;
    Ok(sample)
}
