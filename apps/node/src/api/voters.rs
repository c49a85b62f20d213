//! What the routes of stores, sharded maps and the broker share: the checks before a change of
//! members, a recovery or a restore, and the words of their refusals.

use std::{fs::File, path::PathBuf};

use aether_consensus::raft::{self, Health, MemberState};
use aether_core::PublicKey;
use aether_kv::{OpenError, ShardedMap, Store, Ticket};
use aether_mesh::{
    Closed,
    identity::{peer_id, public_key},
};
use aether_queue::Broker;
use axum::{
    body::{Body, Bytes},
    http::StatusCode,
};
use futures::{Stream, TryStreamExt as _};
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;

use super::{
    Api, KvMember, Problem, ReplicationKind,
    spaces::parse_peer,
    stores::{Binary, binary},
};
use crate::{output::error_chain, replication::Subject};

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Forcing {
    /// Go ahead in spite of the reason for which this is refused otherwise.
    #[serde(default)]
    pub(super) force: bool,
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Replacing {
    /// Take the place of the one that the node is in, once the backup has been checked. Its copy
    /// here is deleted, and its other members stop until they join the new one.
    #[serde(default)]
    pub(super) replace: bool,
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Saving {
    /// Save what is there without a majority. It may lack the latest writes.
    #[serde(default)]
    pub(super) local: bool,
}

pub(super) fn conflict(why: impl ToString) -> Problem {
    Problem::new(StatusCode::CONFLICT, why)
}

/// Runs a change of the node's stores, maps or broker to its end, even if the client disconnects.
pub(super) async fn change<
    T: Send + 'static,
    F: Future<Output = Result<T, Problem>> + Send + 'static,
>(
    api: Api,
    work: impl FnOnce(Api) -> F,
) -> Result<T, Problem> {
    let (guard, work) = (api.0.stores.changing.clone().lock_owned().await, work(api.clone()));
    let done = api.node().runtime().spawn(async move { (work.await, guard).0 });
    done.await.map_err(|_| Closed)?
}

/// Parses a ticket. One of another kind is refused with the command that takes it.
pub(super) fn parse_ticket(kind: ReplicationKind, text: &str) -> Result<Ticket, Problem> {
    let ticket: Ticket = text.parse()?;
    let kinds = [
        (ReplicationKind::Store, Store::name_in(&ticket).is_ok()),
        (ReplicationKind::Shardmap, ShardedMap::name_in(&ticket).is_ok()),
        (ReplicationKind::Broker, Broker::name_in(&ticket).is_ok()),
    ];
    let why = match kinds.into_iter().find_map(|(kind, fits)| fits.then_some(kind)) {
        Some(found) if found == kind => return Ok(ticket),
        Some(found) => format!("this is the ticket of a {found}: use `{} join`", found.command()),
        None => format!("this is no ticket of a {kind}: see `{} ticket`", kind.command()),
    };
    Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why))
}

/// Describes the members that this node knows, with what they report.
pub(super) fn members(group: &raft::Status, health: &Health) -> Vec<KvMember> {
    let members = group.membership.members().map(|id| KvMember {
        peer: peer_id(&id.node),
        is_voter: group.membership.voters.contains(id),
        is_leader: group.leader == Some(*id),
        is_self: group.me == *id,
        is_up: health.members.iter().any(|member| member.id == *id && member.state.is_up()),
    });
    members.collect()
}

/// Returns the key of the member that a path names.
pub(super) fn member(
    subject: Subject<'_>,
    group: &raft::Status,
    peer: &str,
) -> Result<PublicKey, Problem> {
    let node = public_key(&parse_peer(peer)?);
    node.filter(|node| group.membership.members().any(|id| id.node == *node)).ok_or_else(|| {
        let status = subject.command("status", "");
        let why = format!("{peer} is no member of the {}: see {status}", subject.kind);
        Problem::new(StatusCode::NOT_FOUND, why)
    })
}

/// Refuses to hand the leadership to a member that couldn't take it.
pub(super) fn check_successor(health: &Health, node: &PublicKey) -> Result<(), Problem> {
    let is_fit = health.voters().any(|voter| voter.id.node == *node && voter.state.is_up());
    let why = || conflict(format!("{} can't lead: it is no voter, or is down", peer_id(node)));
    is_fit.then_some(()).ok_or_else(why)
}

/// Words the refusal to leave what could not be opened.
pub(super) fn stopped_leaver(subject: Subject<'_>, why: &str) -> Problem {
    Problem::busy(format!("{why}; {} deletes this node's copy", subject.forget_command()))
}

