//! The handle to a sharded map: opening it, and changing its nodes and shards.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_consensus::{
    SubmitError,
    raft::{self, OpenError, Opening, RaftGroup, Ticket},
};
use aether_core::PublicKey;
use aether_mesh::{Closed, Node, PeerId, ServeError, ServiceHandle};
use aether_task::JoinSet;
use futures::future::BoxFuture;
use tracing::Instrument as _;

use super::{
    agent,
    directory::{Directory, Register},
    router::Router,
    table::{Layout, Table},
};
use crate::{error::Error, store::Options};

/// How long a new map may take to start, and how much longer for each shard.
const FOUND_TIMEOUT: Duration = Duration::from_secs(15);
const SHARD_TIMEOUT: Duration = Duration::from_millis(300);

/// A handle to a map whose keys are spread over shards. Every node accepts every call. Cloning is
/// cheap. When the last handle is dropped, the node's shards stop until the map is reopened.
///
/// **Consistency.** Linearizable per key, also while shards move and split, and an acknowledged
/// write is synced on a majority of its shard's replicas. Keys with the same *tag*, the text
/// between their first `{` and the next `}`, are always in one shard and can share a transaction.
/// There are no transactions across tags, and no snapshot of the whole map.
///
/// **Failures.** A call is retried on the shard's other nodes until it times out, and is applied at
/// most once. After [`Error::Unavailable`] a write's outcome is unknown.
#[derive(Clone, Debug)]
pub struct ShardedMap(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    router: Arc<Router>,
    running: Mutex<Option<(JoinSet<()>, ServiceHandle)>>,
}

impl ShardedMap {
    /// The names of the Raft groups of sharded maps.
    pub const NAMESPACE: raft::Namespace = raft::Namespace::new("map");

    /// Creates a map with all its shards on this node, or opens the node's existing map of that
    /// name. Shards are replicated to nodes that [join](Self::join), up to [`Layout::replicas`]
    /// copies.
    ///
    /// # Errors
    /// The name or the layout is invalid, the map is already open, or storage fails.
    pub async fn create(
        node: &Node,
        name: &str,
        layout: Layout,
        options: Options,
    ) -> Result<Self, OpenError> {
        layout.check()?;
        let name = Self::NAMESPACE.group(name)?;
        agent::clear_remains(node, &name).await?;
        let group =
            Self::open_directory(node, Opening::Found(&name, layout.replicas), options).await?;
        Self::found(node, group, Table::new(node.id(), layout), options).await
    }

    /// Starts a map, and stores `first` as its table unless the directory already has one.
    pub(super) async fn found(
        node: &Node,
        group: RaftGroup<Register>,
        first: Table,
        options: Options,
    ) -> Result<Self, OpenError> {
        let map = Self::start(node, group, options).await?;
        let directory = &map.0.router.directory;
        let begin = |table: &mut Table| {
            if table.epoch == 0 {
                table.clone_from(&first);
            }
            Ok(())
        };
        let found = async {
            if directory.table()?.epoch == 0 {
                directory.update(begin).await?;
            }
            // Wait for the initial shards, because the map's ticket is useless until they exist.
            let is_founded =
                |shard: &super::Shard| shard.ticket.is_some() || shard.parent.is_some();
            map.wait_for(|table| table.shards.iter().all(is_founded)).await
        };
        // The groups never start if the node finds out meanwhile that its disk has lost writes.
        let shards = u32::try_from(first.shards.len()).unwrap_or(u32::MAX);
        let Ok(found) = tokio::time::timeout(FOUND_TIMEOUT + SHARD_TIMEOUT * shards, found).await
        else {
            let name = map.name().to_owned();
            map.shutdown().await;
            Self::forget(node, &name).await?;
            let reason = "the new map's shards did not start in time: try again";
            return Err(OpenError::Invalid { reason });
        };
        found.map_err(|_| OpenError::Closed)?;
        Ok(map)
    }

