//! The public handle to a Raft group.

mod members;
mod starting;

use std::{io, sync::Arc, time::Duration};

use aether_light::GroupId;
use aether_mesh::{
    Closed, Node, memory,
    traces::{Span, SpanKind},
};
use tokio::sync::{mpsc, oneshot};

use super::{
    concerns::Concern,
    error::OpenError,
    host::{self, Admin, GroupRequest, Opened, Request, Target},
    links::Transfers,
    proto::Config,
    published::{Snapshot, Status},
    storage::KEYSPACES,
    survey,
    ticket::{Invitation, MAX_CONTACTS, Ticket},
};
use crate::{
    error::SubmitError,
    execution::{
        erased::downcast,
        machine::{Applied, StateMachine, View},
    },
    founding::ticket::MAX_SEEDS,
    participants::mesh_seeds,
    permits,
};

/// The maximum length of an encoded command.
pub const MAX_COMMAND: usize = 8 << 20;

/// A member's options for a Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The protocol's timeouts and limits. Timers have a resolution of 50 ms. By default
    /// `max_retain` is at most an eighth of the process's [memory](memory::limit).
    pub raft: Config,
    /// The time after which a call fails with [`SubmitError::Expired`]. Default: 30 seconds.
    /// While the group has a leader and large commands are crossing this node's links, a call waits
    /// up to twenty times as long.
    pub timeout: Duration,
    /// The maximum bytes of pending commands on this member. Default: 64 MiB, and at most a
    /// sixteenth of the process's memory.
    pub max_waiting: usize,
}

impl Default for Options {
    fn default() -> Self {
        let share = (memory::limit() / 16).max(2 * MAX_COMMAND);
        let mut raft = Config::default();
        raft.max_retain = raft.max_retain.min(2 * share as u64);
        Self { raft, timeout: Duration::from_secs(30), max_waiting: share.min(64 << 20) }
    }
}

/// A handle to a member of a Raft group. Every member has the whole state and accepts both reads
/// and writes. Cloning is cheap; when the last handle is dropped, the member stops until it is
/// reopened. Handles keep the node running.
///
/// **Guarantee.** All members apply the same commands in the same order, each once. An acknowledged
/// command is synced on a majority of the voters. The group makes progress while a majority of the
/// voters can communicate. Without a majority it stalls, but loses no data.
///
/// **Members.** A group starts with its founder as the only voter, and is available immediately.
/// Nodes join as learners, and are promoted as they catch up, until there are as many voters as the
/// founder asked for.
///
/// **Halts.** A member whose log or state differs from the others' [halts](super::Halt). Either
/// [`forget`] its copy and join again, or [`recover`](Self::recover) the group from that copy.
///
/// **Cost.** A command takes one round trip and one sync if it is submitted on the leader, and one
/// more round trip on any other member. All Raft groups of a node run their state machines on one
/// thread, so a command that takes a second to apply causes elections in all these groups.
#[derive(Debug)]
pub struct RaftGroup<S> {
    node: Node,
    machine: Arc<S>,
    requests: mpsc::Sender<Request>,
    pub(super) opened: Opened,
    timeout: Duration,
    transfers: Arc<Transfers>,
}

impl<S> Clone for RaftGroup<S> {
    fn clone(&self) -> Self {
        Self {
            node: self.node.clone(),
            machine: Arc::clone(&self.machine),
            requests: self.requests.clone(),
            opened: self.opened.clone(),
            timeout: self.timeout,
            transfers: Arc::clone(&self.transfers),
        }
    }
}

async fn admin<T>(
    node: &Node,
    request: impl FnOnce(oneshot::Sender<T>) -> Admin,
) -> Result<T, OpenError> {
    let ((reply, answer), host) = (oneshot::channel(), host::of(node).await?);
    host.send(Request::Admin(Box::new(request(reply)))).await.map_err(|_| OpenError::Closed)?;
    answer.await.map_err(|_| OpenError::Closed)
}

/// Returns the names of the Raft groups that a node has founded or joined.
///
/// # Errors
/// The list can't be read, or the node has stopped.
pub async fn list(node: &Node) -> Result<Vec<String>, OpenError> {
    if !node.store().keyspaces().iter().any(|name| name == KEYSPACES[0]) {
        return Ok(Vec::new());
    }
    admin(node, Admin::List).await
}

/// Deletes a node's copy of a group without notifying the other members. They consider the node
/// down until it is [removed](RaftGroup::remove).
///
/// # Errors
/// The node is in no such group, or has stopped.
pub async fn forget(node: &Node, name: &str) -> Result<(), OpenError> {
    admin(node, |reply| Admin::Forget(name.to_owned(), reply)).await?
}