/// How a node leaves without `force`.
pub(super) enum Leave {
    /// It asks the others to remove it.
    Ask,
    /// It never got a copy or a place, so there is nobody to tell.
    Forget,
}

pub(super) fn check_leave(subject: Subject<'_>, health: &Health) -> Result<Leave, Problem> {
    let Subject { kind, me, .. } = subject;
    let is_member = health.members.iter().any(|member| member.id.node == me);
    let force = subject.forget_command();
    if !is_member && !health.copies.contains_key(&me) {
        Ok(Leave::Forget)
    } else if health.members.iter().all(|member| member.id.node == me) {
        Err(conflict(format!(
            "this node is the last member, so leaving deletes the {kind}: {force} does that"
        )))
    } else if health.members.iter().any(|m| m.id.node == me && m.state == MemberState::Stopped) {
        Err(stopped_leaver(subject, &format!("the {kind} has stopped on this node")))
    } else if !health.has_majority() {
        let why = format!(
            "no majority of the voters is up to remove this node: {force} deletes its copy without \
             telling them"
        );
        Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, why))
    } else {
        Ok(Leave::Ask)
    }
}

/// Refuses to go on from this node's copy of a group if that would lose more than it must.
pub(super) fn check_copy(
    subject: Subject<'_>,
    health: &Health,
    force: bool,
) -> Result<(), Problem> {
    let best = health.best_copy(&subject.me).filter(|best| *best != subject.me);
    if !health.copies.contains_key(&subject.me) {
        let elsewhere = best.map(|node| format!(": recover at {}, which has", peer_id(&node)));
        return Err(conflict(format!("this node has no copy{}", elsewhere.unwrap_or_default())));
    }
    match (health.successor, best) {
        _ if force => Ok(()),
        (Some(node), _) => Err(conflict(format!(
            "the {} was recovered or restored already, at {}: join it with the ticket from there",
            subject.kind,
            peer_id(&node)
        ))),
        (None, Some(node)) => Err(conflict(format!(
            "{} has writes that this node lacks: recover there, or give them up with --force",
            peer_id(&node)
        ))),
        (None, None) => Ok(()),
    }
}

/// Refuses to recover a store or a broker that doesn't need it, or from the wrong node.
pub(super) fn check_recovery(
    subject: Subject<'_>,
    health: &Health,
    force: bool,
) -> Result<(), Problem> {
    let kind = subject.kind;
    // A recovery that crashed halfway has left this node alone, and must be repeatable.
    let is_alone = health.members.iter().all(|member| member.id.node == subject.me);
    if !is_alone && health.is_available() {
        let replace = subject.command("join", "TICKET --replace PEER");
        return Err(conflict(format!("the {kind} works: replace lost members by {replace}")));
    }
    if !is_alone && health.has_majority() && !force {
        return Err(conflict(format!(
            "a majority of the {kind}'s voters is up, and should soon have a leader: see {}, or \
             recover anyway with --force",
            subject.command("status", "")
        )));
    }
    check_copy(subject, health, force)
}

/// Words the refusal to join while the node is in another of that name.
pub(super) fn join_problem(subject: Subject<'_>, error: OpenError) -> Problem {
    match error {
        OpenError::Exists { .. } => conflict(format!(
            "this node is in another {} named {}: save that with {} if you need it, and delete it \
             with {}",
            subject.kind,
            subject.name,
            subject.command("backup", "FILE"),
            subject.forget_command()
        )),
        error => error.into(),
    }
}

/// Words the refusal to restore over what the node has.
pub(super) fn in_the_way(Subject { kind, name, .. }: Subject<'_>) -> Problem {
    conflict(format!(
        "this node is in a {kind} named {name} already: with --replace, the backup is checked and \
         then takes its place"
    ))
}

/// Opens and checks a backup on a thread that may block.
pub(super) async fn check_backup<T: Send + 'static, E: std::error::Error + Send + 'static>(
    path: PathBuf,
    check: fn(File) -> Result<T, E>,
) -> Result<T, Problem> {
    let checked = tokio::task::spawn_blocking(move || {
        let checked = File::open(&path).map_err(|error| error.to_string());
        let checked = checked.and_then(|file| check(file).map_err(|error| error_chain(&error)));
        checked.map_err(|why| format!("can't restore {}: {why}", path.display()))
    });
    checked
        .await
        .map_err(|_| Closed)?
        .map_err(|why| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why))
}

/// Sends a backup's chunks. The response holds the permit until it ends.
pub(super) fn send_backup<E: std::error::Error + Send + Sync + 'static>(
    permit: OwnedSemaphorePermit,
    chunks: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
) -> Binary<Body> {
    binary(Body::from_stream(chunks.inspect_ok(move |_| _ = &permit)))
}
