//! Making [checkpoints](crate::proto::checkpoint), unasked or on request, and saying what a space
//! holds.
//!
//! An unasked checkpoint spares the newest 2 MiB of entries, unless they are older than an hour. In
//! the spaces of clusters, sites and apps, whose key all members have, any member makes one.

use std::{
    sync::{Arc, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use aether_core::SecretKey;
use aether_store::ReadError;
use aether_task::Spawn as _;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::CompactError;
use crate::{
    log::proto::{
        checkpoint::{Selection, Survey, select},
        rows::{Base, Overlay, Scanned},
        store::EntryStore,
        time::Wall,
    },
    partitioned,
    replication::{
        ChangedSpaces, DriverHandle, Request, Space, SpaceSnapshot, WriteFailed,
        proto::replica::WriteError, wall,
    },
};

/// The pause before a survey, which lets a burst of writes or a join end first.
const PAUSE: Duration = Duration::from_secs(1);
/// The size up to which a space is surveyed whenever a user asks.
const SMALL_BYTES: u64 = 1 << 20;
/// How often a checkpoint is selected anew if another has come between.
const MAX_TRIES: usize = 3;

/// The bytes of a space's entries on this node, without attachments and before the store's
/// compression. In a space above 1 MiB, the latest writes all count as live.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Footprint {
    /// The entries that the present state depends on.
    pub live: u64,
    /// The entries that it no longer depends on, which a checkpoint or compaction drops.
    pub dead: u64,
    /// The [trash](Space::trash): revoked entries, and the dead ones of a private space.
    pub trashed: u64,
    /// Whether the space has checkpoints, or will have when one pays.
    pub has_checkpoints: bool,
}

impl Footprint {
    /// Whether a checkpoint would at least halve the space, and free more than 1 MiB.
    pub const fn is_mostly_dead(&self) -> bool {
        self.dead > self.live && self.dead > SMALL_BYTES
    }
}

impl Space {
    /// Returns how many bytes of the space are live, dead and in the trash. Contacts no peer, and
    /// reads at most about 1 MiB.
    ///
    /// # Errors
    /// The node has stopped, the space was closed or deleted, or the store can't be read.
    pub async fn footprint(&self) -> Result<Footprint, CompactError> {
        self.read_footprint().await
    }

    /// Makes a checkpoint now: all nodes drop the overwritten and removed values, with the entries
    /// that held them. From now on, owners make further ones whenever that halves the space, as
    /// they do in every new space. Returns once it is durable on this node. Values and their
    /// authors stay as they are, and nodes that are away lose no write.
    ///
    /// The store frees the disk space over time. To erase data for sure, [compact](Self::compact)
    /// the space. A private space keeps its trash, so only its compactions make checkpoints.
    /// In the space of a partitioned map, this lets the members make them for the partitions.
    ///
    /// # Errors
    /// This node isn't an owner, or the disk fails.
    pub async fn checkpoint(&self) -> Result<(), CompactError> {
        self.run_checkpoint().await
    }

    /// Boxed, as the next is, so that the survey is compiled in this crate.
    fn read_footprint(&self) -> BoxFuture<'_, Result<Footprint, CompactError>> {
        Box::pin(async {
            let found = self.visit(|replica, _| {
                let trashed = replica.store().trash().bytes();
                (replica.survey(), replica.synced(), trashed, replica.uses_checkpoints())
            });
            let (mut survey, last, trashed, has_checkpoints) =
                found.await.ok_or_else(|| self.gone())?;
            if survey.live + survey.dead <= SMALL_BYTES {
                let known = *self.small_survey();
                survey = match known.filter(|known| known.at == last) {
                    Some(known) => known,
                    None => self.select(None).await?.survey(),
                };
                *self.small_survey() = Some(survey);
            }
            let Survey { live, dead, .. } = survey;
            Ok(match self.genesis().is_private() {
                true => Footprint { live, dead: 0, trashed: trashed + dead, has_checkpoints },
                false => Footprint { live, dead, trashed, has_checkpoints },
            })
        })
    }

    fn run_checkpoint(&self) -> BoxFuture<'_, Result<(), CompactError>> {
        Box::pin(async {
            let owner = self.as_any_owner().await?;
            self.enable_checkpoints().await;
            if self.is_partitioned() {
                partitioned::share_owner_key(self).await?;
            }
            if self.genesis().is_private() {
                // An empty write waits for the disk.
                return Ok(self.edit(Vec::new()).await.map(drop)?);
            }
            owner.sign_checkpoint().await
        })
    }

    fn small_survey(&self) -> MutexGuard<'_, Option<Survey>> {
        self.shared().small_survey.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn gone(&self) -> CompactError {
        if self.is_left() { WriteFailed::Left.into() } else { CompactError::Closed }
    }

    /// Returns a handle that signs as an owner, with the shared key if this node has no other.
    pub(super) async fn as_any_owner(&self) -> Result<Self, CompactError> {
        let keys = self.visit(|replica, _| (replica.owns(), replica.shared_key().cloned()));
        match keys.await.ok_or_else(|| self.gone())? {
            _ if self.is_left() => Err(self.gone()),
            (true, _) => Ok(self.clone()),
            (false, Some(key)) => Ok(self.with_owner(key)),
            (false, None) => Err(CompactError::Owner),
        }
    }

    pub(crate) async fn enable_checkpoints(&self) {
        self.visit(|replica, now| replica.enable_checkpoints(now)).await;
    }

    /// Lets this node make checkpoints with a key that all members have. A space of which it has
    /// nothing yet counts as new.
    pub(crate) async fn share_ownership(&self, key: SecretKey) {
        let shared = self.visit(|replica, now| {
            if replica.shared_key().is_none() && replica.rows().is_empty() {
                replica.enable_checkpoints(now);
            }
            replica.share_ownership(now, key);
        });
        shared.await;
    }

    /// Signs a checkpoint that spares nothing.
    pub(super) async fn sign_checkpoint(&self) -> Result<(), CompactError> {
        let mut signed = Ok(());
        for _ in 0..MAX_TRIES {
            signed = self.sign(self.select(None).await?).await;
            if signed != Err(WriteError::Checkpoint.into()) {
                break;
            }
        }
        Ok(signed?)
    }

    async fn sign(&self, selection: Selection) -> Result<(), WriteFailed> {
        let dropped = selection.dropped();
        self.write(|replica, now, token| replica.checkpoint(now, token, selection)).await?;
        *self.small_survey() = None;
        tracing::debug!(space = %self.id(), dropped, "made a checkpoint");
        Ok(())
    }

    /// Reads the space on a blocking thread, which ends if the future is dropped.
    async fn select(&self, now: Option<Wall>) -> Result<Selection, CompactError> {
        let stop = CancellationToken::new();
        let _guard = stop.clone().drop_guard();
        let snapshot = self.storage().snapshot(self.store().snapshot())?;
        let read =
            move || select(&EntryStore::open(Overlay::new(Stoppable { snapshot, stop }))?, now);
        Ok(aether_task::spawn_blocking(read).await.map_err(|_| CompactError::Closed)??)
    }

    /// Surveys the space if that is due, and signs a checkpoint if that pays.
    async fn maintain_checkpoints(&self) -> Result<(), CompactError> {
        let is_due = self.visit(|replica, _| {
            let is_behind = replica.sync_peers().any(|peer| peer.is_ahead);
            let is_due = replica.needs_survey() && (replica.owns() || !is_behind);
            if is_due {
                replica.begin_survey();
            }
            is_due
        });
        if is_due.await != Some(true) {
            return Ok(());
        }
        let selection = match self.select(Some(wall())).await {
            Ok(selection) => selection,
            Err(error) => {
                self.visit(|replica, now| replica.skip_survey(now)).await;
                return Err(error);
            }
        };
        *self.small_survey() = None;
        let paying = self.visit(|replica, now| {
            replica.note_selection(now, &selection);
            replica.should_sign(&selection).then_some(selection)
        });
        match paying.await.flatten() {
            Some(selection) => Ok(self.sign(selection).await?),
            None => Ok(()),
        }
    }
}