/// Returns the concerns about this node and the voters of an open group, and of the groups that are
/// named below it, such as a map's shards. Unlike [`RaftGroup::health`] it asks no other node, and
/// uses their latest answers.
///
/// # Errors
/// The node has stopped.
pub async fn known_concerns(node: &Node, name: &str) -> Result<Vec<Concern>, OpenError> {
    admin(node, |reply| Admin::Concerns(name.to_owned(), reply)).await
}

/// Confirms to all open Raft groups of a node that its clock is right.
///
/// The log's time never goes back, so a leader follows a jump of more than 30 days only after this
/// call. If the gap was there when the group was opened, it is also enough that most voters show
/// it, or that it lasts for 15 minutes.
///
/// # Errors
/// The node has stopped.
pub async fn confirm_time(node: &Node) -> Result<(), OpenError> {
    admin(node, Admin::ConfirmTime).await
}

/// Checks whether the ticket's group has replaced this node's group of the same name, by asking the
/// members listed in the ticket. If so, stops the local group. [`RaftGroup::join`] calls this
/// automatically.
///
/// # Errors
/// The node has stopped.
pub async fn check_successor(node: &Node, ticket: &Ticket) -> Result<(), OpenError> {
    let Some(own) = admin(node, |reply| Admin::Find(ticket.name().to_owned(), reply)).await? else {
        return Ok(());
    };
    if own.secret == ticket.invitation.secret {
        return Ok(());
    }
    let contacts = ticket.invitation.contacts.iter().copied().collect();
    let health = survey::health_of(node, std::slice::from_ref(&own), contacts, None).await?;
    match health.first().and_then(|health| health.successor) {
        Some(successor) => admin(node, |done| Admin::Supersede(own.secret, successor, done)).await,
        None => Ok(()),
    }
}

impl<S: StateMachine + Sync> RaftGroup<S> {
    /// Founds a group with this target number of voters. If the node is already in a group of that
    /// name, reopens that group instead, so a program can make the same call at every start.
    ///
    /// # Errors
    /// The name or the number of voters is invalid, the group is already open, or storage fails.
    pub async fn found(
        node: &Node,
        name: &str,
        voters: u8,
        machine: S,
        options: Options,
    ) -> Result<Self, OpenError> {
        starting::check_founding(name, voters)?;
        Self::open(node, Target::Found(name.to_owned(), voters), machine, options).await
    }

    /// Joins the group of a ticket, or reopens it. Returns before the group has answered: commands
    /// and linearizable queries wait until this member has caught up.
    ///
    /// If this node has another group of the same name, that group is deleted, provided that it is
    /// [superseded](SubmitError::Superseded) or that the node never received any of its data.
    ///
    /// # Errors
    /// The ticket is for another mesh, the name is taken, or storage fails.
    pub async fn join(
        node: &Node,
        ticket: &Ticket,
        machine: S,
        options: Options,
    ) -> Result<Self, OpenError> {
        Self::open(node, starting::prepare_join(node, ticket).await?, machine, options).await
    }

    /// Opens a group that this node founded or joined earlier.
    ///
    /// # Errors
    /// The node is in no such group, the group is already open, or storage fails.
    pub async fn reopen(
        node: &Node,
        name: &str,
        machine: S,
        options: Options,
    ) -> Result<Self, OpenError> {
        Self::open(node, Target::Reopen(name.to_owned()), machine, options).await
    }

    /// Recovers from the permanent loss of a majority, by founding a new group from this node's
    /// copy of the old one. Other handles to the old group fail, and its other members must join
    /// the new group.
    ///
    /// **Acknowledged commands that had not reached this node are lost**, and unacknowledged
    /// commands in this node's log take effect. Members of the old group stop with
    /// [`SubmitError::Superseded`] as soon as they reach a member of the new group; until then, a
    /// majority of them can keep the old group running.
    ///
    /// # Errors
    /// The node is in no such group, or storage fails.
    pub async fn recover(
        node: &Node,
        name: &str,
        machine: S,
        options: Options,
    ) -> Result<Self, OpenError> {
        Self::open(node, Target::Recover(name.to_owned()), machine, options).await
    }

    /// Founds a group with these rows as its initial state, for example from a backup. If the node
    /// is already in a group of that name, the new group replaces it atomically once all rows are
    /// stored. This node's copy of the old group is then deleted, and its other members stop as
    /// after [`recover`](Self::recover).
    ///
    /// # Errors
    /// The name or the number of voters is invalid, `rows` yields an error, or storage fails.
    /// Nothing has changed.
    pub async fn restore(
        node: &Node,
        (name, voters): (&str, u8),
        rows: impl Iterator<Item = io::Result<(Vec<u8>, Vec<u8>)>> + Send + 'static,
        machine: S,
        options: Options,
    ) -> Result<Self, OpenError> {
        let target = starting::prepare_restore(node, name, voters, Box::new(rows), options).await?;
        Self::open(node, target, machine, options).await
    }

