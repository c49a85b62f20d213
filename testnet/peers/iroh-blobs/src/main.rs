//! `peer-iroh-blobs --bytes N`: transfers a file of random bytes with iroh-blobs over loopback
//! QUIC, from one or more providers to a downloader. Each has its own endpoint and on-disk store,
//! all in this process. Every provider serves a share of the file.
//!
//! The measurement runs from the downloader's first connection until its store has the whole blob,
//! verified and synced. It excludes importing the file into the providers' stores, and exporting
//! it.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use clap::Parser as _;
use iroh::{Endpoint, EndpointAddr, RelayMode, endpoint::presets, protocol::Router};
use iroh_blobs::{
    BlobsProtocol, Hash,
    protocol::{ChunkRanges, ChunkRangesExt as _, GetRequest},
    store::fs::FsStore,
};
use peer_sample::{Transfer, cpu_time, is_same, now, peak_memory_of, random_file, shares, warm};
use tokio::task::JoinSet;

/// The size of the chunk groups that iroh-blobs verifies, in bytes.
const GROUP: u64 = 16 * 1024;

/// The time limit for received data to reach the downloader's store.
const SETTLING: Duration = Duration::from_secs(30);

/// Transfers a file with iroh-blobs, and prints the measurements.
#[derive(Debug, clap::Parser)]
struct Options {
    /// File size in bytes
    #[arg(long)]
    bytes: u64,
    /// Number of providers, each serving a share of the file
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=64))]
    providers: u64,
    /// Seed for the file's content
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Parent of the temporary folder for the files
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    folder: PathBuf,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let folder = tempfile::tempdir_in(&options.folder)?;
    let (source, copy) = (folder.path().join("source"), folder.path().join("copy"));
    random_file(&source, options.bytes, options.seed)?;
    let shares = shares(options.bytes, options.providers, GROUP);
    let mut providers = Vec::new();
    for number in 0..shares.len() {
        let store = FsStore::load(folder.path().join(format!("provider {number}"))).await?;
        let hash = store.blobs().add_path(&source).await?.hash;
        let blobs = BlobsProtocol::new(&store, None);
        let router = Router::builder(endpoint().await?).accept(iroh_blobs::ALPN, blobs).spawn();
        providers.push((hash, router));
    }
    let hash = providers.first().context("an empty file has no provider")?.0;
    let store = FsStore::load(folder.path().join("getter")).await?;
    let getter = endpoint().await?;

    warm(folder.path(), options.bytes)?;
    let (begin, cpu) = (now(), cpu_time());
    let mut gets = JoinSet::new();
    for (share, (_, router)) in shares.into_iter().zip(&providers) {
        gets.spawn(get(getter.clone(), store.clone(), address(router.endpoint()), hash, share));
    }
    let mut received = 0;
    while let Some(got) = gets.join_next().await {
        received += got??;
    }
    let complete = store.blobs().observe(hash).await_completion();
    tokio::time::timeout(SETTLING, complete).await.context("the blob isn't complete")??;
    sync(&folder.path().join("getter"))?;
    let (took, cpu) = (begin.elapsed(), cpu_time().saturating_sub(cpu));

    store.blobs().export(hash, &copy).await?;
    peer_sample::print(&Transfer {
        bytes: options.bytes,
        received,
        is_intact: is_same(&source, &copy)?,
        seconds: took.as_secs_f64(),
        cpu_seconds: cpu.as_secs_f64(),
        peak: peak_memory_of("self")?,
    })?;
    getter.close().await;
    for (_, router) in providers {
        router.shutdown().await?;
    }
    store.shutdown().await?;
    Ok(())
}

/// Syncs all files of a store, which itself leaves syncing to the OS.
fn sync(folder: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            sync(&path)?;
        } else {
            fs::File::open(path)?.sync_all()?;
        }
    }
    Ok(())
}

/// Binds an endpoint on loopback, without relays or address lookup.
async fn endpoint() -> anyhow::Result<Endpoint> {
    let builder = Endpoint::builder(presets::Minimal).relay_mode(RelayMode::Disabled);
    Ok(builder.clear_ip_transports().bind_addr("127.0.0.1:0")?.bind().await?)
}

fn address(endpoint: &Endpoint) -> EndpointAddr {
    let sockets = endpoint.bound_sockets().into_iter();
    sockets.fold(EndpointAddr::new(endpoint.id()), EndpointAddr::with_ip_addr)
}

/// Fetches a share of the blob and returns the number of bytes transferred.
async fn get(
    getter: Endpoint,
    store: FsStore,
    provider: EndpointAddr,
    hash: Hash,
    share: Range<u64>,
) -> anyhow::Result<u64> {
    let connection = getter.connect(provider, iroh_blobs::ALPN).await?;
    let request = GetRequest::blob_ranges(hash, ChunkRanges::bytes(share));
    let stats = store.remote().execute_get(connection, request).complete().await?;
    Ok(stats.total_bytes_read())
}
