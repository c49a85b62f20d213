//! The broker handle: opening a broker, managing its members, and reading its rows.

mod backup;
mod batcher;
pub(crate) mod dead_letters;
mod demands;
mod maintenance;
mod metrics;
mod reserved;
mod usage;
mod waiting;

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use aether_consensus::{
    SubmitError,
    raft::{self, OpenError, Opening, RaftGroup, Snapshot, Ticket},
};
use aether_core::PublicKey;
use aether_mesh::{Closed, Node};
use aether_task::{JoinSet, Spawn as _};
use futures::future::BoxFuture;
use tokio::{runtime::Handle, sync::watch};
use tracing::Instrument as _;

pub use self::backup::{Backup, RestoreError};
pub(crate) use self::batcher::{Pending, max_fetches};
use self::{batcher::Batcher, demands::Demands, reserved::Names, usage::Usage};
use crate::{
    error::Error,
    machine::{
        Machine,
        op::Op,
        rows::{Key, Rows},
        signals::Signals,
    },
};

/// A member's options for a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// The options of the Raft group. By default, a call that can't reach a majority fails after 7
    /// to 14 s.
    pub group: raft::Options,
}

impl Default for Options {
    fn default() -> Self {
        let timeout = Duration::from_secs(7);
        Self { group: raft::Options { timeout, ..raft::Options::default() } }
    }
}

/// The status of a broker, as seen by one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The status of the Raft group.
    pub group: raft::Status,
    /// The total size of all messages and tasks, in bytes.
    pub size: u64,
    /// The size at which new messages and tasks are rejected.
    pub quota: u64,
}

/// A handle to a member of a broker: one Raft group that holds [streams](crate::streams) and
/// [task queues](crate::tasks). Cloning is cheap; when the last handle is dropped, the member stops
/// until it is opened again.
///
/// **Consistency.** Every call is linearizable unless its documentation says otherwise. An
/// acknowledged write is synced to disk on a majority of the voters. After [`Error::Unavailable`] a
/// write's outcome is unknown; give a message or task an id to make retrying safe.
#[derive(Clone, Debug)]
pub struct Broker(pub(crate) Arc<Inner>, Reads, Names);

/// The consistency of a handle's reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reads {
    Linearizable,
    Stale,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) group: RaftGroup<Machine>,
    signals: Arc<Signals>,
    batcher: Arc<Batcher>,
    pub(crate) demands: Demands,
    /// The number of gateways that this member serves.
    pub(crate) gateways: watch::Sender<usize>,
    usage: Usage,
    runtime: Handle,
    _tasks: JoinSet<()>,
}

/// A shared slot through which listeners reach the node's broker. The node may join or leave a
/// broker while the listeners are running.
#[derive(Clone, Debug, Default)]
pub struct BrokerSlot(pub(crate) watch::Sender<Option<Broker>>);

impl BrokerSlot {
    /// Replaces the broker, for all clones.
    pub fn set(&self, broker: Option<Broker>) {
        self.0.send_replace(broker);
    }

    /// Returns the broker, unless this node has been removed from it.
    pub fn get(&self) -> Option<Broker> {
        self.0.borrow().clone().filter(|broker| !broker.is_removed())
    }

    /// Returns a receiver that is told when the broker is [set](Self::set). Unlike
    /// [`get`](Self::get), it also shows a broker from which this node has been removed.
    pub fn watch(&self) -> watch::Receiver<Option<Broker>> {
        self.0.subscribe()
    }
}

impl From<Broker> for BrokerSlot {
    fn from(broker: Broker) -> Self {
        Self(watch::Sender::new(Some(broker)))
    }
}

/// Opening a broker and managing its members.
impl Broker {
    /// The namespace of brokers' Raft groups.
    pub const NAMESPACE: raft::Namespace = raft::Namespace::new("queue");

