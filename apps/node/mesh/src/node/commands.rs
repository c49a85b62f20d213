//! `aether status`, `aether health` and `aether peers`.

use aether_mesh::{Direction, access::Wall};
use aether_node_api::{
    access::PrivateMesh,
    node::{Access, Peer, PeerPath, PeerState, Status},
    replication::{Replication, ReplicationState},
};
use aether_node_frame::terminal::{Common, Connected, Output, Remote, output};
use comfy_table::{Cell, Color};
use serde::Serialize;

use super::{cli, doctor};

/// The output of `aether status -o json`.
#[derive(Serialize)]
struct StatusOutput {
    #[serde(flatten)]
    status: Status,
    replication: Vec<Replication>,
}

pub(crate) async fn health(common: &Common, args: &cli::Health) -> anyhow::Result<()> {
    let path = match (args.live, args.local) {
        (true, _) => "/health/live",
        (_, true) => "/health/ready?local=true",
        _ => "/health/ready",
    };
    let node = Connected::new(common, &args.remote)?;
    let health = node.explain(node.client.probe(path).await)?;
    let printed = match common.output {
        Output::Json => output::json(&health),
        Output::Table if health.ok => output::line("ok"),
        Output::Table => Ok(()),
    };
    // This comes first, because a closed pipe counts as success.
    anyhow::ensure!(
        health.ok,
        "the check failed: {}",
        output::sanitize(&health.reasons.join("; "))
    );
    Ok(printed?)
}

pub(crate) async fn status(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let status = node.explain(node.client.status().await)?;
    let (health, replicated) = tokio::join!(node.client.health(), node.client.replication());
    let replicated = node.explain(replicated)?;
    if common.output == Output::Json {
        return Ok(output::json(&StatusOutput { status, replication: replicated })?);
    }
    let mut health = node.explain(health)?;
    let private = node.client.private_mesh().await.ok();
    let impaired = replicated.iter().filter(|one| is_impaired(one));
    health
        .reasons
        .extend(impaired.map(|one| format!("{} {} is {}", one.kind, one.name, one.state)));
    let lines = |texts: Vec<String>| match texts.is_empty() {
        true => "-".to_owned(),
        false => texts.iter().map(|text| output::sanitize(text)).collect::<Vec<_>>().join("\n"),
    };
    let mut table = output::table(&["NODE", &status.peer.to_string()]);
    let addresses = status.addresses.iter().map(ToString::to_string).collect();
    for (name, value) in [
        ("health", if health.reasons.is_empty() { "ok".to_owned() } else { lines(health.reasons) }),
        ("mesh", format!("{} ({})", output::sanitize(&status.mesh.name), &status.mesh.id)),
        ("access", private.as_ref().map_or_else(|| access(status.access.as_ref()), privacy)),
        ("version", status.version),
        ("up for", output::duration(status.uptime_seconds)),
        ("interface", node.client.url().to_owned()),
        ("peers", format!("{} connected, {} members", status.connections, status.members)),
        ("roles", lines(status.roles)),
        ("topics", lines(status.topics)),
        ("addresses", lines(addresses)),
        ("network", status.reachability.map_or("-", doctor::reachability_text).to_owned()),
    ] {
        table.add_row([name.to_owned(), value]);
    }
    for one in &replicated {
        table.add_row([
            one.kind.to_string(),
            output::sanitize(&format!("{}: {}", one.name, one.summary)),
        ]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

/// A group that waits for its first validators is still being set up, which is no problem.
fn is_impaired(Replication { kind, state, .. }: &Replication) -> bool {
    let is_founding = *state == ReplicationState::Joining && kind.waits_for_founders();
    *state != ReplicationState::Healthy && !is_founding
}

fn privacy(mesh: &PrivateMesh) -> String {
    let unclosed = doctor::privacy::describe_unclosed(&mesh.kept, mesh.accepts_previous_secret);
    let warning = unclosed.map(|text| format!("\nwarning: {text}")).unwrap_or_default();
    format!("private: only machines with its secret are members{warning}")
}

fn access(access: Option<&Access>) -> String {
    let Some(access) = access else { return "open to everybody".to_owned() };
    let until = Wall::from_secs(access.expires);
    let is = if access.is_in { "is" } else { "was" };
    let mut text = format!("closed; this node {is} {} until {until}", access.role);
    if access.provisional {
        text.push_str(" (provisional: no admin node has confirmed it yet)");
    }
    if let Some(warning) = &access.warning {
        text.push_str(&format!("\nwarning: {}", output::sanitize(warning)));
    }
    if let Some(why) = &access.refused {
        text.push_str(&format!("\nlast refused: {}", output::sanitize(why)));
    }
    text
}

pub(crate) async fn peers(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let peers = node.explain(node.client.peers().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&peers)?);
    }
    if peers.is_empty() {
        output::note("no peers yet");
        return Ok(());
    }
    let header =
        ["PEER", "STATE", "LINK", "LATENCY", "SEEN", "SCORE", "ROLES", "AGENT", "ADDRESS", "PATH"];
    let mut table = output::table(&header);
    let outsiders = node.client.private_mesh().await.unwrap_or_default().outsiders;
    for peer in &peers {
        table.add_row(row(peer, outsiders.contains(&peer.peer)));
    }
    Ok(output::line(&table.trim_fmt())?)
}

fn row(peer: &Peer, is_outsider: bool) -> Vec<Cell> {
    let (state, color) = match peer.state {
        _ if is_outsider => ("outsider", Color::Yellow),
        PeerState::Alive => ("alive", Color::Green),
        PeerState::Suspect => ("suspect", Color::Red),
        PeerState::Connected => ("connected", Color::Yellow),
    };
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    vec![
        Cell::new(peer.peer),
        Cell::new(state).fg(color),
        Cell::new(link(peer)),
        Cell::new(or_dash(peer.latency_ms.map(|latency| format!("{latency:.1} ms")))),
        Cell::new(or_dash(peer.last_seen_seconds.map(output::duration))),
        Cell::new(or_dash(peer.score.map(|score| format!("{score:.1}")))),
        Cell::new(output::sanitize(&peer.roles.join(","))),
        Cell::new(output::sanitize(&peer.agent)),
        Cell::new(or_dash(peer.addresses.first().map(ToString::to_string))),
        Cell::new(path(peer)),
    ]
}

/// Describes the path to a peer; for a relayed peer, includes the relay and the reason.
fn path(peer: &Peer) -> String {
    let relay = peer.relay.map(|relay| format!(" via {relay}")).unwrap_or_default();
    let why = peer.why_relayed.as_deref().map(|why| format!(": {}", output::sanitize(why)));
    match peer.path {
        None => "-".to_owned(),
        Some(PeerPath::Direct) => "direct".to_owned(),
        Some(PeerPath::Punched) => "punched".to_owned(),
        Some(PeerPath::Relayed) => format!("relayed{relay}{}", why.unwrap_or_default()),
    }
}

fn link(peer: &Peer) -> &'static str {
    match (peer.direction, peer.relayed) {
        (None, _) => "-",
        (Some(Direction::Inbound), Some(true)) => "in, relayed",
        (Some(Direction::Inbound), _) => "in",
        (Some(Direction::Outbound), Some(true)) => "out, relayed",
        (Some(Direction::Outbound), _) => "out",
    }
}