    /// Joins a map with a ticket, or reopens it. The node accepts calls as soon as it has received
    /// the table, and fetches its share of the shards in the background; see
    /// [`Health::has_joined`](super::Health::has_joined).
    ///
    /// If the node already has a map with this name, and that map was [recovered](Self::recover) or
    /// [restored](Self::restore) on another node, shut the local map down first. Its shards are
    /// kept if they are still valid, and deleted otherwise.
    ///
    /// # Errors
    /// The ticket is not for a map of this mesh, the name is taken, or storage fails.
    pub async fn join(node: &Node, ticket: &Ticket, options: Options) -> Result<Self, OpenError> {
        agent::clear_remains(node, &Self::NAMESPACE.group(Self::name_in(ticket)?)?).await?;
        let group = Self::open_directory(node, Opening::Join(ticket), options).await?;
        Self::start(node, group, options).await
    }

    /// Opens a map that this node created or joined earlier.
    ///
    /// # Errors
    /// The map is not found on this node, is already open, or storage fails. Or its creation or
    /// restore was interrupted: [`create`](Self::create) or [`restore`](Self::restore) it again.
    pub async fn open(node: &Node, name: &str, options: Options) -> Result<Self, OpenError> {
        let name = Self::NAMESPACE.group(name)?;
        let group = Self::open_directory(node, Opening::Reopen(&name), options).await?;
        let map = Self::start(node, group, options).await?;
        if map.0.router.directory.lacks_first_table().await {
            map.shutdown().await;
            let reason = "incomplete map: its creation or restore was interrupted, and it has no \
                          keys; forget the map, and then create or restore it again";
            return Err(OpenError::Invalid { reason });
        }
        Ok(map)
    }

