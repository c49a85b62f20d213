//! The handle to a store.

use std::{sync::Arc, time::Duration};

use aether_consensus::{
    SubmitError,
    raft::{self, OpenError, Opening, RaftGroup, Snapshot, Ticket},
};
use aether_core::PublicKey;
use aether_mesh::{
    Closed, Node,
    memory::Reservation,
    traces::{Span, SpanKind},
};
use aether_task::{JoinSet, Spawn as _};
use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use tokio::{runtime::Handle, sync::watch};
use tracing::Instrument as _;

#[cfg(feature = "door")]
use crate::metrics::EtcdMetrics;
use crate::{
    error::Error,
    hub::Hub,
    limits::MAX_REQUEST,
    machine::{
        Extent, Machine, Op, check_id, check_key, extent,
        meter::{Cost, Meter},
        rows::Rows as _,
        txn, validate,
    },
    maintenance::{self, LeaseTimers},
    rpc::{KeyValue, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse},
};

/// A member's options for a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The options of the Raft group. By default a call times out after 7 seconds, as in etcd.
    pub group: raft::Options,
    /// How long revisions are kept before they are compacted. Applies while this member is the
    /// leader. Revisions are compacted sooner when the store nears its quota. Default: one hour.
    pub history: Duration,
}

impl Default for Options {
    fn default() -> Self {
        let group = raft::Options { timeout: Duration::from_secs(7), ..raft::Options::default() };
        Self { group, history: Duration::from_secs(3600) }
    }
}

/// The status of a store, as seen by one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The status of the Raft group.
    pub group: raft::Status,
    /// The newest revision.
    pub revision: i64,
    /// The oldest revision that can be read or watched, or 0 before the first compaction.
    pub compacted: i64,
    /// The bytes that count against the quota: keys and values with their history.
    pub size: u64,
    /// The part of `size` that compaction can't free.
    pub size_in_use: u64,
    /// The size at which puts are rejected.
    pub quota: u64,
}

/// A handle to a member of a store. Cloning is cheap; when the last handle is dropped, the member
/// stops until it is opened again.
///
/// **Consistency.** Every call is linearizable unless its documentation says otherwise, and an
/// acknowledged write is synced on a majority of the voters. After [`Error::Group`] a write's
/// outcome is unknown; [`txn_once`](Self::txn_once) makes it safe to repeat.
#[derive(Clone, Debug)]
pub struct Store(pub(crate) Arc<Inner>);

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) group: RaftGroup<Machine>,
    pub(crate) hub: Arc<Hub>,
    #[cfg(feature = "door")]
    pub(crate) timers: Arc<LeaseTimers>,
    pub(crate) runtime: Handle,
    /// Closes when the member stops. Unlike the group's status channel, it doesn't wake its waiters
    /// on every change.
    stopped: watch::Receiver<()>,
    /// The cluster id that is reported to etcd clients.
    #[cfg(feature = "door")]
    pub(crate) cluster_id: u64,
    #[cfg(feature = "door")]
    pub(crate) metrics: Arc<EtcdMetrics>,
    _tasks: JoinSet<()>,
}

/// Opening a store, and managing its members.
impl Store {
    /// The names of the Raft groups of stores.
    pub const NAMESPACE: raft::Namespace = raft::Namespace::new("kv");

    /// Creates a store with a target number of voters, or opens the node's existing store of that
    /// name. The store is usable immediately. The first nodes that [join](Self::join) become the
    /// other voters.
    ///
    /// # Errors
    /// The name or the number of voters is invalid, the store is already open, or storage fails.
    pub async fn create(
        node: &Node,
        name: &str,
        voters: u8,
        options: Options,
    ) -> Result<Self, OpenError> {
        let name = Self::NAMESPACE.group(name)?;
        Self::open_by(node, Opening::Found(&name, voters), options).await
    }

    /// Joins a store with a ticket, or reopens the store. Calls on the store wait until this member
    /// has caught up. If the node has a copy of an older store with the same name that a
    /// [recovery](Self::recover) or a [restore](Self::restore_over) has replaced, that copy is
    /// deleted.
    ///
    /// # Errors
    /// The ticket is not for a store of this mesh, the name is taken, or storage fails.
    pub async fn join(node: &Node, ticket: &Ticket, options: Options) -> Result<Self, OpenError> {
        Self::name_in(ticket)?;
        Self::open_by(node, Opening::Join(ticket), options).await
    }

