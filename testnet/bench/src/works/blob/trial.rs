//! A single run: starts the nodes, transfers a file to one of them, and stops them.

use std::{
    fs::File,
    io::{self, Read as _, SeekFrom},
    ops::Range,
    path::{Path, PathBuf},
    time::Duration,
};

use aether_mesh::{BlobId, Incoming, Node, Preset};
use anyhow::Context as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _},
    task::JoinSet,
    time::Instant,
};

use crate::{
    process::{cpu_time, memory},
    subjects::Transport,
    works::transfer::Sample,
};

/// The number of bytes per read or write on a raw stream.
const BLOCK: usize = 256 * 1024;

/// The time limit for the nodes to discover each other.
const FORM_TIMEOUT: Duration = Duration::from_secs(60);

/// The name of the raw stream.
const STREAM: &str = "bench";

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The system under test.
    pub subject: Subject,
    /// The transport between the nodes.
    pub transport: Transport,
    /// The number of nodes that have the file.
    pub providers: u64,
    /// The size of the file, in bytes.
    pub bytes: u64,
    /// The seed for the file's content.
    pub seed: u64,
}

/// The system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// Aether's blobs.
    Aether,
    /// A raw stream between the same nodes.
    Stream,
    /// iroh-blobs, in a program of `testnet/peers`.
    IrohBlobs,
    /// Plain TCP, in a program of `testnet/peers`.
    Tcp,
}

impl Subject {
    /// Returns the name used in the report. For a `testnet/peers` program, this is the program's
    /// name.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Aether => "aether",
            Self::Stream => "stream",
            Self::IrohBlobs => "peer-iroh-blobs",
            Self::Tcp => "peer-tcp",
        }
    }

    pub(super) fn metric_suffix(self) -> String {
        format!("-beside-{}", self.name().trim_start_matches("peer-"))
    }

    pub(super) const fn conditions(self) -> &'static str {
        match self {
            Self::Aether => "verified, synced",
            Self::Stream => "encrypted, neither verified nor synced",
            Self::IrohBlobs => "loopback quic, encrypted, verified, its own durability",
            Self::Tcp => "loopback tcp, neither encrypted nor verified nor synced",
        }
    }
}

impl Trial {
    /// Returns the trial as arguments for a `testnet/peers` program.
    pub(super) fn arguments(&self) -> Vec<String> {
        let Self { bytes, providers, seed, .. } = self;
        let arguments = format!("--bytes {bytes} --providers {providers} --seed {seed}");
        arguments.split(' ').map(str::to_owned).collect()
    }
}

/// Runs one trial in this process.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    let folder = tempfile::tempdir()?;
    let source = folder.path().join("source");
    write_random(&source, trial.bytes, trial.seed).await?;
    let nodes = start(trial, folder.path()).await?;
    let warm = || peer_sample::warm(folder.path(), trial.bytes);
    let transfer = match trial.subject {
        Subject::Aether => blob(&nodes, &source, warm).await?,
        Subject::Stream => {
            stream(&nodes, &source, &folder.path().join("copy"), trial, warm).await?
        }
        Subject::IrohBlobs | Subject::Tcp => anyhow::bail!("this subject needs a separate program"),
    };
    for node in nodes {
        node.shutdown().await;
    }
    Ok(Sample {
        bytes: trial.bytes,
        received: transfer.received,
        is_intact: transfer.is_intact,
        seconds: transfer.took.as_secs_f64(),
        cpu_seconds: transfer.cpu.as_secs_f64(),
        peak: memory()?.peak,
    })
}

struct Transfer {
    received: u64,
    is_intact: bool,
    took: Duration,
    cpu: Duration,
}

/// Starts the downloader, and then the providers, each connected to the downloader.
async fn start(trial: &Trial, folder: &Path) -> anyhow::Result<Vec<Node>> {
    let mesh = format!("bench {}", std::process::id());
    let mut nodes: Vec<Node> = Vec::new();
    for number in 0..=trial.providers {
        let builder = Node::builder(Preset::Local).mesh(&mesh).listen([trial.transport.listen()]);
        let builder = builder.data(folder.join(format!("node {number}")));
        let seeds = match nodes.first() {
            Some(getter) => getter.addresses().await?,
            None => Vec::new(),
        };
        nodes.push(builder.seeds(seeds).spawn().await?);
    }
    let connected = async {
        while nodes[0].members().await?.len() < nodes.len() - 1 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        anyhow::Ok(())
    };
    let formed = tokio::time::timeout(FORM_TIMEOUT, connected).await;
    formed.with_context(|| format!("the nodes aren't connected after {FORM_TIMEOUT:?}"))??;
    Ok(nodes)
}

#[expect(clippy::disallowed_methods, reason = "the bench measures time")]
fn now() -> Instant {
    Instant::now()
}

