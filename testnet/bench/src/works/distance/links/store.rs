//! Puts to a store of three members, by etcd's API.
//!
//! One client puts large values in turn, half at the leader and half at a follower. A value has
//! 1 MB, or what the uplink carries in a second if that is less. It needs to cross a link twice, or
//! three times from a follower. Then 64 clients put small values, at all members.

use std::time::Duration;

use aether_kv::rpc::PutRequest;
use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use peer_sample::now;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    Figures, Link,
    hosts::{ETCD_PORT, Hosts, SETTLE, near, public, retry},
};
use crate::works::{
    api::Api,
    kv::client::{Client, random_put, rate},
};

const MEMBERS: [u8; 3] = [1, 2, 3];
const CLIENTS: usize = 64;

pub(super) async fn aether(hosts: &mut Hosts, link: Link, seconds: u64) -> Result<Figures> {
    hosts.start_cluster(3, "stores = ['default']").await?;
    measure(hosts, link, seconds).await
}

pub(super) async fn etcd(hosts: &mut Hosts, link: Link, seconds: u64) -> Result<Figures> {
    let program = std::env::var_os("AETHER_ETCD").unwrap_or_else(|| "etcd".into());
    let peer = |host| format!("http://{}:2380", public(host));
    let all = MEMBERS.map(|host| format!("{host}={}", peer(host))).join(",");
    for host in MEMBERS {
        let client = format!("http://{}:{ETCD_PORT}", near(host));
        let peer = peer(host);
        let mut command = hosts.command(host, &program);
        command
            .args(["--name", &host.to_string(), "--initial-cluster", &all])
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        hosts.spawn(&mut command)?;
    }
    sleep(SETTLE).await;
    measure(hosts, link, seconds).await
}

/// Returns the leader's place among the members, and its term.
async fn leader() -> Result<(usize, f64)> {
    for (place, host) in MEMBERS.into_iter().enumerate() {
        let mut api = Api::connect_to(near(host), ETCD_PORT).await?;
        let status: Value = api.post("/v3/maintenance/status", &json!({})).await?;
        if status["leader"] == status["header"]["member_id"] {
            return Ok((place, status["raftTerm"].as_str().context("no term")?.parse()?));
        }
    }
    anyhow::bail!("the store has no leader")
}

async fn measure(hosts: &Hosts, link: Link, seconds: u64) -> Result<Figures> {
    let (first, first_term) = retry(leader).await?;
    let clients = try_join_all(MEMBERS.map(|host| Client::connect(near(host), ETCD_PORT))).await?;
    let size = link.bytes_in(Duration::from_secs(1)).min(1_000_000);
    let mut draw = ChaCha8Rng::seed_from_u64(0);
    let puts = seconds.next_multiple_of(2);
    let mut completed = 0;
    let sent_before = hosts.carried_bytes()?;
    let start = now();
    for number in 0..puts {
        let mut value = vec![0; usize::try_from(size)?];
        draw.fill_bytes(&mut value);
        let client = &clients[(first + usize::from(number >= puts / 2)) % clients.len()];
        let put = PutRequest { value: value.into(), ..random_put(&mut draw) };
        completed += u64::from(client.clone().put(put).await.is_ok());
    }
    let large = (completed * size) as f64 / 1e6 / start.elapsed().as_secs_f64();
    // A member that answers a linearizable read has got all values.
    for client in &clients {
        retry(async || client.clone().get("none".into()).await).await?;
    }
    let sent = hosts.carried_bytes()? - sent_before;

    let clients = clients.iter().cycle().take(CLIENTS).cloned();
    let small = rate(clients, (seconds, 0), |client, draw| client.put(random_put(draw))).await?;
    Ok(Figures::from([
        ("large", large),
        ("completed", 100.0 * completed as f64 / puts as f64),
        ("bytes", sent as f64 / (2.5 * (puts * size) as f64)),
        ("small", small),
        ("terms", 1.0 + retry(leader).await?.1 - first_term),
    ]))
}