    /// Creates a broker with a target number of voters, or opens the node's existing broker of that
    /// name. The broker is usable immediately; the first nodes to [join](Self::join) become the
    /// other voters.
    ///
    /// # Errors
    /// The name or the number of voters is invalid, the broker is already open, or storage fails.
    pub async fn create(
        node: &Node,
        name: &str,
        voters: u8,
        options: Options,
    ) -> Result<Self, OpenError> {
        let name = Self::NAMESPACE.group(name)?;
        Self::start(node, Opening::Found(&name, voters), options).await
    }

    /// Joins the broker that a ticket is for, or reopens it. Calls on the returned handle wait
    /// until this member has caught up. If the node has a copy of an older broker of the same name
    /// that a [recovery](Self::recover) or a [restore](Self::restore) has superseded, that copy is
    /// deleted.
    ///
    /// # Errors
    /// The ticket is not for a broker of this mesh, the name is taken, or storage fails.
    pub async fn join(node: &Node, ticket: &Ticket, options: Options) -> Result<Self, OpenError> {
        Self::name_in(ticket)?;
        Self::start(node, Opening::Join(ticket), options).await
    }

    /// Opens a broker that this node created or joined earlier.
    ///
    /// # Errors
    /// The node is not a member of this broker, the broker is already open, or storage fails.
    pub async fn open(node: &Node, name: &str, options: Options) -> Result<Self, OpenError> {
        let name = Self::NAMESPACE.group(name)?;
        Self::start(node, Opening::Reopen(&name), options).await
    }

    /// Creates a new broker from this node's copy after the majority is permanently lost; see
    /// [`RaftGroup::recover`] for what data that may lose. New task ids and fencing tokens are
    /// higher than any that the lost members may have issued.
    ///
    /// # Errors
    /// The node is not a member of this broker, or storage fails.
    pub async fn recover(node: &Node, name: &str, options: Options) -> Result<Self, OpenError> {
        let name = Self::NAMESPACE.group(name)?;
        let broker = Self::start(node, Opening::Recover(&name), options).await?;
        broker.submit(&Op::Leap).await.map_err(|_| OpenError::Closed)?;
        Ok(broker)
    }

    /// Deletes a node's copy of a broker without telling the other members, which treat the node as
    /// down until it is [removed](Self::remove_member).
    ///
    /// # Errors
    /// The node is not a member of this broker, or has stopped.
    pub async fn forget(node: &Node, name: &str) -> Result<(), OpenError> {
        Self::NAMESPACE.forget(node, name).await
    }

    /// Returns the names of a node's brokers.
    ///
    /// # Errors
    /// The list can't be read, or the node has stopped.
    pub async fn list(node: &Node) -> Result<Vec<String>, OpenError> {
        Self::NAMESPACE.list(node).await
    }

    /// Returns the other nodes of the mesh that are members of a broker with this name. Nodes that
    /// are down are not found.
    ///
    /// # Errors
    /// The name is invalid, or the node has stopped.
    pub async fn name_conflicts(node: &Node, name: &str) -> Result<Vec<PublicKey>, OpenError> {
        Self::NAMESPACE.name_conflicts(node, name).await
    }

    /// Returns the name of the broker that a ticket is for.
    ///
    /// # Errors
    /// The ticket is for another kind of group.
    pub fn name_in(ticket: &Ticket) -> Result<&str, OpenError> {
        Self::NAMESPACE.name_in(ticket)
    }

