//! The handle to a sharded map: opening it, and changing its nodes and shards.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_consensus::{
    SubmitError,
    raft::{self, OpenError, RaftGroup, Ticket},
};
use aether_core::PublicKey;
use aether_mesh::{Closed, Node, PeerId, ServeError, ServiceHandle};
use tokio::task::JoinSet;

use super::{
    agent,
    directory::{Directory, Register},
    router::Router,
    table::{Layout, Table},
};
use crate::{
    error::Error,
    store::{Options, group_name},
};

/// The prefix of the names of Raft groups that belong to sharded maps.
pub(super) const PREFIX: &str = "map/";

/// A handle to a node's part in a map whose keys are spread over shards. Every node takes every
/// call. Cloning is cheap; when the last handle is dropped, the node's shards stop until the map
/// is opened again.
///
/// **Consistency.** Linearizable per key, also while shards move and split, and an acknowledged
/// write is synced on a majority of its shard's replicas. Keys with the same *tag*, the text
/// between their first `{` and the next `}`, are always in one shard and can share a transaction.
/// There are no transactions across tags, and no snapshot of the whole map.
///
/// **Failures.** A call is repeated at the shard's other nodes until its time is up, and counts
/// once. After [`Error::Unavailable`] a write's outcome is unknown.
#[derive(Clone, Debug)]
pub struct ShardedMap(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    router: Arc<Router>,
    running: Mutex<Option<(JoinSet<()>, ServiceHandle)>>,
}

impl ShardedMap {
    /// Creates a map with all its shards on this node, or opens the node's map of that name. Nodes
    /// that [join](Self::join) get copies until there are as many as the layout says.
    ///
    /// # Errors
    /// The name or the layout is out of bounds, the map is already open, or storage fails.
    pub async fn create(
        node: &Node,
        name: &str,
        layout: Layout,
        options: Options,
    ) -> Result<Self, OpenError> {
        layout.check()?;
        let name = group_name(PREFIX, name)?;
        agent::clear_remains(node, &name).await?;
        let group = RaftGroup::found(node, &name, layout.replicas, Register, options.group).await?;
        Self::found(node, group, Table::new(node.id(), layout), options).await
    }

