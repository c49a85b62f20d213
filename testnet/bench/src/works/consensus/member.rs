//! Validators in a child process, controlled by another process of this program.

use std::path::PathBuf;

use aether_consensus::{Genesis, Group, Options, StateMachine, Validator, Validators};
use aether_mesh::{Multiaddr, Node, PeerId, Preset, identity::public_key};
use anyhow::Context as _;
use ciborium::Value;
use peer_sample::group::{Leader, Member};
use serde::{Deserialize, Serialize};

use super::trial::Opaque;

/// The configuration of a validator process, passed on its command line.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Host {
    /// The number of validators in this process.
    pub nodes: usize,
    /// The validators' data folder. If `None`, nothing is synced.
    pub data: Option<PathBuf>,
    /// Whether the traffic between validators is encrypted.
    pub is_encrypted: bool,
}

#[derive(Clone)]
struct LocalMember(Group<Opaque>);

impl Member for LocalMember {
    async fn submit(&self, command: Vec<u8>) -> bool {
        self.0.submit(&Value::Bytes(command)).await.is_ok()
    }

    async fn standing(&self) -> anyhow::Result<String> {
        let status = self.0.status().await?;
        Ok(format!("{} {:?}", status.height, status.block))
    }
}

/// Runs validators until the controlling process has no more requests.
pub async fn run(host: &Host) -> anyhow::Result<()> {
    let mut leader = Leader::default();
    let (nodes, groups) = open(host, &mut leader, || Opaque, Options::default()).await?;
    for group in &groups {
        group.submit(&Value::Null).await?;
    }
    let members: Vec<LocalMember> = groups.into_iter().map(LocalMember).collect();
    leader.serve(&members, || Ok(crate::process::cpu_time())).await?;
    for node in nodes {
        node.shutdown().await;
    }
    Ok(())
}

/// Starts this process's validators, and waits until they are linked to all others.
pub(super) async fn open<S: StateMachine>(
    host: &Host,
    leader: &mut Leader,
    machine: fn() -> S,
    options: Options,
) -> anyhow::Result<(Vec<Node>, Vec<Group<S>>)> {
    let (mut nodes, mut own) = (Vec::new(), Vec::new());
    for index in 0..host.nodes {
        let mut builder =
            Node::builder(Preset::Local).mesh("bench").listen(["/ip4/127.0.0.1/tcp/0"]);
        if let Some(data) = &host.data {
            builder = builder.data(data.join(index.to_string()));
        }
        if !host.is_encrypted {
            builder = builder.without_encryption();
        }
        let node = builder.spawn().await?;
        own.push(node.addresses().await?.pop().context("no listen address")?);
        nodes.push(node);
    }
    let all = leader.introduce(&own).await?;
    for node in &nodes {
        for address in &all {
            node.dial(address.clone()).await?;
        }
    }
    let genesis = Genesis {
        mesh: nodes[0].mesh(),
        name: "bench".to_owned(),
        time: 0,
        validators: Validators::new(
            all.iter().map(validator).collect::<anyhow::Result<Vec<_>>>()?,
        )?,
        application: Vec::new(),
    };
    let mut groups = Vec::new();
    for node in &nodes {
        groups.push(Group::open(node, &genesis, machine(), options).await?);
    }
    for group in &groups {
        while group.status().await?.linked.len() < all.len() - 1 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }
    Ok((nodes, groups))
}

/// Returns the validator at an address, taking its key from the trailing peer id.
fn validator(address: &Multiaddr) -> anyhow::Result<Validator> {
    let peer = address.to_string();
    let peer: PeerId = peer.rsplit('/').next().unwrap_or_default().parse()?;
    Ok(Validator { key: public_key(&peer).context("no key in the peer id")?, stake: 1 })
}
