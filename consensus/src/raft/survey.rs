//! Asking several nodes about some groups: to check their health, or to find other groups of the
//! same name.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::PublicKey;
use aether_mesh::{Node, identity::public_key};
use futures::{StreamExt as _, future::BoxFuture, stream};

use super::{
    error::OpenError,
    health::Health,
    host,
    inquiry::{self, Finding, MAX_QUESTIONS},
    report::Report,
    ticket::{Invitation, Secret, Ticket},
};
use crate::{env::random_nonce, participants};

/// The maximum number of nodes that are asked at a time.
const MAX_ASKED: usize = 128;
/// The maximum rounds of a survey. It asks the given nodes, then the leaders that they report, then
/// the members that those leaders report.
const MAX_ROUNDS: usize = 3;
/// The time after which followers have given up on a dead leader, with the default timeouts.
const LEADER_GIVEN_UP: Duration = Duration::from_millis(2200);

/// Asks nodes about groups, and returns each node's findings.
async fn ask_all(
    node: &Node,
    peers: BTreeSet<PublicKey>,
    groups: &[Invitation],
) -> Result<Vec<(PublicKey, Vec<Finding>)>, OpenError> {
    let host = host::of(node).await?;
    let mut asks = Vec::new();
    for peer in peers {
        let host = &host;
        asks.push(async move { (peer, inquiry::ask(node, host, peer, groups).await) });
    }
    Ok(stream::iter(asks).buffer_unordered(MAX_ASKED).collect().await)
}

/// Asks this node, `peers`, and the members that they report. The `skipped` node counts as down.
/// Boxed, so that it is compiled in this crate.
pub(super) fn health_of<'a>(
    node: &'a Node,
    groups: &'a [Invitation],
    mut peers: BTreeSet<PublicKey>,
    skipped: Option<PublicKey>,
) -> BoxFuture<'a, Result<Vec<Health>, OpenError>> {
    Box::pin(async move {
        let mut findings = vec![BTreeMap::new(); groups.len()];
        let mut asked = BTreeSet::from_iter(skipped);
        peers.retain(|peer| !asked.contains(peer));
        let me = node.secret_key().public();
        peers.insert(me);
        let given_up = tokio::time::sleep(LEADER_GIVEN_UP);
        for _ in 0..MAX_ROUNDS {
            asked.extend(&peers);
            for (peer, found) in ask_all(node, std::mem::take(&mut peers), groups).await? {
                // A restored copy may be older than all of the group's current members.
                if peer == me && found.iter().filter_map(Finding::report).any(Report::is_stranded) {
                    peers.extend(mesh_nodes(node).await?.difference(&asked).take(MAX_ASKED));
                }
                for (all, finding) in findings.iter_mut().zip(found) {
                    if let Some(report) = finding.report() {
                        let named = report.membership.members().chain(&report.leader);
                        peers.extend(named.map(|id| id.node).filter(|node| !asked.contains(node)));
                    }
                    all.insert(peer, finding);
                }
            }
        }
        // A leader that has just died also has followers, so ask them again.
        if findings.iter().any(|all| Health::judge(all).unreachable_leader.is_some()) {
            given_up.await;
            asked.retain(|peer| {
                findings.iter().any(|all| all.get(peer).and_then(Finding::report).is_some())
            });
            for (peer, found) in ask_all(node, asked, groups).await? {
                for (all, finding) in findings.iter_mut().zip(found) {
                    all.insert(peer, finding);
                }
            }
        }
        Ok(findings.iter().map(Health::judge).collect())
    })
}

/// Returns the health of several groups. This node needn't be a member: it asks `peers`, and the
/// members that they report. See [`RaftGroup::health`](super::RaftGroup::health).
///
/// # Errors
/// The node has stopped.
pub async fn survey(
    node: &Node,
    tickets: &[Ticket],
    peers: &BTreeSet<PublicKey>,
) -> Result<Vec<Health>, OpenError> {
    let mut health = Vec::new();
    for tickets in tickets.chunks(MAX_QUESTIONS) {
        let groups: Vec<_> = tickets.iter().map(|ticket| ticket.invitation.clone()).collect();
        health.extend(health_of(node, &groups, peers.clone(), None).await?);
    }
    Ok(health)
}

/// Returns the keys of the mesh's other members.
pub(super) async fn mesh_nodes(node: &Node) -> Result<BTreeSet<PublicKey>, OpenError> {
    Ok(participants::members(node).await?.iter().filter_map(public_key).collect())
}

/// Returns the other nodes of the mesh that report being in a group of this name, excluding
/// superseded and halted ones. Nodes that are down are not found.
///
/// # Errors
/// The node has stopped.
pub async fn name_conflicts(node: &Node, name: &str) -> Result<Vec<PublicKey>, OpenError> {
    let unknown =
        Invitation { secret: Secret(random_nonce()), name: name.to_owned(), contacts: Vec::new() };
    let found = ask_all(node, mesh_nodes(node).await?, &[unknown]).await?;
    let found = found.into_iter().filter(|(_, findings)| findings[..] == [Finding::NameConflict]);
    Ok(found.map(|(peer, _)| peer).collect())
}
