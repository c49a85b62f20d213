//! `peer-iroh-docs --keys N`: a new replica fetches a document of iroh-docs over loopback QUIC.
//! Both replicas are in this process, and each has its own endpoint and on-disk stores.
//!
//! The measurement runs from the request to sync until the new replica has verified and committed
//! every entry. An entry holds a key and the hash of its value. The values are blobs, which
//! iroh-docs would then download one by one: that is left out, in its favour.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::ensure;
use clap::Parser as _;
use futures::TryStreamExt as _;
use iroh::{Endpoint, EndpointAddr, RelayMode, endpoint::presets, protocol::Router};
use iroh_blobs::{BlobsProtocol, Hash, store::fs::FsStore};
use iroh_docs::{
    Capability,
    api::Doc,
    protocol::Docs,
    store::{DownloadPolicy, Query},
};
use iroh_gossip::net::Gossip;
use peer_sample::now;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

/// The sizes of a key and of a value, in bytes, as in the bench.
const KEY: usize = 20;
const VALUE: usize = 100;

/// The time limit for the sync.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Syncs a document of iroh-docs to a new replica, and prints the measurements.
#[derive(Debug, clap::Parser)]
struct Options {
    /// Number of keys
    #[arg(long)]
    keys: u64,
    /// Seed for keys and values
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Parent of the temporary folder for the stores
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    folder: PathBuf,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let folder = tempfile::tempdir_in(&options.folder)?;
    let (here, writer) = node(&folder.path().join("writer")).await?;
    let (there, reader) = node(&folder.path().join("reader")).await?;
    let original = here.create().await?;
    let author = here.author_default().await?;
    let mut rng = ChaCha8Rng::seed_from_u64(options.seed);
    for _ in 0..options.keys {
        let mut pair = [0; KEY + VALUE];
        rng.fill_bytes(&mut pair);
        let (key, value) = pair.split_at(KEY);
        original.set_hash(author, key.to_vec(), Hash::new(value), VALUE as u64).await?;
    }
    let written = entries(&original).await?;
    original.start_sync(Vec::new()).await?;
    let copy = there.import_namespace(Capability::Read(original.id())).await?;
    copy.set_download_policy(DownloadPolicy::NothingExcept(Vec::new())).await?;

    let started = now();
    copy.start_sync(vec![address(writer.endpoint())]).await?;
    // A peer is listed once a sync with it has succeeded. A subscription would tell that too, but
    // would cost iroh-docs an event for every entry.
    while copy.get_sync_peers().await?.is_none() {
        ensure!(started.elapsed() < TIMEOUT, "the sync didn't end in {TIMEOUT:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // A query commits the store's open transaction.
    copy.get_one(Query::all().limit(1)).await?;
    let seconds = started.elapsed().as_secs_f64();

    let is_intact = written.len() as u64 == options.keys && entries(&copy).await? == written;
    peer_sample::print(&serde_json::json!({ "seconds": seconds, "is_intact": is_intact }))?;
    reader.shutdown().await?;
    writer.shutdown().await?;
    Ok(())
}

/// Starts iroh-docs on loopback, without relays or address lookup.
async fn node(folder: &Path) -> anyhow::Result<(Docs, Router)> {
    fs::create_dir(folder)?;
    let builder = Endpoint::builder(presets::Minimal).relay_mode(RelayMode::Disabled);
    let endpoint = builder.clear_ip_transports().bind_addr("127.0.0.1:0")?.bind().await?;
    let blobs = FsStore::load(folder.join("blobs")).await?;
    let gossip = Gossip::builder().spawn(endpoint.clone());
    let docs = Docs::persistent(folder.to_owned());
    let docs = docs.spawn(endpoint.clone(), (*blobs).clone(), gossip.clone()).await?;
    let router = Router::builder(endpoint)
        .accept(iroh_blobs::ALPN, BlobsProtocol::new(&blobs, None))
        .accept(iroh_gossip::ALPN, gossip)
        .accept(iroh_docs::ALPN, docs.clone());
    Ok((docs, router.spawn()))
}

fn address(endpoint: &Endpoint) -> EndpointAddr {
    let sockets = endpoint.bound_sockets().into_iter();
    sockets.fold(EndpointAddr::new(endpoint.id()), EndpointAddr::with_ip_addr)
}

/// Returns every key of a replica, with the hash of its value.
async fn entries(replica: &Doc) -> anyhow::Result<BTreeMap<Vec<u8>, Hash>> {
    let all = replica.get_many(Query::all()).await?;
    all.map_ok(|entry| (entry.key().to_vec(), entry.content_hash())).try_collect().await
}
