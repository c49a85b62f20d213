//! Downloads of a blob. The time is that of `aether blob get`, with its search for providers.

use anyhow::{Context as _, Result, ensure};
use peer_sample::now;
use serde_json::Value;
use tokio::time::sleep;

use super::{
    Figures,
    hosts::{Hosts, SETTLE, retry},
};
use crate::{process, works::transfer};

/// The node that downloads.
const GETTER: u8 = 2;

/// Downloads from a host with a public address.
pub(super) async fn dialed(hosts: &mut Hosts, bytes: u64) -> Result<Figures> {
    hosts.start_node(1, 1, "")?;
    hosts.start_node(GETTER, GETTER, "")?;
    wait_for_direct_peers(hosts, 1).await?;
    Ok(Figures::from([("rate", rate(hosts, &[1], bytes, 0).await?)]))
}

/// Downloads between hosts behind NATs: from one node, from two that share an uplink and so stand
/// for two connections, and from two with an uplink each.
pub(super) async fn punched(hosts: &mut Hosts, bytes: u64) -> Result<Figures> {
    hosts.start_node(1, 1, "")?;
    for host in 2..=4 {
        hosts.add_nat(host).await?;
        hosts.start_node(host, host, "")?;
    }
    hosts.start_node(5, 3, "network.listen = ['/ip4/0.0.0.0/udp/4002/quic-v1']")?;
    wait_for_direct_peers(hosts, 4).await?;
    Ok(Figures::from([
        ("rate", rate(hosts, &[3], bytes, 0).await?),
        ("connections", rate(hosts, &[3, 5], bytes, 1).await?),
        ("providers", rate(hosts, &[3, 4], bytes, 2).await?),
    ]))
}

/// Runs a program of `testnet/peers` that transfers a file.
pub(super) async fn peer(name: &str, bytes: u64) -> Result<Figures> {
    let program = process::peer(name);
    let program = program.with_context(|| format!("run `testnet/peers/build.sh {name}` first"))?;
    let sample: transfer::Sample = process::output(&program, &[format!("--bytes={bytes}")]).await?;
    ensure!(sample.is_intact, "{name} brought another file");
    Ok(Figures::from([("rate", mebibytes(bytes) / sample.seconds)]))
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

async fn wait_for_direct_peers(hosts: &Hosts, count: usize) -> Result<()> {
    let check = async || {
        let printed = hosts.ask(GETTER, &["peers", "-o", "json"]).await?;
        let peers: Vec<Value> = serde_json::from_str(&printed)?;
        let direct = peers.iter().filter(|peer| peer["relayed"] == false).count();
        ensure!(direct == count, "{direct} of {count} peers are connected directly: {printed}");
        Ok(())
    };
    retry(check).await
}

async fn rate(hosts: &Hosts, providers: &[u8], bytes: u64, seed: u64) -> Result<f64> {
    let blob = hosts.add_blob(providers, bytes, seed).await?;
    sleep(SETTLE).await;
    let start = now();
    hosts.ask(GETTER, &["blob", "get", &blob]).await?;
    Ok(mebibytes(bytes) / start.elapsed().as_secs_f64())
}
