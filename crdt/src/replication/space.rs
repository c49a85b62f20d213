//! The handle to a space.

use std::{
    fmt,
    sync::{Arc, MutexGuard, PoisonError, atomic::Ordering},
};

use aether_core::{SecretKey, Time};
use aether_mesh::{PeerId, identity};
use aether_store::{ReadError, Store};
use tokio::sync::{Semaphore, broadcast, oneshot};

use super::{
    DriverHandle, FeedTable, Member, OpenError, Request, SpaceEvent, SpaceShared, SpaceStore,
    Status, SyncState, TaskSet, Ticket, WriteFailed, Written, names::DocumentNames,
    proto::replica::Replica, request::Job,
};
use crate::log::proto::{
    entry::Collection,
    id::SpaceId,
    map::{self, Edit},
    space::{Genesis, Role},
};

/// A space: documents, maps, sets, counters and registers that are replicated together.
///
/// **Guarantees.** A write needs no coordination, and is visible and durable on this node once
/// acknowledged. Reads use the local replica. Replicas with the same entries show the same state,
/// regardless of arrival order and Byzantine writers. Two connected
/// replicas converge a few seconds after the last write. Writes of different nodes aren't ordered:
/// concurrent values of a key coexist.
///
/// Cloning is cheap. Once the space is [closed](crate::Spaces::close) or deleted, this handle and
/// all handles derived from it permanently return errors that say so. Reopening the space returns a
/// new handle.
#[derive(Clone)]
pub struct Space {
    driver: Arc<DriverHandle>,
    opened: SpaceShared,
    /// An owner's key that this handle signs with, and that the node doesn't keep.
    owner: Option<Arc<SecretKey>>,
}

impl Space {
    pub(crate) const fn new(driver: Arc<DriverHandle>, opened: SpaceShared) -> Self {
        Self { driver, opened, owner: None }
    }

    /// Returns a handle that changes access and compacts with an owner's key.
    pub(crate) fn with_owner(&self, key: SecretKey) -> Self {
        Self { owner: Some(Arc::new(key)), ..self.clone() }
    }

    /// Returns the space's permanent, globally unique id: the hash of its genesis.
    pub fn id(&self) -> SpaceId {
        self.opened.genesis.space_id()
    }

    /// Returns the name that the founder gave the space.
    pub fn name(&self) -> &str {
        self.opened.genesis.name()
    }

    /// Returns the space's genesis.
    pub const fn genesis(&self) -> &Genesis {
        &self.opened.genesis
    }

    /// Returns a ticket with this node's addresses, which gives no role.
    pub(crate) async fn plain_ticket(&self) -> Result<Ticket, OpenError> {
        let addresses = self.driver.node.ticket_addresses().await.map_err(|_| OpenError::Closed)?;
        let ticket = Ticket::new(self.opened.genesis.clone(), addresses);
        Ok(ticket.of_mesh(&self.driver.node.config().genesis))
    }

