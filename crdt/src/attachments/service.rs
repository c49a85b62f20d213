//! What the attachments of all spaces of a node share, and its start and end.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use aether_mesh::{AcceptError, Node};
use aether_task::{Spawn as _, spawn_blocking};
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    disk::{Disk, lock},
    files::{Files, Followed},
    follower,
    proto::ledger::Ledger,
    serving,
};
use crate::{
    log::proto::id::SpaceId,
    replication::{DriverHandle, OpenError, Request, Space, StartError},
};

/// The name of the streams.
pub(super) const STREAM: &str = "attachments/1";

/// Which attachments a node stores. See
/// [`Spaces::open_with_attachments`](crate::Spaces::open_with_attachments).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AttachmentConfig {
    /// Maximum bytes of the files of all spaces, each rounded up to 4 KiB. 16 GiB by default.
    pub quota: u64,
    /// Maximum bytes of the files of one space. By default only `quota` limits them.
    pub space_quota: u64,
    /// Maximum bytes of the files that a keeper holds for one person. By default only `quota`
    /// limits them.
    pub person_quota: u64,
    /// Whether others' files are fetched only when they are read, and evicted when room is needed.
    /// By default a node fetches and keeps all files.
    pub on_demand: bool,
    /// Whether a deleted file stays until a compaction discards its name or its room is needed, so
    /// that it returns if a removal revokes the deletion. By default it is freed at once, or in a
    /// private space after 30 days.
    pub keep_deleted: bool,
}

impl Default for AttachmentConfig {
    fn default() -> Self {
        Self {
            quota: 16 << 30,
            space_quota: u64::MAX,
            person_quota: u64::MAX,
            on_demand: false,
            keep_deleted: false,
        }
    }
}

/// The attachments of a node. It keeps neither the node nor the driver of its spaces running.
#[derive(Debug)]
pub(crate) struct Service {
    pub(super) on_demand: bool,
    pub(super) keep_deleted: bool,
    pub(super) disk: Arc<Disk>,
    pub(super) driver: mpsc::WeakSender<Request>,
    /// Limits on the background work of all spaces together.
    pub(super) scans: Semaphore,
    pub(super) searches: Semaphore,
    pub(super) downloads: Semaphore,
    pub(super) served: Semaphore,
    /// Outsiders get at most half of `served`.
    pub(super) served_to_outsiders: Semaphore,
    pub(super) answers: Semaphore,
    pub(super) verifying: Semaphore,
    spaces: Mutex<BTreeMap<SpaceId, Arc<Followed>>>,
    stopped: CancellationToken,
}

/// What the driver's handle holds. Dropping it ends the tasks.
struct Owner {
    service: Arc<Service>,
    _stop: DropGuard,
}

impl Service {
    /// Starts serving. `spaces` are all that the node stores, open or closed.
    pub(crate) async fn start(
        driver: &DriverHandle,
        config: AttachmentConfig,
        spaces: BTreeSet<SpaceId>,
    ) -> Result<(), StartError> {
        let node = driver.node.beside();
        let incoming = node.accept_shared_streams(STREAM).await.map_err(|error| match error {
            AcceptError::Taken { .. } => StartError::Taken,
            _ => StartError::Closed,
        })?;
        // Without a data folder, the store's folder is temporary, and takes the files with it.
        let data = node.config().data.as_deref().unwrap_or_else(|| node.store().path());
        let ledger =
            Ledger::new(config.quota, config.space_quota).with_person_quota(config.person_quota);
        let disk = Arc::new(Disk::new(data.join("attachments"), ledger));
        let service = Arc::new(Self {
            on_demand: config.on_demand,
            keep_deleted: config.keep_deleted,
            disk: disk.clone(),
            driver: driver.requests.downgrade(),
            scans: Semaphore::new(2),
            searches: Semaphore::new(16),
            downloads: Semaphore::new(8),
            served: Semaphore::new(node.config().blobs.serve.max_streams),
            served_to_outsiders: Semaphore::new(node.config().blobs.serve.max_streams.div_ceil(2)),
            answers: Semaphore::new(4),
            verifying: Semaphore::new(2),
            spaces: Mutex::default(),
            stopped: CancellationToken::new(),
        });
        spawn_blocking(move || disk.recover(&spaces)).await.map_err(|_| StartError::Closed)?;
        service.spawn(&driver.node, serving::accept(service.clone(), node, incoming));
        let owner = Owner { _stop: service.stopped.clone().drop_guard(), service };
        driver.attachments.set(Box::new(owner)).map_err(|_| StartError::Taken)
    }

    fn of(driver: &DriverHandle) -> &Arc<Self> {
        let owner = driver.attachments.get().and_then(|owner| owner.downcast_ref::<Owner>());
        &owner.expect("attachments start before any space is handed out").service
    }

    /// Runs a task until the node stops, or the last handle to its spaces is dropped.
    fn spawn(&self, node: &Node, task: impl Future<Output = ()> + Send + 'static) {
        let stopped = self.stopped.clone();
        let beside = node.beside();
        let task = Box::pin(task);
        node.runtime().spawn_task(async move {
            tokio::select! {
                () = task => {}
                () = stopped.cancelled() => {}
                () = beside.stopping() => {}
            }
        });
    }

    /// Starts fetching, serving and freeing the files of a space.
    pub(crate) fn follow(space: &Space) {
        Self::files_of(space);
    }

    /// Returns the files of a space, which is followed from now on.
    pub(super) fn files_of(space: &Space) -> Files {
        let service = Self::of(space.driver());
        let files = |followed, node| Files { service: service.clone(), followed, node };
        let fresh = || Arc::new(Followed::new(space.shared().clone()));
        let mut spaces = lock(&service.spaces);
        let known = spaces.get(&space.id()).filter(|known| !known.space.storage.is_left()).cloned();
        let followed = match known {
            _ if space.is_left() => fresh(),
            Some(known) => known,
            None => {
                let followed = fresh();
                spaces.insert(space.id(), followed.clone());
                let background = files(followed.clone(), space.node().beside());
                service.spawn(space.node(), follower::run(background));
                followed
            }
        };
        files(followed, space.node().clone())
    }

    pub(super) fn followed(&self, space: SpaceId) -> Option<Arc<Followed>> {
        lock(&self.spaces).get(&space).cloned()
    }

    /// Forgets a space if it is closed.
    pub(super) fn forget(&self, space: SpaceId) {
        let mut spaces = lock(&self.spaces);
        if spaces.get(&space).is_some_and(|known| known.space.storage.is_left()) {
            spaces.remove(&space);
        }
    }

    /// Deletes a space, and then its files. Dropping the future doesn't stop that.
    pub(crate) async fn delete(driver: Arc<DriverHandle>, space: SpaceId) -> Result<(), OpenError> {
        let runtime = driver.runtime.clone();
        let deleting = runtime.spawn_task(async move {
            let on_disk = |step: fn(&Disk, SpaceId)| {
                let disk = Self::of(&driver).disk.clone();
                spawn_blocking(move || step(&disk, space))
            };
            on_disk(Disk::mark_deleting).await.map_err(|_| OpenError::Closed)?;
            let left =
                driver.request(|reply| Request::Leave { space, deletes: true, reply }).await?;
            let step = if left.is_ok() { Disk::delete } else { Disk::unmark };
            on_disk(step).await.map_err(|_| OpenError::Closed)?;
            left
        });
        deleting.await.map_err(|_| OpenError::Closed)?
    }
}