    /// Boxed, so that the directory's state machine is compiled in this crate.
    pub(super) fn open_directory<'a>(
        node: &'a Node,
        opening: Opening<'a>,
        options: Options,
    ) -> BoxFuture<'a, Result<RaftGroup<Register>, OpenError>> {
        Box::pin(opening.open(node, Register, options.group))
    }

    /// Boxed, so that the agent and its shards are compiled in this crate.
    pub(super) fn start(
        node: &Node,
        group: RaftGroup<Register>,
        options: Options,
    ) -> BoxFuture<'_, Result<Self, OpenError>> {
        Box::pin(async move {
            let router = Arc::new(Router::new(node, Directory::new(group), options));
            if router.directory.table().is_ok_and(|table| table.is_restoring) {
                let reason = "incomplete map: a restore was interrupted; restore the backup again \
                              to replace it";
                return Err(OpenError::Invalid { reason });
            }
            agent::open_shards(&router).await?;
            let service = node.serve(router.client.service(), router.service()).await;
            let service = service.map_err(|error| match error {
                ServeError::Closed(_) => OpenError::Closed,
                ServeError::Taken { .. } => OpenError::Taken,
                _ => OpenError::Invalid {
                    reason: "failed to start the map: too many services on this node",
                },
            })?;
            let mut tasks = JoinSet::new();
            let span =
                tracing::info_span!(parent: None, "map", group = router.directory.group.name());
            tasks.spawn_on(agent::run(Arc::clone(&router)).instrument(span), node.runtime());
            Ok(Self(Arc::new(Inner { router, running: Mutex::new(Some((tasks, service))) })))
        })
    }

    /// Deletes a node's data of a map without notifying the other nodes. They consider the node
    /// down until it is [drained](Self::drain).
    ///
    /// # Errors
    /// The map is not found on this node, or the node has stopped.
    pub async fn forget(node: &Node, name: &str) -> Result<(), OpenError> {
        let name = Self::NAMESPACE.group(name)?;
        raft::forget(node, &name).await?;
        agent::forget_shards(node, &name).await
    }

    /// Returns the names of a node's maps.
    ///
    /// # Errors
    /// The list can't be read, or the node has stopped.
    pub async fn list(node: &Node) -> Result<Vec<String>, OpenError> {
        Self::NAMESPACE.list(node).await
    }

    /// Returns the other nodes in the mesh that have a map with this name. Nodes that are down
    /// are not listed.
    ///
    /// # Errors
    /// The name is invalid, or the node has stopped.
    pub async fn name_conflicts(node: &Node, name: &str) -> Result<Vec<PublicKey>, OpenError> {
        Self::NAMESPACE.name_conflicts(node, name).await
    }

    /// Returns the name of the map that a ticket is for.
    ///
    /// # Errors
    /// The ticket is for another kind of group.
    pub fn name_in(ticket: &Ticket) -> Result<&str, OpenError> {
        Self::NAMESPACE.name_in(ticket)
    }

    pub(super) fn router(&self) -> &Arc<Router> {
        &self.0.router
    }

    /// Returns the map's name.
    pub fn name(&self) -> &str {
        Self::NAMESPACE
            .owner(self.0.router.directory.group.name())
            .expect("the group was opened in this namespace")
    }

    /// Returns a ticket that lets other nodes join. It grants full read and write access.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ticket(&self) -> Result<Ticket, Closed> {
        self.0.router.directory.group.ticket(&self.0.router.node).await
    }

    /// Returns this node's copy of the table. It lags the current table by a message delay, or
    /// indefinitely during a partition.
    ///
    /// # Errors
    /// The node was drained, or the map has stopped on it.
    pub fn table(&self) -> Result<Arc<Table>, Error> {
        self.0.router.directory.table()
    }

    /// Returns this node's view of the Raft group that holds the table. Asks no other node.
    ///
    /// # Errors
    /// The node was drained, or the map has stopped on it.
    pub fn table_status(&self) -> Result<raft::Status, Error> {
        Ok(self.0.router.directory.group.status()?)
    }

    /// Waits, without a timeout, until this node's table satisfies a condition, such as
    /// [`Table::is_settled`]. The table only says where shards are assigned; use
    /// [`health`](Self::health) to check the replicas themselves. Cancel safe.
    ///
    /// # Errors
    /// The node was drained, or the map has stopped on it.
    pub async fn wait_for(&self, mut condition: impl FnMut(&Table) -> bool) -> Result<(), Error> {
        loop {
            let table = self.table()?;
            if condition(&table) {
                return Ok(());
            }
            self.0.router.directory.changed(table.epoch, Duration::from_secs(60)).await;
        }
    }

    /// Whether this node has been drained, and has deleted its part of the map.
    pub fn is_removed(&self) -> bool {
        matches!(self.0.router.directory.group.status(), Err(SubmitError::Removed))
    }

    /// Whether [joining](Self::join) another map with the same name would replace this one. That is
    /// the case if this map was superseded by a restore or recovery, or if the node has never
    /// received this map's data.
    pub fn is_replaceable(&self) -> bool {
        match self.0.router.directory.group.status() {
            Ok(status) => status.applied == 0,
            Err(reason) => matches!(reason, SubmitError::Superseded { .. }),
        }
    }

    /// Starts draining a node, which may be down or may be this node. Its shards move to the other
    /// nodes one by one, and then the node is removed from the table. Linearizable.
    ///
    /// # Errors
    /// The node is not in the map, too few nodes would remain, or the directory is unavailable.
    pub async fn drain(&self, node: PeerId) -> Result<(), Error> {
        let directory = &self.0.router.directory;
        let drain = |table: &mut Table| {
            // Include nodes that have joined since the table was last updated.
            table.nodes = directory.members()?;
            table.drain(node)
        };
        directory.update(drain).await
    }

    /// Starts splitting a shard in half, and returns the new shard's number. Shards also split
    /// automatically at [`Layout::split_size`]. Linearizable.
    ///
    /// # Errors
    /// The shard is being moved or split or has too few hash slots, or the directory is
    /// unavailable.
    pub async fn split(&self, shard: usize) -> Result<usize, Error> {
        self.0.router.directory.update(|table| table.split(shard)).await
    }

    /// Raises the number of nodes that hold each shard. The copies are made in the background, as
    /// far as there are nodes. Linearizable.
    ///
    /// # Errors
    /// The number is above 9 or below the present one, or the directory is unavailable.
    pub async fn set_replicas(&self, replicas: u8) -> Result<(), Error> {
        self.0.router.directory.update(|table| table.set_replicas(replicas)).await
    }

    /// Stops the map on this node, which affects all its handles. Afterwards the map can be
    /// reopened.
    pub async fn shutdown(self) {
        let running = self.0.running.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some((mut tasks, service)) = running else { return };
        // Stopping the directory makes the agent stop its per-shard tasks and then exit.
        self.0.router.directory.group.clone().shutdown().await;
        while tasks.join_next().await.is_some() {}
        let replicas = &self.0.router.replicas;
        let replicas =
            std::mem::take(&mut *replicas.write().unwrap_or_else(PoisonError::into_inner));
        futures::future::join_all(
            replicas.values().map(|replica| replica.group.clone().shutdown()),
        )
        .await;
        service.drain().await;
    }
}
