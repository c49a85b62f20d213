//! A node's handles of one kind of application, and the operations that add and remove them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use aether_consensus::raft::{Namespace, OpenError, Status, Ticket};
use aether_core::PublicKey;
use aether_mesh::{Closed, Node};
use aether_node_api::{
    errors::error_chain,
    problem::Problem,
    raft::KvTicket,
    replication::{
        ReplicaCondition, ReplicaHealth,
        kind::{Cluster, Kind, Selector},
    },
};
use aether_node_frame::replication::departures;
use aether_node_frame::{
    replication::{Replicated, Subject, name_conflicts},
    typed,
};
use aether_task::Spawn as _;
use axum::http::StatusCode;
use futures::future::{BoxFuture, FutureExt as _};
use tokio::sync::Mutex;

use super::RaftApp;

/// How long a restore waits for the members of the replaced group to stop.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(10);

/// An open handle, or the reason why it failed to open.
pub(crate) type Entry<A> = Result<A, String>;

/// A function that is called with each handle that is added, and with `None` when one is removed.
pub(crate) type Observer<A> = Box<dyn Fn(Option<A>) -> BoxFuture<'static, ()> + Send + Sync>;

/// The node's handles of one kind, by name. They stay open while the node runs. Cloning is cheap.
#[derive(Clone)]
pub struct Registry<A>(Arc<Inner<A>>);

struct Inner<A> {
    node: Node,
    /// All kinds of applications, for the error message about a ticket of the wrong kind.
    kinds: &'static [&'static Kind],
    entries: RwLock<BTreeMap<String, Entry<A>>>,
    /// The names that the cluster is still founding.
    reserved: RwLock<BTreeSet<String>>,
    observer: Observer<A>,
    /// Held during each change to the registry, so that changes never interleave.
    changing: Arc<Mutex<()>>,
}

impl<A: RaftApp> Registry<A> {
    const NAMESPACE: Namespace = A::KIND.namespace.expect("a Raft application has a namespace");

