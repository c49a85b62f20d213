//! The members of a store, a sharded map or the broker: waiting for them, and showing them.

use std::time::Duration;

use aether_mesh::PeerId;
use anyhow::{Context as _, bail};
use serde::Serialize;

use super::Connected;
use crate::{
    api::{Replica, ReplicaState, Replication, ReplicationKind, ReplicationState},
    cli::TimedOut,
    output,
};

/// The interval at which a command that waits looks again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval at which it says what it waits for, if that has changed.
const NOTE_INTERVAL: Duration = Duration::from_secs(5);

/// A status in JSON, with the health of its members.
#[derive(Debug, Serialize)]
pub(super) struct WithHealth<'a, T> {
    #[serde(flatten)]
    pub(super) status: &'a T,
    pub(super) replication: &'a Replication,
}

/// Returns the health of a store, a map or the broker, which the node is in.
pub(super) async fn health(
    node: &Connected,
    (kind, name): (ReplicationKind, &str),
) -> anyhow::Result<Replication> {
    let health = node.explain(node.client.replication_of(kind, name).await);
    let health = health.context("can't ask for the members; an upgraded node needs a restart")?;
    health.with_context(|| format!("this node is no longer in the {kind} {name}"))
}

/// Returns the summary of one health among several.
pub(super) fn summary(all: &[Replication], (kind, name): (ReplicationKind, &str)) -> String {
    let found = all.iter().find(|health| health.kind == kind && health.name == name);
    found.map_or_else(|| "-".to_owned(), |health| output::sanitize(&health.summary))
}

/// Returns the summary of a health, and the advice.
fn condition(health: &Replication) -> String {
    let advice = health.advice.iter().map(|advice| format!("; {advice}"));
    output::sanitize(&format!("{}{}", health.summary, advice.collect::<String>()))
}

/// Waits until a health, or its absence after this node has left, satisfies a condition.
pub(super) async fn wait(
    node: &Connected,
    (kind, name): (ReplicationKind, &str),
    timeout: Duration,
    holds: impl AsyncFn(Option<&Replication>) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let mut last = String::new();
    let poll = async {
        let mut next_note = std::pin::pin!(tokio::time::sleep(NOTE_INTERVAL));
        let mut said = String::new();
        loop {
            let health = node.explain(node.client.replication_of(kind, name).await)?;
            if holds(health.as_ref()).await? {
                return Ok(());
            }
            let health =
                health.with_context(|| format!("this node was removed from the {kind}"))?;
            last = condition(&health);
            if health.state == ReplicationState::Stopped {
                bail!("the {kind} has {last}");
            }
            if futures::poll!(&mut next_note).is_ready() && said != last {
                output::note(&last);
                said.clone_from(&last);
                next_note.set(tokio::time::sleep(NOTE_INTERVAL));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let waited = tokio::time::timeout(timeout, poll).await;
    let late = || format!("not done after {timeout:?}, and the node keeps trying: {last}");
    waited.map_err(|_| TimedOut(late()))?
}

/// Waits until a node that joins has caught up, and has the place that it will keep.
pub(super) async fn wait_until_joined(
    node: &Connected,
    subject: (ReplicationKind, &str),
    timeout: Duration,
) -> anyhow::Result<()> {
    let has_joined = async |health: Option<&Replication>| Ok(health.is_some_and(|h| h.has_joined));
    wait(node, subject, timeout, has_joined).await
}

/// Has a node that has joined replace a member, and waits until it has that one's place.
pub(super) async fn replace(
    node: &Connected,
    subject: (ReplicationKind, &str),
    (peer, timeout): (PeerId, Duration),
    remove: impl AsyncFnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let members = health(node, subject).await?.members;
    let is_absent = |member: &&Replica| {
        matches!(member.state, ReplicaState::Down | ReplicaState::NoCopy) && member.is_voter
    };
    match (members.iter().find(|member| member.peer == peer), members.iter().find(is_absent)) {
        // The leader has replaced this node's former self without being asked.
        (Some(member), _) if member.is_self => Ok(()),
        (Some(_), _) => {
            remove().await.with_context(|| format!("this node has joined, but {peer} stays"))?;
            wait_until_joined(node, subject, timeout).await
        }
        (None, Some(absent)) => bail!(
            "this node has joined, but {peer} is no member; the voter that is missing is {}",
            absent.peer
        ),
        (None, None) => {
            output::note(&format!("{peer} is no member, so nobody was removed"));
            Ok(())
        }
    }
}

/// Warns if other nodes are in another of the name of one that was just created.
pub(super) async fn warn_of_namesakes(node: &Connected, (kind, name): (ReplicationKind, &str)) {
    let others = node.client.namesakes(kind, name).await.unwrap_or_default();
    if let Some(other) = others.first() {
        output::note(&format!(
            "warning: {other} is in another {kind} named {name}, which shares nothing with this \
             one; to use that one instead, delete this one and join with the ticket from there"
        ));
    }
}

/// Returns the lines on how a store or the broker is doing.
pub(super) fn state_lines<'a>(health: &Replication) -> Vec<(&'a str, String)> {
    let advice = health.advice.iter().map(|advice| ("advice", output::sanitize(advice)));
    [("state", output::sanitize(&health.summary))].into_iter().chain(advice).collect()
}

/// Returns the words on a member's state. `unit` is what it is behind by.
pub(super) fn member_notes(member: &Replica, unit: &str) -> Vec<String> {
    let state = match (member.state, member.behind) {
        (ReplicaState::Current, _) => None,
        (ReplicaState::Behind, Some(count)) => Some(format!("{count} {unit} behind")),
        (ReplicaState::Behind, None) => Some("behind".to_owned()),
        (ReplicaState::NoLeader, _) => Some("hears no leader".to_owned()),
        (ReplicaState::DiskFull, _) => Some("disk full".to_owned()),
        (ReplicaState::Stopped, _) => Some("stopped".to_owned()),
        (ReplicaState::NoCopy, _) => Some("has no copy".to_owned()),
        (ReplicaState::Down, _) => Some("down".to_owned()),
        (ReplicaState::Unknown, _) => Some("state unknown".to_owned()),
    };
    let this = member.is_self.then(|| "this node".to_owned());
    let may_stop = member.may_stop && member.state != ReplicaState::Down;
    this.into_iter().chain(state).chain(may_stop.then(|| "may be stopped".to_owned())).collect()
}

/// Returns each member's role and description.
pub(super) fn member_lines<'a>(health: &Replication) -> Vec<(&'a str, String)> {
    let line = |member: &Replica| {
        let host = member.host.iter().map(|host| format!(" at {}", output::sanitize(host)));
        let mut words = vec![format!("{}{}", member.peer, host.collect::<String>())];
        words.extend(member.is_leader.then(|| "leader".to_owned()));
        words.extend(member_notes(member, "entries"));
        (if member.is_voter { "voter" } else { "learner" }, words.join(", "))
    };
    health.members.iter().map(line).collect()
}