    async fn open(
        node: &Node,
        target: Target,
        machine: S,
        options: Options,
    ) -> Result<Self, OpenError> {
        let machine = Arc::new(machine);
        let erased = Arc::clone(&machine);
        let (opened, requests) = starting::open(node, target, erased, options).await?;
        Ok(Self {
            node: node.clone(),
            machine,
            requests,
            opened,
            timeout: options.timeout,
            transfers: Transfers::of(node),
        })
    }

    /// Submits a command, and waits until it is committed and applied on this member.
    ///
    /// **Consistency.** Linearizable: the command takes effect once, at a single point between the
    /// call and its return, even if the leader changes. If the call fails or is cancelled, the
    /// command may have taken effect or may still do so, unless the error states that it was not
    /// accepted.
    ///
    /// # Errors
    /// The command was not accepted, or its outcome is unknown.
    pub async fn submit(&self, command: &S::Command) -> Result<Applied<S::Reply>, SubmitError> {
        self.enqueue(command).await?.await
    }

    /// Like [`submit`](Self::submit), but returns once the command has its place in this member's
    /// queue, with a future of the result. So a caller can have several commands in flight.
    ///
    /// **Consistency.** Commands that succeed take effect in the order of this member's queue, even
    /// if the leader changes. One that fails with an unknown outcome may take effect at any place.
    ///
    /// # Errors
    /// The command was not accepted.
    pub async fn enqueue<'a>(
        &'a self,
        command: &S::Command,
    ) -> Result<
        impl Future<Output = Result<Applied<S::Reply>, SubmitError>> + use<'a, S>,
        SubmitError,
    > {
        let checked = self.query_local(|machine, view| machine.check(command, view))?;
        checked.map_err(|reason| SubmitError::Refused { reason })?;
        let mut bytes = Vec::new();
        ciborium::into_writer(command, &mut bytes)
            .map_err(|error| SubmitError::Encode { reason: error.to_string() })?;
        if bytes.len() > MAX_COMMAND {
            let reason = format!(
                "command too large: {} bytes, the limit is {MAX_COMMAND} bytes",
                bytes.len()
            );
            return Err(SubmitError::Refused { reason });
        }
        let mut span = Span::child(SpanKind::Client, "raft submit");
        span.set("aether.group", self.name());
        let (reply, answer) = oneshot::channel();
        let deadline = self.transfers.deadline(self.timeout);
        let sending = self.send(GroupRequest::Submit(bytes, reply));
        let sent = deadline.wait(sending, || self.lacks_leader()).await;
        sent.unwrap_or(Err(SubmitError::Expired)).inspect_err(|error| span.fail(error))?;
        Ok(async move {
            let applied =
                span.finish(match deadline.wait(answer, || self.lacks_leader()).await {
                    Some(answer) => answer.unwrap_or_else(|_| Err(self.stop_reason())),
                    None => Err(SubmitError::Expired),
                })?;
            Ok(downcast(applied))
        })
    }

    /// Queries a [linearizable snapshot](Self::snapshot) on the caller's thread.
    ///
    /// # Errors
    /// No majority confirmed the leader in time, a row can't be read, or the member stopped.
    pub async fn query<T>(&self, ask: impl FnOnce(&S, &View<'_>) -> T) -> Result<T, SubmitError> {
        self.snapshot().await?.read(|view| ask(&self.machine, view))
    }

    /// Queries a [local snapshot](Self::local_snapshot) on the caller's thread.
    ///
    /// # Errors
    /// A row can't be read, or the member stopped.
    pub fn query_local<T>(&self, ask: impl FnOnce(&S, &View<'_>) -> T) -> Result<T, SubmitError> {
        self.local_snapshot()?.read(|view| ask(&self.machine, view))
    }
}

impl<S> RaftGroup<S> {
    /// Returns the group's globally unique id. Unlike the ticket, the id is not secret.
    pub fn id(&self) -> GroupId {
        self.opened.group.secret.id()
    }

    /// Returns the group's name.
    pub fn name(&self) -> &str {
        &self.opened.group.name
    }

    /// Returns a snapshot with everything that was committed before the call.
    ///
    /// **Consistency.** Linearizable. It costs one round trip from the leader to a majority, and
    /// no write. Concurrent calls share that cost.
    ///
    /// # Errors
    /// No majority confirmed the leader in time, or the member stopped.
    pub async fn snapshot(&self) -> Result<Snapshot, SubmitError> {
        self.call(GroupRequest::Read).await?;
        self.local_snapshot()
    }

    /// Returns a snapshot of this member's current state.
    ///
    /// **Consistency.** Serializable: a prefix of the agreed order that includes this member's
    /// acknowledged commands. It trails other members by a round trip, or without bound if this
    /// member is partitioned from the leader. After a crash it may briefly be older than a snapshot
    /// taken before the crash.
    ///
    /// # Errors
    /// The member stopped.
    pub fn local_snapshot(&self) -> Result<Snapshot, SubmitError> {
        Snapshot::new(&self.opened.storage, &self.opened.published.borrow())
    }

    /// Returns a snapshot of this member's state, even if the member has stopped. The state can
    /// thus still be backed up after the group was superseded or the disk has failed.
    ///
    /// **Consistency.** As [`local_snapshot`](Self::local_snapshot).
    ///
    /// # Errors
    /// The node has no copy of the group yet, or the copy has since been deleted or reopened.
    pub fn last_snapshot(&self) -> Result<Snapshot, SubmitError> {
        let published = self.opened.published.borrow();
        if published.status.membership.voters.is_empty() {
            return Err(SubmitError::Refused {
                reason: "this node has no copy of the group's state yet".to_owned(),
            });
        }
        Snapshot::last(&self.opened.storage, self.opened.slot, &published)
    }

    /// Returns the group's status.
    ///
    /// # Errors
    /// The member stopped.
    pub fn status(&self) -> Result<Status, SubmitError> {
        let published = self.opened.published.borrow();
        published.stopped.clone().map_or_else(|| Ok(published.status.clone()), Err)
    }

    /// Whether this node founded, restored or recovered the group, and has used no ticket for it.
    pub fn began_here(&self) -> bool {
        self.opened.group.contacts.is_empty()
    }

    /// Returns the time with which this member would stamp an entry, in milliseconds since 1970.
    /// That is this node's clock, unless it is more than five seconds from the median of the
    /// voters', or has [jumped](confirm_time). Use it for any time that goes into a command.
    pub fn clock(&self) -> u64 {
        let (time, read) = self.opened.published.borrow().clock;
        time.saturating_add(read.elapsed().as_millis().try_into().unwrap_or(u64::MAX))
    }

    /// Waits, without a timeout, until the status satisfies a condition. To watch for state
    /// changes, wait until the applied index exceeds that of your last snapshot. Cancel safe.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn wait_for(
        &self,
        mut condition: impl FnMut(&Status) -> bool,
    ) -> Result<Status, SubmitError> {
        let mut published = self.opened.published.clone();
        let found = published.wait_for(|it| it.stopped.is_some() || condition(&it.status)).await;
        let found = found.map_err(|_| SubmitError::Closed)?;
        found.stopped.clone().map_or_else(|| Ok(found.status.clone()), Err)
    }

    /// Returns a ticket with which other nodes join through `node` or the current voters.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ticket(&self, node: &Node) -> Result<Ticket, Closed> {
        let Status { me, membership, .. } = self.opened.published.borrow().status.clone();
        let others = membership.members().map(|id| id.node).filter(|node| *node != me.node);
        let contacts = [me.node].into_iter().chain(others).take(MAX_CONTACTS).collect();
        let invitation = Invitation { contacts, ..Invitation::clone(&self.opened.group) };
        let mut seeds = mesh_seeds(node).await?;
        seeds.truncate(MAX_SEEDS);
        Ok(Ticket { mesh: node.mesh(), invitation, seeds })
    }

    /// Stops this member, which affects all its handles. On return the group can be reopened.
    pub async fn shutdown(self) {
        let _ = self.call(GroupRequest::Close).await;
    }

    fn stop_reason(&self) -> SubmitError {
        self.status().err().unwrap_or(SubmitError::Closed)
    }

    async fn send(&self, request: GroupRequest) -> Result<(), SubmitError> {
        let permit = permits::reserve(&self.requests).await.map_err(|_| self.stop_reason())?;
        permit.send(Request::Group(self.opened.slot, self.opened.run, request));
        Ok(())
    }

    /// Sends a request to the host, and waits for its reply.
    async fn call<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> GroupRequest,
    ) -> Result<T, SubmitError> {
        let (reply, answer) = oneshot::channel();
        let call = async {
            self.send(request(reply)).await?;
            answer.await.map_err(|_| self.stop_reason())
        };
        self.within(self.timeout, call).await.unwrap_or(Err(SubmitError::Expired))
    }

    /// Waits for work on this group, or returns `None` after a timeout. Like [`Options::timeout`],
    /// that begins again while large commands are crossing a slow link.
    pub async fn within<T>(&self, timeout: Duration, work: impl Future<Output = T>) -> Option<T> {
        self.transfers.deadline(timeout).wait(work, || self.lacks_leader()).await
    }

    fn lacks_leader(&self) -> bool {
        self.opened.published.borrow().status.leader.is_none()
    }
}
