//! Which job has pinned which blob. A pin's name says both that and whether jobs brought the blob.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Mutex, MutexGuard, PoisonError},
};

use aether_core::BlobId;
use aether_mesh::{
    Blobs,
    blobs::{BlobStatus, PinScope, RemoveError},
};

use crate::ids::JobId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Job,
    /// The node had the blob before, so it stays afterwards.
    User,
}

impl Origin {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Job => "aether-job-",
            Self::User => "aether-lent-to-job-",
        }
    }

    fn pin(self, job: JobId) -> String {
        format!("{}{job}", self.prefix())
    }
}

#[derive(Debug)]
pub(super) struct Pins {
    blobs: Blobs,
    index: Mutex<BTreeMap<(BlobId, JobId), Origin>>,
}

impl Pins {
    pub(super) fn read(blobs: Blobs) -> Self {
        let index = blobs.pins().into_iter().filter_map(|pin| {
            [Origin::Job, Origin::User].into_iter().find_map(|origin| {
                Some(((pin.id, pin.name.strip_prefix(origin.prefix())?.parse().ok()?), origin))
            })
        });
        Self { index: Mutex::new(index.collect()), blobs }
    }

    fn index(&self) -> MutexGuard<'_, BTreeMap<(BlobId, JobId), Origin>> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn jobs(&self) -> BTreeSet<JobId> {
        self.index().keys().map(|(_, job)| *job).collect()
    }

    pub(super) fn of(&self, job: JobId) -> BTreeSet<BlobId> {
        self.index().keys().filter(|(_, owner)| *owner == job).map(|(id, _)| *id).collect()
    }

    pub(super) fn has(&self, job: JobId, id: BlobId) -> bool {
        self.index().contains_key(&(id, job))
    }

    /// Pins a blob durably. This blocks.
    pub(super) fn add(&self, job: JobId, id: BlobId) -> io::Result<()> {
        let origin = {
            let mut index = self.index();
            let known = index.range((id, JobId([0; 6]))..).next().filter(|(key, _)| key.0 == id);
            let origin = match (known, self.blobs.status(&id)) {
                (Some((_, origin)), _) => *origin,
                (None, BlobStatus::Complete { .. }) => Origin::User,
                (None, _) => Origin::Job,
            };
            *index.entry((id, job)).or_insert(origin)
        };
        self.blobs.store().pin(id, &origin.pin(job), PinScope::Blob).map_err(io::Error::other)
    }

    /// Unpins a blob, and removes it unless something else needs it. Returns false if it is in use.
    pub(super) async fn release(&self, job: JobId, id: BlobId) -> io::Result<bool> {
        let Some(origin) = self.index().get(&(id, job)).copied() else { return Ok(true) };
        let pin = origin.pin(job);
        self.blobs.unpin(id, &pin).await.map_err(io::Error::other)?;
        if origin == Origin::Job
            && let Err(RemoveError::InUse | RemoveError::File(_)) = self.blobs.remove(id).await
        {
            self.blobs.pin(id, &pin, PinScope::Blob).await.map_err(io::Error::other)?;
            return Ok(false);
        }
        self.index().remove(&(id, job));
        Ok(true)
    }
}
