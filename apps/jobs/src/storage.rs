//! The blobs of jobs on one node.
//!
//! A blob is pinned under its job's name *before* it is added or fetched. So the pins list all
//! that jobs have put on this disk, even after a crash, and [`Storage::settle`] can remove it.

mod pins;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_core::{BlobId, Time};
use aether_mesh::{BlobStore, Blobs, Clock, GetError, blobs::BlobStatus};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use self::pins::Pins;
use crate::{
    engine::ReadAt,
    ids::{Blob, JobId},
    proto::Source,
    rpc::{Fate, MAX_FATES},
};

/// How long the blobs of a job that was never submitted are kept after their last use.
const ABANDONED: Duration = Duration::from_secs(600);
/// How often a node asks whether a result is still wanted, and for how many results at once.
const RESULT_INTERVAL: Duration = Duration::from_secs(5);
const RESULTS_AT_ONCE: usize = 4;
/// How long a fetch searches when none of the named holders provides a blob.
const SEARCH: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Storage {
    blobs: Blobs,
    pins: Arc<Pins>,
    clock: Clock,
    jobs: Mutex<BTreeMap<JobId, Usage>>,
}

#[derive(Debug, Default)]
struct Usage {
    /// Holds share this lock, and removal takes it alone.
    lock: Arc<RwLock<()>>,
    /// When a hold was last seen, unless the job was abandoned or this node has restarted.
    used: Option<Time>,
    /// When the job's fate was last learned.
    asked: Option<Time>,
    is_only_result: bool,
}

/// The right to store blobs for a job. While it exists, none of the job's blobs are removed.
#[derive(Clone, Debug)]
pub(crate) struct Hold {
    blobs: Blobs,
    pins: Arc<Pins>,
    job: JobId,
    _lock: Arc<OwnedRwLockReadGuard<()>>,
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    Ok(aether_task::spawn_blocking(work).await?)
}

impl Storage {
    pub(crate) fn open(blobs: &Blobs) -> Self {
        let pins = Arc::new(Pins::read(blobs.as_cache()));
        let jobs = Mutex::new(pins.jobs().into_iter().map(|job| (job, Usage::default())).collect());
        Self { blobs: blobs.look_for(SEARCH), pins, clock: Clock::start(), jobs }
    }

