//! `peer-malachite`: validators that run Malachite's consensus (Tendermint) over TCP with Noise.
//! The group's other validators run in separate processes, all controlled by the bench.
//!
//! Malachite uses its default configuration, except for the options and its message size. Its vote
//! log is synced whenever Malachite requests it; for a non-durable group the log is in memory.

mod app;
mod codec;
mod context;
mod keys;

use std::{fs::File, net::TcpListener, path::PathBuf, sync::Arc};

use anyhow::{Context as _, anyhow};
use arc_malachitebft_app_channel::{
    Channels, ConsensusContext, EngineHandle, NetworkContext, NetworkIdentity, RequestContext,
    SyncContext, WalContext,
    app::{
        config::{ConsensusConfig, NodeConfig, P2pConfig, PubSubProtocol, ValueSyncConfig},
        net::Multiaddr,
        types::codec::Codec as _,
    },
    start_engine,
};
use arc_malachitebft_signing::Signer as _;
use clap::Parser as _;
use libp2p_identity::Keypair;
use peer_sample::{
    cpu_time,
    group::{COMMAND, Leader, Member as _},
};

use crate::{
    app::{App, AppHandle},
    codec::Plain,
    context::{Group, Place, Validators},
    keys::{Checker, KeySigner, key},
};

/// Runs validators of a group, controlled by the bench over stdin and stdout.
#[derive(Debug, clap::Parser)]
struct Options {
    /// Index of the first validator
    #[arg(long, default_value_t = 0)]
    place: u8,
    /// Number of validators in this process
    #[arg(long, default_value_t = 1)]
    nodes: u8,
    /// Maximum bytes of commands per value
    #[arg(long, default_value_t = 1 << 20)]
    value: usize,
    /// Send values and votes by gossipsub instead of directly to each validator
    #[arg(long)]
    gossip: bool,
    /// Don't sync to disk
    #[arg(long)]
    volatile: bool,
    /// Parent of the folder for logs and values
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    folder: PathBuf,
}

struct Config {
    moniker: String,
    consensus: ConsensusConfig,
    value_sync: ValueSyncConfig,
}

impl NodeConfig for Config {
    fn moniker(&self) -> &str {
        &self.moniker
    }

    fn consensus(&self) -> &ConsensusConfig {
        &self.consensus
    }

    fn consensus_mut(&mut self) -> &mut ConsensusConfig {
        &mut self.consensus
    }

    fn value_sync(&self) -> &ValueSyncConfig {
        &self.value_sync
    }

    fn value_sync_mut(&mut self) -> &mut ValueSyncConfig {
        &mut self.value_sync
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let folder = tempfile::tempdir_in(&options.folder)?;
    let logs = if options.volatile { tempfile::tempdir_in("/dev/shm")? } else { folder };
    let mut leader = Leader::default();
    // Reserve the ports until Malachite binds them.
    let ports = (0..options.nodes).map(|_| TcpListener::bind("127.0.0.1:0"));
    let ports: Vec<TcpListener> = ports.collect::<Result<_, _>>()?;
    let own = ports.iter().map(|port| Ok(port.local_addr()?.port()));
    let own: Vec<u16> = own.collect::<anyhow::Result<_>>()?;
    let all = leader.introduce(&own).await?;
    drop(ports);

    let (mut handles, mut engines) = (Vec::new(), Vec::new());
    let mut applications = tokio::task::JoinSet::new();
    for place in (options.place..).take(own.len()).map(Place) {
        let data = logs.path().join(place.to_string());
        std::fs::create_dir(&data)?;
        let (channels, engine) = start(&options, place, &all, data.join("wal")).await?;
        let handle = AppHandle::default();
        let app = App {
            validators: Validators::new(u8::try_from(all.len())?),
            handle: handle.clone(),
            batch: options.value / COMMAND,
            file: Arc::new(File::create_new(data.join("values"))?),
            is_synced: !options.volatile,
            proposed: Default::default(),
            own: Default::default(),
            kept: Default::default(),
        };
        applications.spawn(app.run(channels));
        handles.push(handle);
        engines.push(engine);
    }
    for handle in &handles {
        anyhow::ensure!(
            handle.submit(vec![0; COMMAND]).await,
            "the first command was not accepted"
        );
    }
    tokio::select! {
        result = leader.serve(&handles, || Ok(cpu_time())) => result?,
        Some(result) = applications.join_next() => result??,
    }
    for engine in engines {
        engine.actor.stop(None);
    }
    Ok(())
}

async fn start(
    options: &Options,
    place: Place,
    ports: &[u16],
    log: PathBuf,
) -> anyhow::Result<(Channels<Group>, EngineHandle)> {
    let address = |port: &u16| -> anyhow::Result<Multiaddr> {
        Ok(format!("/ip4/127.0.0.1/tcp/{port}").parse()?)
    };
    let own = usize::from(place.0);
    let others = ports.iter().enumerate().filter(|(other, _)| *other != own);
    let p2p = P2pConfig {
        listen_addr: address(ports.get(own).context("each validator has a port")?)?,
        persistent_peers: others.map(|(_, port)| address(port)).collect::<Result<_, _>>()?,
        protocol: if options.gossip {
            PubSubProtocol::default()
        } else {
            PubSubProtocol::Broadcast
        },
        pubsub_max_size: "32 MiB".parse().map_err(|error| anyhow!("{error}"))?,
        rpc_max_size: "64 MiB".parse().map_err(|error| anyhow!("{error}"))?,
        ..P2pConfig::default()
    };
    let config = Config {
        moniker: format!("validator-{place}"),
        consensus: ConsensusConfig { p2p, ..ConsensusConfig::default() },
        value_sync: ValueSyncConfig::default(),
    };
    let signer = KeySigner(key(place));
    let keypair = Keypair::from(signer.0.clone());
    let peer = keypair.public().to_peer_id().to_bytes();
    let proof = signer.sign_validator_proof(signer.0.public().to_bytes().to_vec(), peer).await?;
    let identity = NetworkIdentity::new_validator(
        config.moniker.clone(),
        keypair,
        place.to_string(),
        Plain.encode(&proof)?,
    );
    let started = start_engine(
        Group,
        config,
        WalContext::new(log, Plain),
        NetworkContext::new(identity, Plain),
        ConsensusContext::new_validator(place, Box::new(Checker), Box::new(signer)),
        SyncContext::new(Plain),
        RequestContext::new(100),
    );
    started.await.map_err(|error| anyhow!("Malachite failed to start: {error:#}"))
}
