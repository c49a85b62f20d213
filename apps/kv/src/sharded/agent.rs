//! The tasks that reconcile a node's Raft groups with the shard table.
//!
//! The tasks are stateless: each round compares the table with the actual state, and takes one
//! step.
//!
//! A shard moves by changing the members of its group, and keeps a majority throughout. Copying
//! yields to clients' writes, so moving millions of keys takes minutes on a busy node.

use std::{
    collections::BTreeSet,
    sync::{Arc, PoisonError},
    time::Duration,
};

use aether_consensus::{
    SubmitError,
    raft::{self, OpenError, RaftGroup, Ticket},
};
use aether_mesh::{
    Clock, Node, PeerId,
    identity::{peer_id, public_key},
};
use aether_task::JoinSet;
use tracing::Instrument as _;

use super::{
    replica::Replica,
    router::{Router, preferred_leader},
    split,
    table::{Report, Secret, Shard, Table},
};
use crate::{
    error::Error,
    machine::{Machine, Op, shard::Slots},
    maintenance::submit,
};

/// The delay between reconciliation rounds for a shard that is changing.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);

/// The delay between reconciliation rounds for a stable shard, and after an error.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// How often previously failed nodes are tried again for calls, and how often preferred leaders
/// take back the leadership of their shards.
const FAILBACK_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Store(#[from] Error),
    #[error(transparent)]
    Group(#[from] SubmitError),
}

/// Returns the name of a shard's group.
fn group_name(directory: &str, number: usize) -> String {
    format!("{directory}/{number}")
}

/// Returns the numbers of a map's shards that are stored on a node.
async fn stored_shards(node: &Node, directory: &str) -> Result<Vec<usize>, OpenError> {
    let number = |name: &String| name.strip_prefix(directory)?.strip_prefix('/')?.parse().ok();
    Ok(raft::list(node).await?.iter().filter_map(number).collect::<Vec<usize>>())
}

/// Deletes a node's copies of a map's shards.
pub(super) async fn forget_shards(node: &Node, directory: &str) -> Result<(), OpenError> {
    for number in stored_shards(node, directory).await? {
        match raft::forget(node, &group_name(directory, number)).await {
            Ok(()) | Err(OpenError::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Deletes the leftover shards of a map whose directory group is gone, so that a new map with the
/// same name doesn't reuse them.
pub(super) async fn clear_remains(node: &Node, directory: &str) -> Result<(), OpenError> {
    if raft::list(node).await?.iter().any(|name| name == directory) {
        return Ok(());
    }
    forget_shards(node, directory).await
}

/// Opens the stored shards. They serve requests even if the directory group has no majority.
pub(super) async fn open_shards(router: &Router) -> Result<(), OpenError> {
    let node = &router.node;
    let directory = router.directory.group.name();
    for number in stored_shards(node, directory).await? {
        let name = group_name(directory, number);
        match RaftGroup::reopen(node, &name, Machine, router.options.group).await {
            Ok(group) => set_replica(router, number, Some(group)),
            Err(OpenError::Corrupt) => {
                tracing::warn!(shard = name, "corrupt shard replica: deleting it and resyncing");
                raft::forget(node, &name).await?;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn set_replica(router: &Router, number: usize, group: Option<RaftGroup<Machine>>) {
    let mut replicas = router.replicas.write().unwrap_or_else(PoisonError::into_inner);
    let replica = |group| Replica::new(group, router.options.history, router.node.runtime());
    match group {
        Some(group) => replicas.insert(number, Arc::new(replica(group))),
        None => replicas.remove(&number),
    };
}

/// Runs a node's reconciliation agent until the directory group stops on that node.
pub(super) async fn run(router: Arc<Router>) {
    let directory = &router.directory;
    let clock = Clock::start();
    // After a crash, this node's copy of the shard table may be older than the state of its Raft
    // groups.
    while directory.current().await.is_err() && directory.group.status().is_ok() {}
    if let Err(error) = forget_surplus(&router).await {
        tracing::debug!(map = directory.group.name(), %error, "failed to delete obsolete shards");
    }
    let mut shards = JoinSet::new();
    let mut last_failback = clock.now();
    while let Ok(table) = directory.table() {
        for number in shards.len()..table.shards.len() {
            let span = tracing::info_span!("shard", number);
            shards.spawn(run_shard(Arc::clone(&router), number).instrument(span));
        }
        if let Err(error) = plan(&router, &table).await {
            tracing::debug!(map = directory.group.name(), %error, "failed to update shard table");
        }
        if clock.now() >= last_failback + FAILBACK_INTERVAL {
            last_failback = clock.now();
            router.clear_fallbacks();
        }
        directory.changed(table.epoch, IDLE_INTERVAL).await;
    }
    shards.shutdown().await;
    if matches!(directory.group.status(), Err(SubmitError::Removed)) {
        // Normally no shards are left. But a node that was down may not have learned that it was
        // removed from their groups.
        let _ = clear_remains(&router.node, directory.group.name()).await;
    }
}

/// Deletes the shards that the table has no entry for. They belong to an older map that a restore
/// or recovery replaced.
async fn forget_surplus(router: &Router) -> Result<(), StepError> {
    let node = &router.node;
    let directory = router.directory.group.name();
    let count = router.directory.table()?.shards.len();
    for number in stored_shards(node, directory).await?.into_iter().filter(|n| *n >= count) {
        set_replica(router, number, None);
        raft::forget(node, &group_name(directory, number)).await?;
    }
    Ok(())
}

/// Starts shard moves and removes drained nodes, if this node leads the directory group.
async fn plan(router: &Router, table: &Table) -> Result<(), Error> {
    let directory = &router.directory;
    if !directory.group.status()?.is_leader() || table.epoch == 0 {
        return Ok(());
    }
    if directory.group.status()?.membership.target < table.replicas {
        directory.group.set_voters(table.replicas).await?;
    }
    let mut next = table.clone();
    next.plan(&directory.members()?);
    if next != *table {
        return directory
            .update(|table| directory.members().map(|members| table.plan(&members)))
            .await;
    }
    if table.drained().is_some()
        && let Some(node) = directory.current().await?.drained().as_ref().and_then(public_key)
    {
        directory.group.remove(&node).await?;
    }
    Ok(())
}

async fn run_shard(router: Arc<Router>, number: usize) {
    let clock = Clock::start();
    let me = router.node.id();
    let mut next_claim = clock.now();
    while let Ok(table) = router.directory.table() {
        let shard = &table.shards[number];
        let agent = Agent { router: &router, table: &table, number, shard, me };
        let may_claim = shard.is_settled() && clock.now() >= next_claim;
        let mut step = Box::pin(agent.step()).await;
        if may_claim && step.is_ok() {
            next_claim = clock.now() + FAILBACK_INTERVAL;
            step = agent.claim_leadership().await;
        }
        if let Err(error) = &step {
            tracing::debug!(shard = agent.name(), %error, "failed to reconcile shard, retrying");
            tokio::time::sleep(IDLE_INTERVAL).await;
        }
        let is_busy = !shard.is_settled() && shard.involves(&me);
        router
            .directory
            .changed(table.epoch, if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL })
            .await;
    }
}

/// The context of one reconciliation round for one shard.
struct Agent<'a> {
    router: &'a Router,
    table: &'a Table,
    number: usize,
    shard: &'a Shard,
    me: PeerId,
}

impl Agent<'_> {
    fn name(&self) -> String {
        group_name(self.router.directory.group.name(), self.number)
    }

    async fn report(&self, report: Report) -> Result<(), StepError> {
        Ok(self.router.directory.report(self.number, report).await?)
    }

    async fn step(&self) -> Result<(), StepError> {
        let Some(Secret(ticket)) = &self.shard.ticket else { return self.found().await };
        let ticket: Ticket = ticket.parse()?;
        let replica = self.router.replica(self.number);
        match (self.shard.recovering, replica) {
            (Some(node), Some(replica)) if node == self.me => self.recover(&replica, &ticket).await,
            // The other nodes keep their copies until the recovered group exists.
            (Some(_), _) => Ok(()),
            (None, Some(superseded)) if superseded.group.id() != ticket.id() => self.forget().await,
            (None, Some(replica)) => self.maintain(&replica).await,
            (None, None) if self.shard.wants(&self.me) => self.join(ticket).await,
            (None, None) => Ok(()),
        }
    }

    async fn forget(&self) -> Result<(), StepError> {
        set_replica(self.router, self.number, None);
        Ok(raft::forget(&self.router.node, &self.name()).await?)
    }

    /// Takes the next step for a shard that has a replica on this node.
    async fn maintain(&self, replica: &Replica) -> Result<(), StepError> {
        let status = match replica.group.status() {
            Err(SubmitError::Removed) => {
                set_replica(self.router, self.number, None);
                return Ok(());
            }
            status => status?,
        };
        let members: BTreeSet<PeerId> =
            status.membership.members().map(|id| peer_id(&id.node)).collect();
        // If this node was replaced while it was down, all its old peers may have left the group,
        // so no peer can tell this node that it was removed.
        let is_forgotten = status.leader.is_none()
            && self.shard.joining.contains(&self.me)
            && members.len() > 1
            && members.iter().all(|node| *node == self.me || !self.shard.involves(node));
        if !self.shard.involves(&self.me) || is_forgotten {
            return self.forget().await;
        }
        if self.shard.joining.contains(&self.me) {
            self.catch_up(replica).await
        } else if !status.is_leader() {
            Ok(())
        } else if status.membership.target < self.table.replicas {
            Ok(replica.group.set_voters(self.table.replicas).await?)
        } else if self.shard.is_splitting {
            self.fill(replica).await
        } else if self.shard.joining.is_empty() {
            self.lead(replica, &members).await
        } else {
            Ok(())
        }
    }

    /// Creates the shard's group if this node is responsible for that. If two nodes both create a
    /// group, the table keeps the one that is reported first.
    async fn found(&self) -> Result<(), StepError> {
        let leads = |number| {
            let replica = self.router.replica(number);
            replica.is_some_and(|replica| {
                replica.group.status().is_ok_and(|status| status.is_leader())
            })
        };
        let parent = self.shard.parent.filter(|_| self.shard.is_splitting);
        if !self.shard.wants(&self.me) || !parent.is_none_or(leads) {
            return Ok(());
        }
        let node = &self.router.node;
        let options = self.router.options.group;
        let group = match self.router.replica(self.number) {
            Some(replica) if self.shard.recovering.is_none() || replica.is_sole_member() => {
                replica.group.clone()
            }
            // This replica belongs to the group that was lost, and has no data.
            Some(_) => return self.forget().await,
            None => {
                RaftGroup::found(node, &self.name(), self.table.replicas, Machine, options).await?
            }
        };
        set_replica(self.router, self.number, Some(group.clone()));
        let start = self.shard.points.start;
        let end = self.shard.points.end;
        // A shard created by a split starts without hash slots, and adopts them from its parent.
        let end = if self.shard.is_splitting { start } else { end };
        submit(&group, Op::Own(Slots { start, end })).await?;
        if self.shard.recovering.is_some() {
            submit(&group, Op::Advance(0)).await?;
        }
        self.report(Report::Founded(self.me, self.secret_of(&group).await?)).await
    }

    /// Recreates the shard's group from this node's copy, unless an interrupted round already did.
    async fn recover(&self, replica: &Replica, lost: &Ticket) -> Result<(), StepError> {
        let mut group = replica.group.clone();
        if group.id() == lost.id() {
            let options = self.router.options.group;
            group = RaftGroup::recover(&self.router.node, &self.name(), Machine, options).await?;
            set_replica(self.router, self.number, Some(group.clone()));
        }
        // Never reuse a revision that a lost replica may have returned to a client.
        submit(&group, Op::Advance(0)).await?;
        self.report(Report::Recovered(self.me, self.secret_of(&group).await?)).await
    }

    async fn secret_of(&self, group: &RaftGroup<Machine>) -> Result<Secret, OpenError> {
        Ok(Secret(group.ticket(&self.router.node).await?.through([]).to_string()))
    }

    async fn join(&self, ticket: Ticket) -> Result<(), StepError> {
        let members = self.shard.replicas.iter().chain(&self.shard.leaving);
        let ticket =
            ticket.through(members.filter(|node| **node != self.me).filter_map(public_key));
        let group = RaftGroup::join(&self.router.node, &ticket, Machine, self.router.options.group);
        set_replica(self.router, self.number, Some(group.await?));
        Ok(())
    }

    /// Once this node has caught up, reports it as a replica of the shard.
    async fn catch_up(&self, replica: &Replica) -> Result<(), StepError> {
        if !replica.group.status()?.has_joined() {
            return Ok(());
        }
        replica.group.snapshot().await?;
        self.report(Report::Fetched(self.me)).await
    }

    /// Moves the shard's keys over from its parent, once the new group has enough voters to be as
    /// fault tolerant as the parent.
    async fn fill(&self, replica: &Replica) -> Result<(), StepError> {
        let voters = replica.group.status()?.membership.voters.clone();
        let votes = |node: &PeerId| voters.iter().any(|id| peer_id(&id.node) == *node);
        // After a recovery, a shard's table entry may list nodes that are no longer in the map.
        let wanted = &(&self.shard.replicas | &self.shard.joining) & &self.table.nodes;
        let nodes = || wanted.iter();
        let is_whole = nodes().all(|node| votes(node) || self.table.draining.contains(node));
        let parent = self.shard.parent.and_then(|number| self.router.replica(number));
        let Some(parent) = parent.filter(|_| is_whole && 2 * voters.len() > nodes().count()) else {
            return Ok(());
        };
        let slots = Slots { start: self.shard.points.start, end: self.shard.points.end };
        tokio::select! {
            done = Box::pin(split::run(&parent, replica, slots)) => done?,
            _ = replica.group.wait_for(|status| !status.is_leader()) => return Ok(()),
        }
        self.report(Report::Filled).await
    }

    /// Removes members that the table doesn't list as replicas, and splits the shard if it is too
    /// large.
    async fn lead(&self, replica: &Replica, members: &BTreeSet<PeerId>) -> Result<(), StepError> {
        if !members.is_superset(&self.shard.replicas) {
            return Ok(());
        }
        if let Some(extra) = members.difference(&self.shard.replicas).next().and_then(public_key) {
            // Check the current table first: in a stale table, a joining node looks like an extra
            // member.
            if self.router.directory.current().await?.shards[self.number] == *self.shard {
                replica.group.remove(&extra).await?;
            }
            return Ok(());
        }
        if !self.shard.leaving.is_empty() {
            return self.report(Report::Moved(self.shard.clone())).await;
        }
        let meta = replica.meta()?;
        let is_large =
            meta.size.saturating_sub(meta.superseded + meta.remembered) > self.table.split_size;
        if is_large && self.table.clone().split_large(self.number) {
            // The size was measured for this table entry, so don't split if the entry has changed.
            let is_same = |table: &Table| table.shards[self.number] == *self.shard;
            let split = |table: &mut Table| Ok(is_same(table) && table.split_large(self.number));
            self.router.directory.update(split).await?;
        }
        Ok(())
    }

    async fn claim_leadership(&self) -> Result<(), StepError> {
        let is_mine = preferred_leader(self.number, self.shard) == Some(self.me);
        let Some(replica) = self.router.replica(self.number).filter(|_| is_mine) else {
            return Ok(());
        };
        let status = replica.group.status()?;
        if status.leader.is_some_and(|leader| leader != status.me) {
            replica.group.transfer_leadership(&status.me.node).await?;
        }
        Ok(())
    }
}
