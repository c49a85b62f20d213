//! The largest command that a group can take, while its submitter goes on with small ones.
//!
//! The program's own state machines take less, so the four validators run in this process. Each has
//! one QUIC socket, and thus an uplink of its own.

use std::time::Duration;

use aether_consensus::{
    Context, Genesis, Group, Options, State, StateMachine, View, proto::parts::MAX_LARGE_COMMAND,
};
use aether_light::{Validator, Validators};
use aether_mesh::{Node, Preset};
use anyhow::{Result, ensure};
use peer_sample::{Latencies, now};
use tokio::time::sleep;

use super::{Figures, Link, hosts::SETTLE};
use crate::works::distance::link::carried_bytes;

const VALIDATORS: usize = 4;
/// The bytes that CBOR adds to a long text.
const HEADER: usize = 5;

/// Replies with the length of each text.
struct Lengths;

impl StateMachine for Lengths {
    type Command = String;
    type Reply = usize;

    fn max_command(&self, _: &View<'_>) -> usize {
        MAX_LARGE_COMMAND
    }

    fn apply(&self, _: &Context<'_>, text: String, _: &mut State<'_>) -> usize {
        text.len()
    }
}

pub(super) async fn largest_command(link: Link) -> Result<Figures> {
    let folder = tempfile::tempdir_in(".")?;
    let mut nodes = Vec::new();
    let mut seeds = Vec::new();
    for index in 0..VALIDATORS {
        let address = format!("/ip4/127.0.0.1/udp/{}/quic-v1", 4001 + index);
        let builder = Node::builder(Preset::Internet).listen([&address]);
        let builder = builder.data(folder.path().join(index.to_string())).seeds(seeds.clone());
        let node = builder.spawn().await?;
        seeds.push(format!("{address}/p2p/{}", node.id()));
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
        groups.push(Group::open(node, &genesis, Lengths, Options::default()).await?);
    }
    groups[0].submit(&String::new()).await?;
    sleep(SETTLE).await;

    let text = "x".repeat(MAX_LARGE_COMMAND - HEADER);
    let mut small = Latencies::new()?;
    let sent_before = carried_bytes("self", "far")?;
    let start = now();
    tokio::select! {
        applied = groups[0].submit(&text) => ensure!(applied?.reply == text.len(), "a wrong reply"),
        failed = submit_small(&groups[0], &mut small) => failed?,
    }
    let seconds = start.elapsed().as_secs_f64();
    let needed = (text.len() * (VALIDATORS - 1)) as f64;
    Ok(Figures::from([
        ("seconds", seconds),
        ("uplink", needed / link.bytes_in(Duration::from_secs(1)) as f64),
        ("bytes", (carried_bytes("self", "far")? - sent_before) as f64 / needed),
        ("small", if small.count() > 0 { small.millis(0.5) / 1e3 } else { seconds }),
    ]))
}

async fn submit_small(group: &Group<Lengths>, latencies: &mut Latencies) -> Result<()> {
    loop {
        sleep(Duration::from_millis(500)).await;
        let sent = now();
        group.submit(&String::new()).await?;
        latencies.record(sent.elapsed())?;
    }
}