    /// Boxed, so that the code that batches and applies commands is compiled in this crate.
    fn start<'a>(
        node: &'a Node,
        opening: Opening<'a>,
        options: Options,
    ) -> BoxFuture<'a, Result<Self, OpenError>> {
        Box::pin(async move {
            let signals = Arc::<Signals>::default();
            let batcher = Arc::<Batcher>::default();
            let group = opening.open(node, Machine(Arc::clone(&signals)), options.group).await?;
            let mut _tasks = JoinSet::new();
            let runtime = node.runtime().clone();
            let span = tracing::info_span!(parent: None, "broker", group = group.name());
            _tasks.spawn_on(
                Arc::clone(&batcher).run(group.clone()).instrument(span.clone()),
                &runtime,
            );
            let maintenance =
                maintenance::run(group.clone(), Arc::clone(&signals), Arc::clone(&batcher));
            _tasks.spawn_on(maintenance.instrument(span), &runtime);
            _tasks.spawn_on(Arc::clone(&signals).follow(group.clone()), &runtime);
            let inner = Inner {
                group,
                signals,
                batcher,
                demands: Demands::default(),
                gateways: watch::Sender::new(0),
                usage: Usage::default(),
                runtime,
                _tasks,
            };
            let broker = Self(Arc::new(inner), Reads::Linearizable, Names::Ordinary);
            metrics::register(node, &broker);
            Ok(broker)
        })
    }

    /// Returns the broker's name.
    pub fn name(&self) -> &str {
        Self::NAMESPACE.owner(self.0.group.name()).expect("the group was opened in this namespace")
    }

    /// Returns a ticket with which other nodes join. Its holder can read and change everything.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ticket(&self, node: &Node) -> Result<Ticket, Closed> {
        self.0.group.ticket(node).await
    }

    /// Returns this member's view of the broker, without contacting other members.
    ///
    /// # Errors
    /// The member has stopped.
    pub fn status(&self) -> Result<Status, Error> {
        let meta = self.local(|rows| rows.meta())?;
        Ok(Status { group: self.0.group.status()?, size: meta.size, quota: meta.quota })
    }

    /// Asks every member for its health; see [`RaftGroup::health`].
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn health(&self) -> Result<raft::Health, Error> {
        Ok(self.0.group.health().await?)
    }

    /// Checks that this member has joined, has caught up, and reaches a majority; see
    /// [`RaftGroup::ready`].
    ///
    /// # Errors
    /// The member is not ready.
    pub async fn ready(&self) -> Result<(), Error> {
        Ok(self.0.group.ready().await?)
    }

    /// Returns why this member has stopped, if it has.
    pub fn stop_reason(&self) -> Option<SubmitError> {
        self.0.group.status().err()
    }

    /// Whether this node has left the broker or was removed from it, and has deleted its copy.
    pub fn is_removed(&self) -> bool {
        matches!(self.0.group.status(), Err(SubmitError::Removed))
    }

    /// Waits, without a timeout, until the status of the broker's group satisfies a condition.
    ///
    /// # Errors
    /// The member has stopped.
    pub async fn wait_for(
        &self,
        condition: impl FnMut(&raft::Status) -> bool,
    ) -> Result<(), Error> {
        Ok(self.0.group.wait_for(condition).await.map(drop)?)
    }

    /// Removes a node, which may be this one. If it was a voter, a learner that has caught up is
    /// promoted in its place.
    ///
    /// # Errors
    /// The node is the last member, or too few voters are up.
    pub async fn remove_member(&self, node: &PublicKey) -> Result<(), Error> {
        self.0.group.remove(node).await.map_err(|error| Error::from(error).of_write())
    }

    /// Transfers leadership to a voter.
    ///
    /// # Errors
    /// The node is not a voter, or did not take over in time.
    pub async fn transfer_leadership(&self, node: &PublicKey) -> Result<(), Error> {
        Ok(self.0.group.transfer_leadership(node).await?)
    }

    /// Sets the number of voters, which learners then fill. Only the leader can do this.
    ///
    /// # Errors
    /// The errors of [`RaftGroup::set_voters`].
    pub async fn set_voters(&self, voters: u8) -> Result<(), Error> {
        Ok(self.0.group.set_voters(voters).await?)
    }

    /// Sets the size at which new messages and tasks are rejected. Default: 8 GiB.
    ///
    /// # Errors
    /// The broker doesn't answer.
    pub async fn set_quota(&self, bytes: u64) -> Result<(), Error> {
        let more_letters = self.read(|rows| Ok(dead_letters::follow_quota(rows, bytes))).await?;
        self.submit(&Op::SetQuota(bytes)).await?;
        if let Some(op) = more_letters {
            self.submit(&op).await?;
        }
        Ok(())
    }

    /// Stops this member, which affects all its handles. Once this returns, the broker can be
    /// opened again.
    pub async fn shutdown(self) {
        self.0.group.clone().shutdown().await;
    }
}