    fn jobs(&self) -> MutexGuard<'_, BTreeMap<JobId, Usage>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn hold(&self, job: JobId) -> Hold {
        let lock = {
            let mut jobs = self.jobs();
            let usage = jobs.entry(job).or_default();
            usage.used = Some(self.clock.now());
            Arc::clone(&usage.lock)
        };
        Hold {
            blobs: self.blobs.clone(),
            pins: Arc::clone(&self.pins),
            job,
            _lock: Arc::new(lock.read_owned().await),
        }
    }

    /// Lets a job's blobs go at once, if it turns out that it was never submitted.
    pub(crate) fn abandon(&self, job: JobId) {
        self.jobs().entry(job).and_modify(|usage| usage.used = None);
    }

    /// Returns the jobs whose fate should be asked for now.
    pub(crate) fn unsettled(&self) -> Vec<JobId> {
        let now = self.clock.now();
        let jobs = self.jobs();
        let mut all: Vec<_> = jobs.iter().collect();
        all.sort_by_key(|(_, usage)| usage.asked);
        let (results, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|(_, usage)| usage.is_only_result);
        let results = results
            .into_iter()
            .filter(|(_, usage)| usage.asked.is_none_or(|at| now.since(at) >= RESULT_INTERVAL));
        results.take(RESULTS_AT_ONCE).chain(others).take(MAX_FATES).map(|(job, _)| *job).collect()
    }

    /// Returns the jobs that have anything here.
    pub(crate) fn all(&self) -> Vec<JobId> {
        self.jobs().keys().copied().collect()
    }

    /// Returns the jobs of which only the result is left.
    pub(crate) fn results(&self) -> Vec<JobId> {
        self.jobs().iter().filter(|(_, usage)| usage.is_only_result).map(|(job, _)| *job).collect()
    }

    /// Whether all of a job's result is stored and pinned.
    pub(crate) async fn keeps(&self, job: JobId, result: Blob) -> bool {
        let is_kept = |id| {
            self.pins.has(job, id) && matches!(self.blobs.status(&id), BlobStatus::Complete { .. })
        };
        is_kept(result.id()) && self.content(Some(result)).await.into_iter().all(is_kept)
    }

    /// Removes what a job no longer needs. What is in use is left for a later call.
    pub(crate) async fn settle(&self, job: JobId, fate: Fate) -> io::Result<()> {
        let now = self.clock.now();
        let (result, lock) = {
            let mut jobs = self.jobs();
            let Some(usage) = jobs.get_mut(&job) else { return Ok(()) };
            usage.asked = Some(now);
            if Arc::strong_count(&usage.lock) > 1 {
                usage.used = usage.used.map(|_| now);
            }
            let result = match fate {
                Fate::Unknown if usage.used.is_none_or(|at| now.since(at) >= ABANDONED) => None,
                Fate::Ended(result) if result.is_none() || !usage.is_only_result => result,
                _ => return Ok(()),
            };
            let Ok(lock) = Arc::clone(&usage.lock).try_write_owned() else { return Ok(()) };
            (result, lock)
        };
        let wanted = self.content(result).await;
        let pinned = self.pins.of(job);
        let mut is_clean = true;
        for id in pinned.difference(&wanted) {
            is_clean &= self.pins.release(job, *id).await?;
        }
        let mut jobs = self.jobs();
        drop(lock);
        let is_idle = |usage: &&mut Usage| is_clean && Arc::strong_count(&usage.lock) == 1;
        if let Some(usage) = jobs.get_mut(&job).filter(is_idle) {
            usage.is_only_result = true;
            if pinned.is_disjoint(&wanted) {
                jobs.remove(&job);
            }
        }
        Ok(())
    }

    /// Returns a collection with its files, if this node has it.
    async fn content(&self, collection: Option<Blob>) -> BTreeSet<BlobId> {
        let Some(id) = collection.as_ref().map(Blob::id) else { return BTreeSet::new() };
        let files = self.blobs.collection(id).await.unwrap_or_default();
        files.iter().map(|(_, file)| file.id).chain([id]).collect()
    }
}

impl Hold {
    pub(crate) fn store(&self) -> &BlobStore {
        self.blobs.store()
    }

    /// Stores what `write` writes as a blob, synced to disk. This blocks.
    pub(crate) fn add<T, E>(
        &self,
        write: impl FnOnce(&mut dyn Write) -> Result<T, E>,
    ) -> io::Result<Result<(Blob, T), E>> {
        let mut content = self.store().create().map_err(io::Error::other)?;
        let value = match write(&mut content) {
            Ok(value) => value,
            Err(error) => return Ok(Err(error)),
        };
        let content = content.finish().map_err(io::Error::other)?;
        self.pins.add(self.job, content.id())?;
        let added = content.add().map_err(io::Error::other)?;
        Ok(Ok((Blob::new(added.id(), added.size()), value)))
    }

    /// Fetches a range of a blob, or else all of it, which is then synced to disk.
    pub(crate) async fn fetch(
        &self,
        source: &Source,
        range: Option<Range<u64>>,
    ) -> Result<(), GetError> {
        let id = source.blob.id();
        let hold = self.clone();
        let pinned = blocking(move || hold.pins.add(hold.job, id)).await.flatten();
        pinned.map_err(|error| GetError::File(error.to_string()))?;
        let holders = source.holders.iter().map(|node| (*node).into());
        match range {
            Some(range) if range.is_empty() => Ok(()),
            Some(range) => self.blobs.get_range(id, range, holders.collect()).await,
            None => holders.fold(self.blobs.get(id), |get, peer| get.from(peer)).await.map(drop),
        }
    }

    /// Returns a blocking reader of the ranges that were fetched.
    pub(crate) fn ranges(&self, blob: Blob) -> impl ReadAt + use<> {
        Ranges(self.store().clone(), blob)
    }
}

struct Ranges(BlobStore, Blob);

impl ReadAt for Ranges {
    fn size(&self) -> u64 {
        self.1.size()
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let read = self.0.read_at(&self.1.id(), offset, buffer).map_err(io::Error::other)?;
        if read == buffer.len() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}
