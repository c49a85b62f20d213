//! The commands that all Raft applications share: joining, recovering, waiting and showing members.

use std::time::Duration;

use aether_mesh::PeerId;
use aether_node_api::{
    client::ClientError,
    replication::{
        ConcernKind, Replica, ReplicaState, Replication, ReplicationState,
        kind::{Cluster, Kind, Selector},
    },
};
use aether_node_frame::terminal::{
    Common, Connected, Output, TimedOut, output, read_ticket, unchanged,
};
use anyhow::{Context as _, bail};
use indicatif::HumanBytes;
use serde::{Deserialize, Serialize};

/// The interval at which a waiting command polls the node.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The minimum interval between the progress messages of a waiting command.
const NOTE_INTERVAL: Duration = Duration::from_secs(5);

/// A status in JSON, with the health of its members.
#[derive(Debug, Serialize)]
pub(crate) struct WithHealth<'a, T> {
    #[serde(flatten)]
    pub(crate) status: &'a T,
    pub(crate) replication: &'a Replication,
}

/// Returns the health of a cluster that the node is in.
pub(crate) async fn health(node: &Connected, cluster: Cluster<'_>) -> anyhow::Result<Replication> {
    let Cluster { kind, name } = cluster;
    let health = node.explain(node.client.replication_of(cluster).await);
    let health =
        health.context("failed to query the members; restart the node if it was upgraded")?;
    health.with_context(|| format!("this node is no longer in the {kind} {name}"))
}

/// Finds a cluster in a list of health reports, and returns its summary.
pub(crate) fn summary(all: &[Replication], Cluster { kind, name }: Cluster<'_>) -> String {
    let found = all.iter().find(|health| health.kind == kind.id && health.name == name);
    found.map_or_else(|| "-".to_owned(), |health| output::sanitize(&health.summary))
}

/// Returns a cluster's health summary, followed by the recommended action.
fn condition(health: &Replication) -> String {
    let advice = health.advice.iter().map(|advice| format!("; {advice}"));
    output::sanitize(&format!("{}{}", health.summary, advice.collect::<String>()))
}