async fn blob(
    nodes: &[Node],
    source: &Path,
    warm: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Transfer> {
    let mut id = None::<BlobId>;
    for provider in &nodes[1..] {
        id = Some(provider.blobs().add_path(source, |_| {}).await?.id());
    }
    let id = id.context("no provider")?;
    let served = || nodes[1..].iter().map(served).sum::<u64>();
    warm()?;
    let (started, cpu, before) = (now(), cpu_time(), served());
    let mut get = nodes[0].blobs().get(id);
    for provider in &nodes[1..] {
        get = get.from(provider.id());
    }
    let size = get.await?;
    let (took, cpu) = (started.elapsed(), cpu_time().saturating_sub(cpu));
    // The metric is only updated periodically.
    tokio::time::sleep(Duration::from_secs(1)).await;
    // Every byte was already verified against the blob id that the provider's store computed.
    let is_intact = size == tokio::fs::metadata(source).await?.len();
    Ok(Transfer { received: served() - before, is_intact, took, cpu })
}

/// Returns the blob bytes that a node has sent, including hashes and framing.
fn served(node: &Node) -> u64 {
    let text = node.metrics().encode();
    let line = text.lines().find(|line| line.starts_with("aether_blob_served_bytes_total"));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or(0)
}

async fn stream(
    nodes: &[Node],
    source: &Path,
    copy: &Path,
    trial: &Trial,
    warm: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Transfer> {
    let mut tasks = JoinSet::new();
    for provider in &nodes[1..] {
        tasks.spawn(provide(provider.accept_streams(STREAM).await?, source.to_owned()));
    }
    tokio::fs::File::create_new(copy).await?.set_len(trial.bytes).await?;
    let share = trial.bytes.div_ceil(trial.providers);
    warm()?;
    let (started, cpu) = (now(), cpu_time());
    let mut gets = JoinSet::new();
    for (number, provider) in (0..).zip(&nodes[1..]) {
        let range = number * share..trial.bytes.min((number + 1) * share);
        gets.spawn(get(nodes[0].clone(), provider.id(), range, copy.to_owned()));
    }
    let mut received = 0;
    while let Some(got) = gets.join_next().await {
        received += got??;
    }
    let (took, cpu) = (started.elapsed(), cpu_time().saturating_sub(cpu));
    let is_intact = is_same(source, copy)?;
    Ok(Transfer { received, is_intact, took, cpu })
}

/// Compares two files block by block.
fn is_same(one: &Path, other: &Path) -> io::Result<bool> {
    let (mut one, mut other) = (File::open(one)?, File::open(other)?);
    let (mut blocks, mut length) = ((vec![0; BLOCK], vec![0; BLOCK]), one.metadata()?.len());
    if other.metadata()?.len() != length {
        return Ok(false);
    }
    while length > 0 {
        let step = usize::try_from(length).map_or(BLOCK, |length| length.min(BLOCK));
        one.read_exact(&mut blocks.0[..step])?;
        other.read_exact(&mut blocks.1[..step])?;
        if blocks.0[..step] != blocks.1[..step] {
            return Ok(false);
        }
        length -= step as u64;
    }
    Ok(true)
}

/// Reads a 16-byte range from each incoming stream, and replies with that part of the file.
async fn provide(mut incoming: Incoming, source: PathBuf) -> anyhow::Result<()> {
    while let Some(mut stream) = incoming.next().await {
        let (start, end) = (stream.read_u64().await?, stream.read_u64().await?);
        let mut file = tokio::fs::File::open(&source).await?;
        file.set_max_buf_size(BLOCK);
        file.seek(SeekFrom::Start(start)).await?;
        let mut block = vec![0; BLOCK];
        let mut left = end - start;
        while left > 0 {
            let length = usize::try_from(left).map_or(BLOCK, |left| left.min(BLOCK));
            let read = file.read(&mut block[..length]).await?;
            anyhow::ensure!(read > 0, "the range exceeds the file size");
            stream.write_all(&block[..read]).await?;
            left -= read as u64;
        }
        stream.flush().await?;
        stream.shutdown().await?;
    }
    Ok(())
}

async fn get(
    getter: Node,
    from: aether_mesh::PeerId,
    range: Range<u64>,
    copy: PathBuf,
) -> anyhow::Result<u64> {
    let mut stream = getter.open_stream(from, STREAM).await?;
    stream.write_u64(range.start).await?;
    stream.write_u64(range.end).await?;
    stream.flush().await?;
    let mut file = tokio::fs::File::options().write(true).open(copy).await?;
    file.set_max_buf_size(BLOCK);
    file.seek(SeekFrom::Start(range.start)).await?;
    let mut block = vec![0; BLOCK];
    let (mut received, length) = (0, range.end - range.start);
    while received < length {
        let read = stream.read(&mut block).await?;
        anyhow::ensure!(read > 0, "the stream ended early");
        file.write_all(&block[..read]).await?;
        received += read as u64;
    }
    file.flush().await?;
    file.sync_all().await?;
    Ok(received)
}

async fn write_random(path: &Path, bytes: u64, seed: u64) -> anyhow::Result<()> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut file = tokio::fs::File::create_new(path).await?;
    let mut block = vec![0; BLOCK];
    let mut left = bytes;
    while left > 0 {
        let length = usize::try_from(left).map_or(BLOCK, |left| left.min(BLOCK));
        rng.fill_bytes(&mut block[..length]);
        file.write_all(&block[..length]).await?;
        left -= length as u64;
    }
    Ok(file.flush().await?)
}
