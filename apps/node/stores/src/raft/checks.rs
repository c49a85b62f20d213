//! The safety checks before a node leaves, recovers or restores a group, and their error messages.

use std::{error::Error, fs::File, path::PathBuf};

use aether_consensus::raft::{self, Halt, Health, MemberState};
use aether_mesh::{Closed, identity::peer_id};
use aether_node_api::{errors::error_chain, problem::Problem};
use aether_node_frame::replication::Subject;
use axum::http::StatusCode;

/// Returns the error for a request to leave a group that has stopped on this node.
pub(super) fn stopped_leaver(subject: Subject<'_>, why: &str) -> Problem {
    Problem::busy(format!("{why}; {} deletes this node's copy", subject.command("forget", "")))
}

/// How a node leaves without `force`.
pub(super) enum Leave {
    /// The node asks the other members to remove it.
    Ask,
    /// The node never became a member and has no data, so it only deletes its local record of the
    /// group.
    Forget,
}

pub(super) fn check_leave(subject: Subject<'_>, health: &Health) -> Result<Leave, Problem> {
    let Subject { kind, me, .. } = subject;
    let is_self = |member: &&raft::Member| member.id.node == me;
    let mut own = health.members.iter().filter(is_self);
    let force = subject.command("forget", "");
    if own.clone().next().is_none() && !health.copies.contains_key(&me) {
        Ok(Leave::Forget)
    } else if own.clone().count() == health.members.len() {
        Err(Problem::conflict(format!(
            "this node is the last member, so leaving would delete the {kind}: confirm with {force}"
        )))
    } else if own.any(|member| member.state == MemberState::Stopped) {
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

/// Refuses to recover a group from this node's copy if another surviving member has more data.
pub(crate) fn check_copy(
    subject: Subject<'_>,
    health: &Health,
    force: bool,
) -> Result<(), Problem> {
    let best = health.best_copy(&subject.me).filter(|best| *best != subject.me);
    if !health.copies.contains_key(&subject.me) {
        let elsewhere = best.map(|node| format!(": recover at {}, which has one", peer_id(&node)));
        let why = format!("this node has no copy{}", elsewhere.unwrap_or_default());
        return Err(Problem::conflict(why));
    }
    match (health.successor, best) {
        _ if force => Ok(()),
        (Some(node), _) => Err(Problem::conflict(format!(
            "the {} was already recovered or restored at {}: join it with that node's ticket",
            subject.kind,
            peer_id(&node)
        ))),
        (None, Some(node)) => Err(Problem::conflict(format!(
            "{} has writes that this node lacks: recover there, or discard them with --force",
            peer_id(&node)
        ))),
        (None, None) => match health.halt_of(&subject.me) {
            Some(Halt::OldCopy { peer, .. }) => Err(Problem::conflict(format!(
                "this node runs on an old copy of its data, and no later copy answers: start {} \
                 and all other members, or discard the later writes with --force",
                peer_id(&peer)
            ))),
            _ => Ok(()),
        },
    }
}

/// Refuses to recover a group that still has a leader, which this node can't reach: both groups
/// would then accept writes.
pub(crate) fn check_cut_off(health: &Health, force: bool) -> Result<(), Problem> {
    let Some(leader) = health.unreachable_leader.filter(|_| !force) else { return Ok(()) };
    Err(Problem::conflict(format!(
        "other members still follow the leader {}, which this node can't reach: repair the \
         network, or recover anyway with --force",
        peer_id(&leader)
    )))
}

/// Refuses to recover a group that doesn't need it, or from the wrong node.
pub(super) fn check_recovery(
    subject: Subject<'_>,
    health: &Health,
    force: bool,
) -> Result<(), Problem> {
    let kind = subject.kind;
    // After a recovery that crashed halfway, this node is the only member. Allow the recovery to be
    // repeated.
    let is_alone = health.members.iter().all(|member| member.id.node == subject.me);
    if !is_alone && health.is_available() {
        let replace = subject.command("join", "TICKET --replace PEER");
        return Err(Problem::conflict(format!(
            "the {kind} is available and needs no recovery: replace lost members with {replace}"
        )));
    }
    check_cut_off(health, force)?;
    if !is_alone && health.has_majority() && !force {
        return Err(Problem::conflict(format!(
            "a majority of the {kind}'s voters is up, and should soon elect a leader: see {}, or \
             recover anyway with --force",
            subject.command("status", "")
        )));
    }
    check_copy(subject, health, force)
}

/// Opens and verifies a backup on a thread that may block.
pub(crate) async fn check_backup<T: Send + 'static, E: Error + Send + 'static>(
    path: PathBuf,
    check: fn(File) -> Result<T, E>,
) -> Result<T, Problem> {
    let checked = aether_task::spawn_blocking(move || {
        let file = File::open(&path).map_err(|error| error.to_string());
        let checked = file.and_then(|file| check(file).map_err(|error| error_chain(&error)));
        checked.map_err(|why| format!("can't restore {}: {why}", path.display()))
    });
    let checked = checked.await.map_err(|_| Closed)?;
    checked.map_err(|why| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why))
}