/// Waits until a cluster's health satisfies a condition. The health is `None` once this node has
/// left.
pub(crate) async fn wait(
    node: &Connected,
    cluster: Cluster<'_>,
    timeout: Duration,
    holds: impl AsyncFn(Option<&Replication>) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let kind = cluster.kind;
    let mut last = String::new();
    let poll = async {
        let mut next_note = std::pin::pin!(tokio::time::sleep(NOTE_INTERVAL));
        let mut said = String::new();
        let mut was_stopped = false;
        loop {
            let health = node.explain(node.client.replication_of(cluster).await)?;
            if holds(health.as_ref()).await? {
                return Ok(());
            }
            let health =
                health.with_context(|| format!("this node was removed from the {kind}"))?;
            last = condition(&health);
            // A node that is removed while it reports says once that it has stopped, and then that
            // it has left.
            let is_stopped = health.state == ReplicationState::Stopped;
            if is_stopped && was_stopped {
                bail!("{kind} {last}");
            }
            was_stopped = is_stopped;
            if futures::poll!(&mut next_note).is_ready() && said != last {
                output::note(&last);
                said.clone_from(&last);
                next_note.set(tokio::time::sleep(NOTE_INTERVAL));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let waited = tokio::time::timeout(timeout, poll).await;
    let late = || format!("timed out after {timeout:?}, but the node keeps trying: {last}");
    waited.map_err(|_| TimedOut(late()))?
}

/// Waits until a joining node has caught up and has reached its final role (voter or learner).
async fn wait_until_joined(
    node: &Connected,
    cluster: Cluster<'_>,
    timeout: Duration,
) -> anyhow::Result<()> {
    let has_joined = async |health: Option<&Replication>| Ok(health.is_some_and(|h| h.has_joined));
    wait(node, cluster, timeout, has_joined).await
}

/// Removes a member after this node has joined, and waits until this node has taken over that
/// member's role.
async fn replace(
    node: &Connected,
    cluster: Cluster<'_>,
    peer: PeerId,
    timeout: Duration,
) -> anyhow::Result<()> {
    let members = health(node, cluster).await?.members;
    let is_absent = |member: &&Replica| {
        matches!(member.state, ReplicaState::Down | ReplicaState::NoCopy) && member.is_voter
    };
    match (members.iter().find(|member| member.peer == peer), members.iter().find(is_absent)) {
        // This node is replacing itself, and the leader has already replaced its old membership.
        (Some(member), _) if member.is_self => Ok(()),
        (Some(_), _) => {
            let removed = node.explain(node.client.remove_cluster_member(cluster, peer).await);
            removed
                .with_context(|| format!("this node has joined, but failed to remove {peer}"))?;
            wait_until_joined(node, cluster, timeout).await
        }
        (None, Some(absent)) => bail!(
            "this node has joined, but {peer} is not a member; the missing voter is {}",
            absent.peer
        ),
        (None, None) => {
            output::note(&format!("{peer} is not a member, so no member was removed"));
            Ok(())
        }
    }
}

/// Warns if other nodes are in an unrelated cluster of the same name.
pub(crate) async fn warn_of_name_conflicts(node: &Connected, cluster: Cluster<'_>) {
    let Cluster { kind, name } = cluster;
    let others = node.client.name_conflicts(cluster).await.unwrap_or_default();
    if let Some(other) = others.first() {
        output::note(&format!(
            "warning: {other} is in another {kind} named {name}, which shares nothing with this \
             one; to keep this one, run `{} join` there with its ticket; only if its status \
             shows the data that you want, back this one up, delete it, and join with its ticket",
            kind.command
        ));
    }
}

/// Returns the status lines with a cluster's state and the recommended action.
fn state_lines<'a>(health: &Replication) -> Vec<(&'a str, String)> {
    let advice = health.advice.iter().map(|advice| ("advice", output::sanitize(advice)));
    [("state", output::sanitize(&health.summary))].into_iter().chain(advice).collect()
}

/// Describes a member's state. `unit` is the unit of its lag.
pub(crate) fn member_notes(member: &Replica, unit: &str) -> Vec<String> {
    let state = match (member.state, member.behind) {
        (ReplicaState::Current, _) => None,
        (ReplicaState::Behind, Some(count)) => Some(format!("{count} {unit} behind")),
        (ReplicaState::Behind, None) => Some("behind".to_owned()),
        (ReplicaState::NoLeader, _) => Some("no contact with a leader".to_owned()),
        (ReplicaState::DiskFull, _) => Some("disk full".to_owned()),
        (ReplicaState::Stopped, _) => Some("stopped".to_owned()),
        (ReplicaState::NoCopy, _) => Some("has no copy".to_owned()),
        (ReplicaState::Down, _) => Some("down".to_owned()),
        _ => Some("state unknown".to_owned()),
    };
    let this = member.is_self.then(|| "this node".to_owned());
    let may_stop = member.may_stop && member.state != ReplicaState::Down;
    this.into_iter().chain(state).chain(may_stop.then(|| "may be stopped".to_owned())).collect()
}

/// Returns each member's role and description.
fn member_lines<'a>(health: &Replication) -> Vec<(&'a str, String)> {
    let line = |member: &Replica| {
        let host = member.host.iter().map(|host| format!(" at {}", output::sanitize(host)));
        let mut words = vec![format!("{}{}", member.peer, host.collect::<String>())];
        words.extend(member.is_leader.then(|| "leader".to_owned()));
        words.extend(member_notes(member, "entries"));
        (if member.is_voter { "voter" } else { "learner" }, words.join(", "))
    };
    health.members.iter().map(line).collect()
}

/// Prints a cluster's ticket.
pub(crate) async fn print_ticket(
    common: &Common,
    node: &Connected,
    cluster: Cluster<'_>,
) -> anyhow::Result<()> {
    let ticket = node.explain(node.client.cluster_ticket(cluster).await)?;
    match common.output {
        Output::Json => Ok(output::json(&ticket)?),
        Output::Table => Ok(output::line(&ticket.ticket)?),
    }
}

/// Prints the ticket of a cluster that was just created, restored or recovered, and what to do
/// next. `voters` is the cluster's target number of voters, if it has one.
pub(crate) async fn invite(
    common: &Common,
    node: &Connected,
    cluster: Cluster<'_>,
    voters: Option<u8>,
) -> anyhow::Result<()> {
    print_ticket(common, node, cluster).await?;
    let kind = cluster.kind;
    let others = voters.map(|voters| voters.saturating_sub(1));
    if others != Some(0) {
        let count = others.map(|others| format!("{others} ")).unwrap_or_default();
        output::note(&format!(
            "the {kind} works, with one copy: run `{} join TICKET` on {count}more nodes, and keep \
             the ticket secret",
            kind.command
        ));
    }
    warn_of_name_conflicts(node, cluster).await;
    Ok(())
}

/// Joins a cluster by ticket, waits until the node has caught up, and returns the cluster's name.
/// If `replaced` is given, also removes that member.
pub(crate) async fn join(
    node: &Connected,
    kind: &'static Kind,
    ticket: String,
    replaced: Option<PeerId>,
    timeout: Duration,
) -> anyhow::Result<String> {
    #[derive(Deserialize)]
    struct Joined {
        name: String,
    }
    let before = unchanged::look(node.client.replication()).await.unwrap_or_default();
    let Joined { name } =
        node.explain(node.client.join_cluster(kind, &read_ticket(ticket)?).await)?;
    let cluster = Cluster { kind, name: &name };
    if before.iter().any(|known| known.kind == kind.id && known.name == name && known.has_joined) {
        output::note(&format!("this node was already in a {kind} of this name"));
    }
    wait_until_joined(node, cluster, timeout).await?;
    if let Some(peer) = replaced {
        replace(node, cluster, peer, timeout).await?;
    }
    Ok(name)
}

/// Sets the number of voters, which was `before` if that is known.
pub(crate) async fn set_voters(
    node: &Connected,
    cluster: Cluster<'_>,
    before: Option<u8>,
    voters: u8,
) -> anyhow::Result<()> {
    node.explain(node.client.set_voters(cluster, voters).await)?;
    unchanged::note_if(before == Some(voters), &format!("the number is already {voters}"));
    Ok(())
}

pub(crate) async fn move_leader(
    node: &Connected,
    cluster: Cluster<'_>,
    peer: PeerId,
) -> anyhow::Result<()> {
    let before = unchanged::look(health(node, cluster)).await;
    node.explain(node.client.move_leader(cluster, peer).await)?;
    let mut members = before.iter().flat_map(|health| &health.members);
    unchanged::note_if(
        members.any(|member| member.peer == peer && member.is_leader),
        "that member already leads",
    );
    Ok(())
}

pub(crate) async fn confirm_time(node: &Connected) -> anyhow::Result<()> {
    let before = unchanged::look(node.client.replica_health()).await;
    node.explain(node.client.confirm_raft_time().await)?;
    let mut concerns = before.iter().flatten().flat_map(|health| &health.concerns);
    let is_steady = before.is_some() && concerns.all(|one| one.kind != ConcernKind::TimeJump);
    unchanged::note_if(is_steady, "no jump of the clock was waiting");
    Ok(())
}

/// Says so if a new quota is the old one, or leaves no room.
pub(crate) fn note_quota(size: u64, old: u64, new: u64) {
    let quota = HumanBytes(new);
    unchanged::note_if(old == new, &format!("the quota was already {quota}"));
    if new <= size.max(1024) {
        output::note(&format!(
            "warning: a quota of {quota} leaves no room, so writes will be rejected; {} are in use",
            HumanBytes(size)
        ));
    }
}

/// Prints the status of a single group: its state, the lines of `details`, and its members.
pub(crate) async fn show<T: Serialize>(
    common: &Common,
    node: &Connected,
    cluster: Cluster<'_>,
    status: impl Future<Output = Result<T, ClientError>>,
    details: fn(&T) -> Vec<(&str, String)>,
) -> anyhow::Result<()> {
    let (status, health) = tokio::join!(status, health(node, cluster));
    let status = node.explain(status)?;
    let health = health?;
    if common.output == Output::Json {
        return Ok(output::json(&WithHealth { status: &status, replication: &health })?);
    }
    let Cluster { kind, name } = cluster;
    let title =
        (kind.selector != Selector::Single).then(|| (kind.id.as_str(), output::sanitize(name)));
    let lines = title.into_iter().chain(state_lines(&health)).chain(details(&status));
    Ok(output::fields(lines.chain(member_lines(&health)))?)
}

/// Returns the status line with a group's size and quota.
pub(crate) fn size_line(size: u64, quota: u64) -> (&'static str, String) {
    ("size", format!("{} of {}", HumanBytes(size), HumanBytes(quota)))
}