    /// Opens a store that this node created or joined earlier.
    ///
    /// # Errors
    /// The store is not found on this node, is already open, or storage fails.
    pub async fn open(node: &Node, name: &str, options: Options) -> Result<Self, OpenError> {
        let name = Self::NAMESPACE.group(name)?;
        Self::open_by(node, Opening::Reopen(&name), options).await
    }

    /// Creates a new store from this node's copy, after a majority of the voters is permanently
    /// lost. See [`RaftGroup::recover`] for which writes may be lost. The revision jumps ahead and
    /// all history is compacted, so that watchers and caches start over.
    ///
    /// # Errors
    /// The store is not found on this node, or storage fails.
    pub async fn recover(node: &Node, name: &str, options: Options) -> Result<Self, OpenError> {
        let name = Self::NAMESPACE.group(name)?;
        let store = Self::open_by(node, Opening::Recover(&name), options).await?;
        store.submit(Op::Advance(0)).await.map_err(|_| OpenError::Closed)?;
        Ok(store)
    }

    /// Deletes a node's copy of a store without notifying the other members. Those members consider
    /// the node down until it is [removed](Self::remove_member).
    ///
    /// # Errors
    /// The store is not found on this node, or the node has stopped.
    pub async fn forget(node: &Node, name: &str) -> Result<(), OpenError> {
        Self::NAMESPACE.forget(node, name).await
    }

    /// Returns the names of a node's stores.
    ///
    /// # Errors
    /// The list can't be read, or the node has stopped.
    pub async fn list(node: &Node) -> Result<Vec<String>, OpenError> {
        Self::NAMESPACE.list(node).await
    }

    /// Returns the other nodes in the mesh that have a store with this name. Nodes that are down
    /// are not listed.
    ///
    /// # Errors
    /// The name is invalid, or the node has stopped.
    pub async fn name_conflicts(node: &Node, name: &str) -> Result<Vec<PublicKey>, OpenError> {
        Self::NAMESPACE.name_conflicts(node, name).await
    }

    /// Returns the name of the store that a ticket is for.
    ///
    /// # Errors
    /// The ticket is for another kind of group.
    pub fn name_in(ticket: &Ticket) -> Result<&str, OpenError> {
        Self::NAMESPACE.name_in(ticket)
    }

    /// Boxed, so that the code that applies commands is compiled in this crate.
    pub(crate) fn open_by<'a>(
        node: &'a Node,
        opening: Opening<'a>,
        options: Options,
    ) -> BoxFuture<'a, Result<Self, OpenError>> {
        Box::pin(async move {
            let group = opening.open(node, Machine, options.group).await?;
            Ok(Self::start(node, group, options))
        })
    }

    fn start(node: &Node, group: RaftGroup<Machine>, options: Options) -> Self {
        let hub = Arc::new(Hub::default());
        let timers = Arc::new(LeaseTimers::default());
        let mut tasks = JoinSet::new();
        let runtime = node.runtime().clone();
        let (running, stopped) = watch::channel(());
        // The task that dispatches watch events ends when the member stops, which closes `stopped`.
        let follow = Arc::clone(&hub).run(group.clone());
        let span = tracing::info_span!(parent: None, "store", group = group.name());
        tasks.spawn_on(follow.map(|()| drop(running)).instrument(span.clone()), &runtime);
        tasks.spawn_on(Arc::clone(&timers).run(group.clone()).instrument(span.clone()), &runtime);
        tasks.spawn_on(
            maintenance::compact(group.clone(), options.history).instrument(span),
            &runtime,
        );
        Self(Arc::new(Inner {
            #[cfg(feature = "door")]
            cluster_id: group
                .id()
                .as_hash()
                .as_bytes()
                .first_chunk()
                .map_or(0, |bytes| u64::from_be_bytes(*bytes)),
            group,
            hub,
            #[cfg(feature = "door")]
            timers,
            #[cfg(feature = "door")]
            metrics: EtcdMetrics::of(node),
            runtime,
            stopped,
            _tasks: tasks,
        }))
    }

    /// Returns the store's name.
    pub fn name(&self) -> &str {
        Self::NAMESPACE.owner(self.0.group.name()).expect("the group was opened in this namespace")
    }

    /// Returns a ticket that lets other nodes join. It grants full read and write access.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ticket(&self, node: &Node) -> Result<Ticket, Closed> {
        self.0.group.ticket(node).await
    }

    /// Returns the store's status from this member's local state, which may be stale.
    ///
    /// # Errors
    /// The member has stopped.
    pub fn status(&self) -> Result<Status, Error> {
        let meta = self.0.group.local_snapshot()?.read(|view| view.meta())?;
        if meta.is_restoring {
            return Err(Error::Incomplete);
        }
        Ok(Status {
            group: self.0.group.status()?,
            revision: meta.revision,
            compacted: meta.compacted,
            size: meta.size,
            size_in_use: meta.size.saturating_sub(meta.superseded),
            quota: meta.quota,
        })
    }

    /// Queries the health of every member; see [`RaftGroup::health`].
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
        self.status()?;
        Ok(self.0.group.ready().await?)
    }

    /// Whether this node has left the store or was removed from it, and has deleted its copy.
    pub fn is_removed(&self) -> bool {
        matches!(self.0.group.status(), Err(SubmitError::Removed))
    }

    /// Waits until this member has stopped, for whatever reason.
    pub async fn stopped(&self) {
        let _ = self.0.stopped.clone().changed().await;
    }

    /// Waits, without a timeout, until the status of the store's group satisfies a condition.
    ///
    /// # Errors
    /// The member has stopped.
    pub async fn wait_for(
        &self,
        condition: impl FnMut(&raft::Status) -> bool,
    ) -> Result<(), Error> {
        Ok(self.0.group.wait_for(condition).await.map(drop)?)
    }

    /// Removes a member, which may be this node. A removed voter is replaced by a learner that has
    /// caught up.
    ///
    /// # Errors
    /// The node is the last member, or too few voters are up.
    pub async fn remove_member(&self, node: &PublicKey) -> Result<(), Error> {
        Ok(self.0.group.remove(node).await?)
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

    /// Stops this member, which affects all its handles. Afterwards the store can be reopened.
    pub async fn shutdown(self) {
        self.0.group.clone().shutdown().await;
    }
}