/// Starts the task that looks after all spaces. It keeps the driver running only while it works.
pub(super) fn start(driver: &Arc<DriverHandle>) {
    let node = driver.node.beside();
    let dropped = driver.dropped.clone();
    let maintaining = maintain(Arc::downgrade(driver), Arc::clone(&driver.unsurveyed));
    driver.runtime.spawn_task(async move {
        tokio::select! {
            () = maintaining => {}
            () = dropped.cancelled() => {}
            () = node.stopping() => {}
        }
    });
}

async fn maintain(driver: Weak<DriverHandle>, unsurveyed: Arc<ChangedSpaces>) {
    loop {
        unsurveyed.wake.notified().await;
        tokio::time::sleep(PAUSE).await;
        let spaces = unsurveyed.take();
        let Some(driver) = driver.upgrade() else { return };
        let Ok(due) = driver.request(|reply| Request::Select { spaces, reply }).await else {
            return;
        };
        for opened in due {
            let space = Space::new(Arc::clone(&driver), opened);
            if let Err(error) = space.maintain_checkpoints().await {
                tracing::debug!(space = %space.id(), %error, "failed to make a checkpoint");
            }
        }
    }
}

/// A snapshot whose lookups fail once nobody waits for them.
struct Stoppable {
    snapshot: SpaceSnapshot,
    stop: CancellationToken,
}

impl Base for Stoppable {
    type Error = ReadError;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        if self.stop.is_cancelled() {
            return Err(ReadError::Closed { keyspace: "spaces".to_owned() });
        }
        self.snapshot.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        below: Option<&[u8]>,
    ) -> impl Iterator<Item = Scanned<Self>> + use<'_> {
        self.snapshot.scan(from, below)
    }
}