/// Writing, reading and waiting.
impl Broker {
    /// Returns a handle that reads this member's copy without contacting other members, so it works
    /// without a majority.
    ///
    /// **Consistency.** Reads return committed data, but it may be arbitrarily old. Writes are
    /// unaffected.
    #[must_use]
    pub fn with_stale_reads(&self) -> Self {
        Self(Arc::clone(&self.0), Reads::Stale, self.2)
    }

    /// Returns a handle that may use the streams, subjects and queues whose names start with
    /// `$AETHER`, where jobs and pipelines keep their state. Other handles can neither see nor
    /// change them. Don't give this handle to a listener or a gateway.
    #[must_use]
    pub fn with_reserved_names(&self) -> Self {
        Self(Arc::clone(&self.0), self.1, Names::All)
    }

    /// Submits an operation, which is applied after those of earlier calls.
    pub(crate) fn submit(&self, op: &Op) -> Pending {
        self.0.batcher.enqueue(Some(op), self.2)
    }

    /// Waits until all previously submitted operations have been applied.
    pub(crate) fn barrier(&self) -> Pending {
        self.0.batcher.enqueue(None, self.2)
    }

    /// Returns a snapshot that includes all earlier commits and all operations previously submitted
    /// on this member. With stale reads, returns the local state as it is.
    pub(crate) async fn snapshot(&self) -> Result<Snapshot, Error> {
        if self.1 == Reads::Stale {
            return Ok(self.0.group.local_snapshot()?);
        }
        self.barrier().await?;
        Ok(self.0.group.snapshot().await?)
    }

    /// Reads a few rows of this member's state, which may lag behind the leader's.
    pub(crate) fn local<T>(&self, ask: impl FnOnce(&dyn Rows) -> T) -> Result<T, Error> {
        Ok(self.look(ask)?.0)
    }

    /// Like `local`, but also returns the log index of the state that was read.
    pub(crate) fn look<T>(&self, ask: impl FnOnce(&dyn Rows) -> T) -> Result<(T, u64), Error> {
        let snapshot = self.0.group.local_snapshot()?;
        Ok((snapshot.read(|view| self.2.show(view, ask))?, snapshot.index()))
    }

    /// Reads a few rows, with the consistency of this handle.
    pub(crate) async fn read<T>(
        &self,
        ask: impl FnOnce(&dyn Rows) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.snapshot().await?.read(|view| self.2.show(view, ask))?
    }

    /// Reads any number of rows, on a blocking thread.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&dyn Rows) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let snapshot = self.snapshot().await?;
        let names = self.2;
        let scan =
            self.0.runtime.spawn_blocking_task(move || snapshot.read(|view| names.show(view, ask)));
        scan.await.map_err(|_| SubmitError::Closed)??
    }

    /// Waits until any of the given rows may have changed after a log index.
    pub(crate) async fn changed(&self, keys: &[Key], index: u64) {
        self.0.signals.changed(&self.0.group, keys, index).await;
    }

    /// Calls `ask` on this member's state until it returns `Break`. With `Continue`, `ask` returns
    /// the keys of the rows that must change before it is called again.
    pub(crate) async fn until<T>(
        &self,
        mut ask: impl FnMut(&dyn Rows) -> ControlFlow<T, Vec<Key>>,
    ) -> Result<T, Error> {
        loop {
            match self.look(&mut ask)? {
                (ControlFlow::Break(found), _) => return Ok(found),
                (ControlFlow::Continue(keys), index) => self.changed(&keys, index).await,
            }
        }
    }
}