    /// Starts a map, with this table unless its directory has one.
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
            // Its ticket is of no use before the first shards exist.
            let is_founded = |it: &super::Shard| it.ticket.is_some() || it.parent.is_some();
            map.wait_for(|table| table.shards.iter().all(is_founded)).await
        };
        found.await.map_err(|_| OpenError::Closed)?;
        Ok(map)
    }

    /// Joins the map of a ticket, or opens it again. The node takes calls as soon as it has heard
    /// from the others, and fetches its share of the shards in the background: see
    /// [`Health::has_joined`](super::Health::has_joined).
    ///
    /// If the node is in a map of that name that was [recovered](Self::recover) or
    /// [restored](Self::restore) elsewhere, shut that down first. Its shards stay if they are still
    /// of use, and are deleted otherwise.
    ///
    /// # Errors
    /// The ticket is not for a map of this mesh, the name is taken, or storage fails.
    pub async fn join(node: &Node, ticket: &Ticket, options: Options) -> Result<Self, OpenError> {
        agent::clear_remains(node, &group_name(PREFIX, Self::name_in(ticket)?)?).await?;
        let group = RaftGroup::join(node, ticket, Register, options.group).await?;
        Self::start(node, group, options).await
    }

    /// Opens a map that this node created or joined earlier.
    ///
    /// # Errors
    /// The node is in no such map, the map is already open, or storage fails.
    pub async fn open(node: &Node, name: &str, options: Options) -> Result<Self, OpenError> {
        let name = group_name(PREFIX, name)?;
        Self::start(node, RaftGroup::reopen(node, &name, Register, options.group).await?, options)
            .await
    }

    pub(super) async fn start(
        node: &Node,
        group: RaftGroup<Register>,
        options: Options,
    ) -> Result<Self, OpenError> {
        let router = Arc::new(Router::new(node, Directory::new(group), options));
        if router.directory.table().is_ok_and(|table| table.is_restoring) {
            let reason =
                "restoring this map was interrupted: restore it again, in place of this one";
            return Err(OpenError::Invalid { reason });
        }
        agent::open_shards(&router).await?;
        let service = node.serve(router.client.service(), router.service()).await;
        let service = service.map_err(|error| match error {
            ServeError::Closed(_) => OpenError::Closed,
            ServeError::Taken { .. } => OpenError::Taken,
            _ => OpenError::Invalid { reason: "the node has no room for one more service" },
        })?;
        let mut tasks = JoinSet::new();
        tasks.spawn_on(agent::run(Arc::clone(&router)), node.runtime());
        Ok(Self(Arc::new(Inner { router, running: Mutex::new(Some((tasks, service))) })))
    }

    /// Deletes a node's part of a map without telling the others, which count it as down until it
    /// is [drained](Self::drain).
    ///
    /// # Errors
    /// The node is in no such map, or has stopped.
    pub async fn forget(node: &Node, name: &str) -> Result<(), OpenError> {
        let name = group_name(PREFIX, name)?;
        raft::forget(node, &name).await?;
        agent::forget_shards(node, &name).await
    }

    /// Returns the names of a node's maps.
    ///
    /// # Errors
    /// The list can't be read, or the node has stopped.
    pub async fn list(node: &Node) -> Result<Vec<String>, OpenError> {
        Ok(raft::list(node).await?.iter().filter_map(|it| Some(map_name(it)?.to_owned())).collect())
    }

    /// Returns the other nodes of the mesh that are in a map of this name. Nodes that are down or
    /// run an older release are missed.
    ///
    /// # Errors
    /// The name is out of bounds, or the node has stopped.
    pub async fn namesakes(node: &Node, name: &str) -> Result<Vec<PublicKey>, OpenError> {
        raft::namesakes(node, &group_name(PREFIX, name)?).await
    }

    /// Returns the name of the map that a ticket is for.
    ///
    /// # Errors
    /// The ticket is for another kind of group.
    pub fn name_in(ticket: &Ticket) -> Result<&str, OpenError> {
        map_name(ticket.name()).ok_or(OpenError::NoTicket)
    }

    pub(super) fn router(&self) -> &Arc<Router> {
        &self.0.router
    }

    /// Returns the map's name.
    pub fn name(&self) -> &str {
        &self.0.router.directory.group.name()[PREFIX.len()..]
    }

    /// Returns a ticket with which other nodes join. Its holder can read and change everything.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ticket(&self) -> Result<Ticket, Closed> {
        self.0.router.directory.group.ticket(&self.0.router.node).await
    }

    /// Returns this node's copy of the table. It trails the current one by a message delay, or
    /// without bound if the node is cut off.
    ///
    /// # Errors
    /// The node was drained, or the map has stopped on it.
    pub fn table(&self) -> Result<Arc<Table>, Error> {
        self.0.router.directory.table()
    }

    /// Waits, without a timeout, until this node's table satisfies a condition, such as
    /// [`Table::is_settled`]. The table says where shards belong, and [`health`](Self::health)
    /// whether they are there. Cancel safe.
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

    /// Whether this map would give way to another of its name that the node [joins](Self::join): it
    /// was superseded, or the node has never heard from it.
    pub fn is_replaceable(&self) -> bool {
        match self.0.router.directory.group.status() {
            Ok(status) => status.applied == 0,
            Err(reason) => matches!(reason, SubmitError::Superseded { .. }),
        }
    }

    /// Starts to drain a node, dead or alive, which may be this one. Its shards move to the others
    /// one by one; then it leaves the table. Linearizable.
    ///
    /// # Errors
    /// The node is not in the map, too few would be left, or the table can't be changed now.
    pub async fn drain(&self, node: PeerId) -> Result<(), Error> {
        let directory = &self.0.router.directory;
        let drain = |table: &mut Table| {
            // A node that has just joined counts.
            table.nodes = directory.members()?;
            table.drain(node)
        };
        directory.update(drain).await
    }

    /// Starts to split a shard in halves, and returns the number of the new one. Shards also do
    /// this by themselves at [`Layout::split_size`]. Linearizable.
    ///
    /// # Errors
    /// The shard is being moved or split, is too narrow, or the table can't be changed now.
    pub async fn split(&self, shard: usize) -> Result<usize, Error> {
        self.0.router.directory.update(|table| table.split(shard)).await
    }

    /// Stops this node's part, for all its handles. On return the map can be opened again.
    pub async fn shutdown(self) {
        let running = self.0.running.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some((mut tasks, service)) = running else { return };
        // The agent ends by itself then, and only after its tasks.
        self.0.router.directory.group.clone().shutdown().await;
        while tasks.join_next().await.is_some() {}
        let replicas = &self.0.router.replicas;
        let replicas =
            std::mem::take(&mut *replicas.write().unwrap_or_else(PoisonError::into_inner));
        futures::future::join_all(replicas.values().map(|it| it.group.clone().shutdown())).await;
        service.drain().await;
    }
}

/// Returns the name of the map whose directory has this name.
fn map_name(group: &str) -> Option<&str> {
    group.strip_prefix(PREFIX).filter(|name| !name.contains('/'))
}