    /// Returns the members that have a role, ordered by key. An open space has none, unless a role
    /// was granted. [`people`](Self::people) also lists keepers, and says whose each device is.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn members(&self) -> Result<Vec<Member>, OpenError> {
        let members = self.request(|space, reply| Request::Members { space, reply }).await;
        let members = members.ok_or(OpenError::Closed)?.filter(|_| !self.storage().is_left());
        members.ok_or_else(|| OpenError::Left { name: self.name().to_owned() })
    }

    /// Returns the role that a node with the space's ticket has, as far as this node knows. In an
    /// open space, every node is a writer until it is removed. Returns `None` if that node may not
    /// read the space, or the space isn't open here.
    pub async fn role_of(&self, member: &PeerId) -> Option<Role> {
        let member = identity::public_key(member)?;
        self.request(|space, reply| Request::Role { space, member, reply }).await?
    }

    /// Returns the status of the space on this node.
    ///
    /// # Errors
    /// The node has stopped, or the space was closed or deleted.
    pub async fn status(&self) -> Result<Status, OpenError> {
        let status = self.request(|space, reply| Request::Status { space, reply }).await;
        let status = status.ok_or(OpenError::Closed)?.filter(|_| !self.storage().is_left());
        status.ok_or_else(|| OpenError::Left { name: self.name().to_owned() })
    }

    /// Returns how far this node has each author's entries, and its sessions with peers. Contacts
    /// no peer.
    ///
    /// # Errors
    /// The node has stopped, or the space was closed or deleted.
    pub async fn sync_state(&self) -> Result<SyncState, OpenError> {
        let state = self.request(|space, reply| Request::SyncState { space, reply }).await;
        let state = state.ok_or(OpenError::Closed)?.filter(|_| !self.is_left());
        state.ok_or_else(|| OpenError::Left { name: self.name().to_owned() })
    }

    /// Returns the messages of those [problems](Self::standing) that need attention, such as an
    /// expulsion, refused writes or a wrong clock. The list is usually empty.
    ///
    /// # Errors
    /// The node has stopped, or the space was closed or deleted.
    pub async fn warnings(&self) -> Result<Vec<String>, OpenError> {
        let problems = self.standing().await?.problems.into_iter();
        let warnings = problems.filter(|problem| problem.kind.is_warning());
        Ok(warnings.map(|problem| problem.message).collect())
    }

    /// Returns a hash of the state of all collections, equal on nodes with the same entries. Reads
    /// everything, so call it only where blocking is acceptable.
    ///
    /// # Errors
    /// The store can't be read.
    pub fn state_hash(&self) -> Result<aether_core::Hash, ReadError> {
        map::state_hash(self.storage(), self.feeds())
    }

    /// Whether the space was closed or deleted since this handle was created. If so, the handle can
    /// no longer read or write, even if the space was reopened.
    pub fn is_left(&self) -> bool {
        self.opened.storage.is_left()
    }

    /// Returns a new handle to this space, if it is open now. That replaces a handle whose space
    /// was closed, and has been reopened or joined again since.
    pub async fn current(&self) -> Option<Self> {
        let open = self.driver.request(|reply| Request::List { reply }).await.ok()?;
        let opened = open.into_iter().find(|opened| opened.genesis.space_id() == self.id())?;
        Some(Self::new(Arc::clone(&self.driver), opened))
    }

    /// Whether this is the control space of a partitioned map in which this node participates.
    pub const fn is_partitioned(&self) -> bool {
        self.opened.is_map
    }

    pub(crate) const fn driver(&self) -> &Arc<DriverHandle> {
        &self.driver
    }

    pub(crate) const fn shared(&self) -> &SpaceShared {
        &self.opened
    }

    /// Returns a number that changes when the space is opened, and when its collections are
    /// rebuilt. While it stays the same, a [watch](crate::Map::watch) that resumes from an earlier
    /// position misses no change in silence.
    #[doc(hidden)]
    pub fn epoch(&self) -> u64 {
        self.opened.epoch.load(Ordering::Relaxed)
    }

    pub(crate) const fn storage(&self) -> &SpaceStore {
        &self.opened.storage
    }

    pub(crate) const fn feeds(&self) -> &FeedTable {
        &self.opened.feeds
    }

    pub(crate) const fn documents(&self) -> &TaskSet<Collection> {
        &self.opened.documents
    }

    pub(crate) fn document_names(&self) -> MutexGuard<'_, DocumentNames> {
        self.opened.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn presences(&self) -> &TaskSet<SpaceId> {
        &self.driver.presences
    }

    pub(crate) fn node(&self) -> &aether_mesh::Node {
        &self.driver.node
    }

    pub(crate) fn store(&self) -> &Store {
        self.driver.node.store()
    }

    pub(crate) fn runtime(&self) -> &tokio::runtime::Handle {
        &self.driver.runtime
    }

    /// Sends a request to the driver and waits for the reply.
    pub(crate) async fn request<T>(
        &self,
        request: impl FnOnce(SpaceId, oneshot::Sender<T>) -> Request,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.driver.requests.send(request(self.id(), reply)).await.ok()?;
        answer.await.ok()
    }

    /// Links to these replicas for a minute, even if they aren't neighbours in a large space.
    pub(crate) async fn seek(&self, named: Vec<aether_core::PublicKey>) {
        self.notify(Request::Seek { space: self.id(), partners: 0, named }).await;
    }

    /// Runs `visit` on the replica. Returns `None` if the space isn't open.
    pub(crate) async fn visit<T: Send + 'static>(
        &self,
        visit: impl FnOnce(&mut Replica<SpaceStore>, Time) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        let visit = Job(Box::new(move |replica, now, _| drop(reply.send(visit(replica, now)))));
        let visit = self.with_owner_key(visit);
        self.notify(Request::Visit { space: self.id(), visit }).await;
        answer.await.ok()
    }

    /// Lets the replica write with a token, and waits until that is durable.
    pub(crate) async fn write(
        &self,
        write: impl FnOnce(&mut Replica<SpaceStore>, Time, u64) + Send + 'static,
    ) -> Result<Written, WriteFailed> {
        if self.is_left() {
            return Err(WriteFailed::Left);
        }
        let write = self.with_owner_key(Job(Box::new(write)));
        let written = self.request(|space, reply| Request::Write { space, write, reply }).await;
        written.unwrap_or(Err(WriteFailed::Closed))
    }

    /// Lets a job sign with the owner's key, if this handle has it.
    fn with_owner_key(&self, Job(work): Job) -> Job {
        let owner = self.owner.clone();
        Job(Box::new(move |replica, now, token| match owner {
            Some(key) => replica.as_owner(now, &key, |replica| work(replica, now, token)),
            None => work(replica, now, token),
        }))
    }

    /// Sends the driver a request that has no reply.
    pub(crate) async fn notify(&self, request: Request) {
        // The driver may have stopped.
        let _ = self.driver.requests.send(request).await;
    }

    /// Returns the lock that is held while a lane is leased.
    pub(crate) fn leasing(&self) -> &tokio::sync::Mutex<()> {
        &self.driver.leasing
    }

    /// Returns the memory budget for loading documents.
    pub(crate) fn loading(&self) -> Arc<Semaphore> {
        self.driver.loading.clone()
    }

    pub(crate) fn subscribe(&self) -> broadcast::Receiver<SpaceEvent> {
        self.opened.events.subscribe()
    }

    /// Makes edits visible and durable, atomically.
    pub(crate) async fn edit(&self, edits: Vec<Edit>) -> Result<Written, WriteFailed> {
        if self.storage().is_left() {
            // The space may have been reopened, so this handle's view may be out of date.
            return Err(WriteFailed::Left);
        }
        let written = self.request(|space, reply| Request::Edit { space, edits, reply }).await;
        written.unwrap_or(Err(WriteFailed::Closed))
    }
}

impl fmt::Debug for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Space({:?}, {})", self.name(), self.id())
    }
}

/// An error changing a member's access.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeAccessError {
    /// The member's id doesn't contain an Ed25519 key, so it isn't a node's id.
    #[error(
        "invalid member id: it contains no Ed25519 key; use the id that the member's node reports"
    )]
    Key,
    /// The change wasn't written.
    #[error(transparent)]
    Write(#[from] WriteFailed),
    /// A person was expelled, and a grant wouldn't bring their devices back.
    #[error("this person was expelled along with their devices: send them an invite instead")]
    Expelled,
    /// A keeper was named for a space that isn't encrypted.
    #[error("only a private space has keepers: make the node a reader, or copy the space")]
    NotPrivate,
    /// The space is open, so a removed member would read on, and could write under another key.
    #[error(
        "can't expel from an open space, which everyone with its ticket reads and writes: make a \
         copy with `aether space copy SPACE NAME --access granted`, and invite the others to that"
    )]
    OpenSpace,
}