    /// Opens all stored applications of this kind. A corrupt application doesn't prevent the others
    /// from running.
    pub(crate) async fn open(
        node: &Node,
        kinds: &'static [&'static Kind],
    ) -> Result<Self, OpenError> {
        Self::open_observed(node, kinds, Box::new(|_| async {}.boxed())).await
    }

    /// Like [`open`](Self::open), but with an observer. Each change to the registry waits for the
    /// observer before it returns.
    pub(crate) async fn open_observed(
        node: &Node,
        kinds: &'static [&'static Kind],
        observer: Observer<A>,
    ) -> Result<Self, OpenError> {
        let registry = Self(Arc::new(Inner {
            node: node.clone(),
            kinds,
            entries: RwLock::default(),
            reserved: RwLock::default(),
            observer,
            changing: Arc::default(),
        }));
        let limit = if A::KIND.selector == Selector::Single { 1 } else { usize::MAX };
        for name in Self::NAMESPACE.list(node).await?.into_iter().take(limit) {
            registry.insert(&name, A::open(node, &name).await).await;
        }
        Ok(registry)
    }

    pub(crate) fn node(&self) -> &Node {
        &self.0.node
    }

    pub(crate) fn subject<'a>(&self, name: &'a str) -> Subject<'a> {
        Subject::new(Cluster { kind: A::KIND, name }, self.node())
    }

    /// Returns all entries, except for groups that have removed this node.
    pub fn all(&self) -> Vec<(String, Entry<A>)> {
        let entries = self.0.entries.read().unwrap_or_else(PoisonError::into_inner).clone();
        entries.into_iter().filter(|(_, entry)| !is_removed(entry)).collect()
    }

    /// Returns an entry, or 404.
    pub(crate) fn find(&self, name: &str) -> Result<Entry<A>, Problem> {
        let entries = self.0.entries.read().unwrap_or_else(PoisonError::into_inner);
        let entry = entries.get(name).filter(|entry| !is_removed(entry)).cloned();
        entry.ok_or_else(|| self.check_free(name).err().unwrap_or_else(|| not_found(A::KIND, name)))
    }

    /// Returns the only entry, or 404. For kinds that allow at most one application per node.
    pub(crate) fn single(&self) -> Result<(String, Entry<A>), Problem> {
        let missing = || self.check_free("").err().unwrap_or_else(|| not_found(A::KIND, ""));
        self.all().pop().ok_or_else(missing)
    }

    /// Returns a handle, or 404, or 503 if it failed to open.
    pub(crate) fn get(&self, name: &str) -> Result<A, Problem> {
        self.find(name)?.map_err(Problem::busy)
    }

    /// Returns all entries, for a feature's health report.
    pub(crate) fn replicas(&self) -> Vec<Box<dyn Replicated>> {
        let named = |(name, entry)| Box::new(Named { name, entry }) as Box<dyn Replicated>;
        self.all().into_iter().map(named).collect()
    }

    pub(crate) async fn insert(&self, name: &str, opened: Result<A, OpenError>) {
        let entry = opened.map_err(|error| error_chain(&error));
        if let Err(error) = &entry {
            tracing::error!(name, error, "failed to open the {}", A::KIND);
        }
        let handle = entry.clone().ok();
        let entries = &self.0.entries;
        entries.write().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), entry);
        self.0.reserved.write().unwrap_or_else(PoisonError::into_inner).remove(name);
        (self.0.observer)(handle).await;
    }

    /// Keeps a name from being used until it is [inserted](Self::insert), and takes its handle.
    pub(super) async fn reserve(&self, name: &str) -> Option<A> {
        self.0.reserved.write().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned());
        self.remove(name).await?.ok()
    }

    /// Closes an application, and lists it as failed.
    pub(super) async fn stop(&self, name: &str, why: String) {
        let entries = &self.0.entries;
        let before = entries
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(name.to_owned(), Err(why));
        (self.0.observer)(None).await;
        if let Some(Ok(handle)) = before {
            handle.close().await;
        }
    }

    /// Returns 503 if a name is reserved.
    fn check_free(&self, name: &str) -> Result<(), Problem> {
        let reserved = self.0.reserved.read().unwrap_or_else(PoisonError::into_inner);
        let is_single = A::KIND.selector == Selector::Single;
        match reserved.iter().find(|reserved| is_single || *reserved == name) {
            Some(name) => Err(Problem::busy(format!(
                "the cluster has not founded the {} {name:?} yet: see `aether doctor`",
                A::KIND
            ))),
            None => Ok(()),
        }
    }

    pub(super) async fn remove(&self, name: &str) -> Option<Entry<A>> {
        let entry = self.0.entries.write().unwrap_or_else(PoisonError::into_inner).remove(name)?;
        (self.0.observer)(None).await;
        Some(entry)
    }

    /// Reopens an application after a failed change, if its stored data still exists.
    pub(crate) async fn reopen(&self, name: &str) {
        self.remove(name).await;
        let stored = Self::NAMESPACE.list(self.node()).await.unwrap_or_default();
        if stored.iter().any(|stored| stored == name) {
            self.insert(name, A::open(self.node(), name).await).await;
        }
    }

    /// Closes the handle of a group that has removed this node, so that its name can be reused.
    async fn release(&self, name: &str) {
        if self.find(name).is_err()
            && let Some(Ok(removed)) = self.remove(name).await
        {
            removed.close().await;
        }
    }

    /// Returns the name of the existing entry that conflicts with a new entry called `name`, if
    /// any.
    fn occupant(&self, name: &str) -> Option<String> {
        match A::KIND.selector {
            Selector::Single => self.single().ok().map(|(name, _)| name),
            _ => self.find(name).ok().map(|_| name.to_owned()),
        }
    }

    /// Runs a change after all earlier changes have finished. It runs to completion even if the
    /// client disconnects.
    pub(crate) async fn change<T, F>(&self, change: impl FnOnce(Self) -> F) -> Result<T, Problem>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Problem>> + Send + 'static,
    {
        let guard = Arc::clone(&self.0.changing).lock_owned().await;
        let change = Box::pin(change(self.clone()));
        let task = self.node().runtime().spawn_task(async move {
            let _guard = guard;
            change.await
        });
        task.await.map_err(|_| Closed)?
    }

    /// Adds the result of `create`, which runs only if the name is free.
    pub(crate) async fn create(
        &self,
        name: &str,
        create: impl Future<Output = Result<A, Problem>> + Send + 'static,
    ) -> Result<(), Problem> {
        let name = name.to_owned();
        self.change(async move |registry| {
            registry.check_free(&name)?;
            registry.release(&name).await;
            if let Some(name) = registry.occupant(&name) {
                let ticket = registry.subject(&name).command("ticket", "");
                let kind = A::KIND;
                return Err(Problem::conflict(format!(
                    "{kind} {name:?} already exists on this node: {ticket} prints its ticket"
                )));
            }
            registry.insert(&name, Ok(create.await?)).await;
            Ok(())
        })
        .await
    }

    /// Joins a group by ticket without waiting to catch up, and returns the group's name. Joining
    /// is idempotent.
    pub(crate) async fn join(&self, KvTicket { ticket }: &KvTicket) -> Result<String, Problem> {
        let (ticket, name) = self.parse_ticket(ticket)?;
        self.change(async move |registry| {
            registry.check_free(&name)?;
            registry.release(&name).await;
            if let Some(other) = registry.occupant(&name).filter(|other| *other != name) {
                return Err(in_another(registry.subject(&other)));
            }
            let current = registry.get(&name).ok();
            let yields = A::yields_to(registry.node(), current.as_ref(), &ticket).await?;
            if let Some(current) = current.filter(|_| yields) {
                current.close().await;
            }
            match A::join(registry.node(), &ticket).await {
                Ok(joined) => registry.insert(&name, Ok(joined)).await,
                // The group is already open, and has recorded the members listed in the ticket.
                Err(OpenError::Taken) => drop(registry.get(&name)?),
                Err(error) => {
                    if yields {
                        registry.reopen(&name).await;
                    }
                    return Err(match error {
                        OpenError::Exists { .. } => in_another(registry.subject(&name)),
                        error => error.into(),
                    });
                }
            }
            Ok(name)
        })
        .await
    }

    /// Parses a ticket, and returns it with its group's name. For a ticket of another kind, the
    /// error names the command to use instead.
    fn parse_ticket(&self, text: &str) -> Result<(Ticket, String), Problem> {
        let ticket: Ticket = typed::ticket(text).parse()?;
        if let Ok(name) = Self::NAMESPACE.name_in(&ticket).map(str::to_owned) {
            return Ok((ticket, name));
        }
        let fits = |kind: &&&Kind| kind.namespace.is_some_and(|own| own.name_in(&ticket).is_ok());
        let kind = A::KIND;
        let why = match self.0.kinds.iter().find(fits) {
            Some(other) => format!("this ticket is for a {other}: use `{} join`", other.command),
            None => format!("this ticket is not for a {kind}: see `{} ticket`", kind.command),
        };
        Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why))
    }

    pub(crate) async fn ticket(&self, name: &str) -> Result<KvTicket, Problem> {
        Ok(KvTicket { ticket: self.get(name)?.ticket(self.node()).await?.to_string() })
    }

    /// Adds the result of `restore`, which runs only if the name is free or `replace` is set.
    pub(crate) async fn restore(
        &self,
        name: &str,
        replace: bool,
        restore: impl Future<Output = Result<A, Problem>> + Send + 'static,
    ) -> Result<(), Problem> {
        let name = name.to_owned();
        self.change(async move |registry| {
            registry.check_free(&name)?;
            registry.release(&name).await;
            let needs_reopening = match registry.find(&name) {
                Ok(_) if !replace => {
                    return Err(Problem::conflict(format!(
                        "{} {name:?} already exists on this node: pass --replace to verify the \
                         backup and replace it",
                        A::KIND
                    )));
                }
                Ok(Ok(current)) => current.close().await,
                Ok(Err(_)) | Err(_) => true,
            };
            match restore.await {
                Ok(restored) => registry.insert(&name, Ok(restored)).await,
                Err(problem) => {
                    if needs_reopening {
                        registry.reopen(&name).await;
                    }
                    return Err(problem);
                }
            }
            if replace {
                registry.wait_for_predecessor(&name).await;
            }
            Ok(())
        })
        .await
    }

    /// Waits until the members of a replaced group have stopped, so that none of them acknowledges
    /// a write afterwards. The CLI warns about members that don't stop in time.
    pub(super) async fn wait_for_predecessor(&self, name: &str) {
        let cluster = Cluster { kind: A::KIND, name };
        let stopped = async {
            while name_conflicts(self.node(), cluster).await.is_ok_and(|nodes| !nodes.is_empty()) {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let _ = tokio::time::timeout(PREDECESSOR_TIMEOUT, stopped).await;
    }

    /// Deletes this node's copy without telling the other members.
    pub(crate) async fn forget(&self, name: &str) -> Result<(), Problem> {
        let name = name.to_owned();
        self.change(async move |registry| {
            if let Ok(handle) = registry.find(&name)? {
                handle.close().await;
            }
            A::forget(registry.node(), &name).await?;
            departures::note(registry.node(), A::KIND, &name).await;
            registry.remove(&name).await;
            Ok(())
        })
        .await
    }
}

fn is_removed<A: RaftApp>(entry: &Entry<A>) -> bool {
    entry.as_ref().is_ok_and(A::is_removed)
}

fn not_found(kind: &Kind, name: &str) -> Problem {
    let command = kind.command;
    let what = match kind.selector {
        Selector::Single => kind.to_string(),
        _ => format!("{kind} {name:?}"),
    };
    let why = format!(
        "{what} not found: this node never joined it, was removed, or has lost its data; see \
         `{command} create` and `{command} join`"
    );
    Problem::new(StatusCode::NOT_FOUND, why)
}

/// Returns the error for a join while the node is in a different group with the same name.
fn in_another(subject: Subject<'_>) -> Problem {
    Problem::conflict(format!(
        "this node is in another {} named {}: back that up with {} if you need it, and delete it \
         with {}",
        subject.kind,
        subject.name,
        subject.command("backup", "FILE"),
        subject.command("forget", "")
    ))
}

struct Named<A> {
    name: String,
    entry: Entry<A>,
}

impl<A: RaftApp> Replicated for Named<A> {
    fn cluster(&self) -> Cluster<'_> {
        Cluster { kind: A::KIND, name: &self.name }
    }

    fn halt(&self) -> BoxFuture<'_, Option<ReplicaCondition>> {
        async {
            match &self.entry {
                Ok(handle) => handle.stopped().map(|stopped| stopped.condition),
                Err(_) => Some(ReplicaCondition::Failed),
            }
        }
        .boxed()
    }

    fn raft_status(&self) -> Option<Status> {
        self.entry.as_ref().ok()?.raft_status()
    }

    fn has_member(&self, node: PublicKey) -> BoxFuture<'_, bool> {
        let is_listed = move |status: Status| status.membership.members().any(|id| id.node == node);
        async move { self.raft_status().is_some_and(is_listed) }.boxed()
    }

    fn is_ready<'a>(&'a self, _: Subject<'a>) -> BoxFuture<'a, bool> {
        match &self.entry {
            Ok(handle) => handle.is_ready().boxed(),
            Err(_) => async { false }.boxed(),
        }
    }

    fn describe<'a>(&'a self, subject: Subject<'a>) -> BoxFuture<'a, ReplicaHealth> {
        match &self.entry {
            Ok(handle) => handle.describe(subject).boxed(),
            Err(why) => async move { subject.stopped(why) }.boxed(),
        }
    }
}