/// Reading and writing keys. All methods fail if the request is invalid or the group is
/// unavailable.
impl Store {
    /// Returns a key with its value and revisions.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        Ok(self.range(RangeRequest::key(key)).await?.kvs.pop())
    }

    /// Sets a key, and returns the new revision.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        Ok(self.txn(TxnRequest::new([], [RequestOp::put(key, value)])).await?.revision())
    }

    /// Deletes a key, and returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        let done = self.txn(TxnRequest::new([], [RequestOp::delete(key)])).await?;
        let mut deletions = done.responses.iter().flat_map(|op| &op.response_delete_range);
        Ok(deletions.any(|deletion| deletion.deleted > 0))
    }

    /// Reads a range. With `serializable`, reads this member's local state without contacting other
    /// members. That state lags the leader by a message delay, or indefinitely during a partition.
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let mut done = self.txn(TxnRequest::new([], [request.into()])).await?;
        Ok(*done.responses.pop().and_then(|op| op.response_range).unwrap_or_default())
    }

    /// Runs a transaction atomically. A read-only transaction is served from local state if all its
    /// range reads are `serializable`.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        Ok(self.transact(None, request, Cost::UNENCODED).await?.0)
    }

    /// Runs a transaction at most once per request id (up to 256 bytes). Retries through any member
    /// within an hour, by the leader's wall clock, return the first response, unless that response
    /// exceeds [`MAX_REQUEST`].
    pub async fn txn_once(
        &self,
        id: impl AsRef<[u8]>,
        request: TxnRequest,
    ) -> Result<TxnResponse, Error> {
        Ok(self.transact(Some(id.as_ref()), request, Cost::UNENCODED).await?.0)
    }

    /// Runs a transaction, at most once if it has an id. Also returns the memory that is reserved
    /// for encoding the response.
    pub(crate) async fn transact(
        &self,
        id: Option<&[u8]>,
        request: TxnRequest,
        cost: Cost,
    ) -> Result<(TxnResponse, Reservation), Error> {
        if !validate(&request)? {
            let span = self.span("read");
            let result = self.query(request, cost).await;
            return span.finish(result);
        }
        let span = self.span("write");
        let result = span.scope(self.write(id, request, cost)).await;
        span.finish(result)
    }

    /// Begins the span of a transaction. It names no key, since keys are the users' data.
    fn span(&self, operation: &str) -> Span {
        let mut span = Span::child(SpanKind::Client, format_args!("kv {operation}"));
        if span.is_recording() {
            span.set("db.system.name", "aether");
            span.set("db.namespace", self.name());
            span.set("db.operation.name", operation);
        }
        span
    }

    async fn write(
        &self,
        id: Option<&[u8]>,
        request: TxnRequest,
        cost: Cost,
    ) -> Result<(TxnResponse, Reservation), Error> {
        let (request, memory) = self.admit(request, cost).await?;
        let response = match id {
            Some(id) => self.submit_once(id, Op::Txn(request)).await?,
            None => self.submit(Op::Txn(request)).await?,
        };
        Ok((response, memory))
    }

    async fn query(
        &self,
        request: TxnRequest,
        cost: Cost,
    ) -> Result<(TxnResponse, Reservation), Error> {
        let ops = || request.success.iter().chain(&request.failure);
        let is_local = |op: &RequestOp| op.request_range.as_ref().is_some_and(|op| op.serializable);
        let snapshot = match ops().next().is_some() && ops().all(is_local) {
            true => self.0.group.local_snapshot()?,
            false => self.0.group.snapshot().await?,
        };
        let is_slow = extent(&request) == Extent::Ranges;
        let read = move |snapshot: &Snapshot| {
            let mut meter = Meter::new(cost, txn::MAX_QUERY);
            let response = snapshot.read(|view| txn::query(view, &request, &mut meter))??;
            Ok((response, meter.into_memory()))
        };
        if is_slow { self.read_blocking(snapshot, read).await } else { read(&snapshot) }
    }

    /// Reserves memory for a write transaction. The amount is estimated from this member's local
    /// state.
    async fn admit(
        &self,
        request: TxnRequest,
        cost: Cost,
    ) -> Result<(TxnRequest, Reservation), Error> {
        let extent = extent(&request);
        if extent == Extent::Nothing {
            return Ok((request, Reservation::default()));
        }
        let estimate = move |snapshot: &Snapshot| {
            let mut meter = Meter::new(cost, txn::MAX_UPDATE);
            snapshot.read(|view| txn::estimate(view, &request, &mut meter))??;
            Ok((request, meter.into_memory()))
        };
        let snapshot = self.0.group.local_snapshot()?;
        match extent {
            Extent::Ranges => self.read_blocking(snapshot, estimate).await,
            _ => estimate(&snapshot),
        }
    }

    /// Appends to a key's value, at most once per request id as in [`txn_once`](Self::txn_once).
    /// Creates the key if it is missing. Returns the new revision.
    pub async fn append_once(
        &self,
        id: impl AsRef<[u8]>,
        key: impl AsRef<[u8]>,
        suffix: impl AsRef<[u8]>,
    ) -> Result<i64, Error> {
        let [key, value] = [key.as_ref(), suffix.as_ref()].map(Bytes::copy_from_slice);
        check_key(&key)?;
        if value.len() > MAX_REQUEST {
            return Err(Error::TooLarge);
        }
        let request = PutRequest { key, value, ..PutRequest::default() };
        Ok(self.submit_once(id.as_ref(), Op::Append(request)).await?.revision())
    }

    /// Discards the history before a revision. The store also compacts automatically.
    pub async fn compact(&self, revision: i64) -> Result<(), Error> {
        self.submit(Op::Compact(revision)).await.map(drop)
    }

    /// Sets the size at which puts are rejected. Deletions still work at that size. Default: 8 GiB.
    pub async fn set_quota(&self, bytes: u64) -> Result<(), Error> {
        self.submit(Op::SetQuota(bytes)).await.map(drop)
    }

    pub(crate) async fn submit(&self, op: Op) -> Result<TxnResponse, Error> {
        maintenance::submit(&self.0.group, op).await
    }

    async fn submit_once(&self, id: &[u8], op: Op) -> Result<TxnResponse, Error> {
        check_id(id)?;
        Ok(maintenance::submit_once(&self.0.group, Bytes::copy_from_slice(id), op).await?.response)
    }

    /// Runs a slow read of a snapshot on the blocking thread pool.
    pub(crate) async fn read_blocking<T: Send + 'static>(
        &self,
        snapshot: Snapshot,
        read: impl FnOnce(&Snapshot) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let read = self.0.runtime.spawn_blocking_task(move || read(&snapshot)).await;
        read.map_err(|_| SubmitError::Closed)?
    }
}
