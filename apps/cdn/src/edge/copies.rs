//! Keeping a copy of the site's published files at this edge.
//!
//! Every edge fetches and pins the whole folder if it fits its quota, and fetches again what it
//! loses. So a copy that is lost with its edge is replaced as soon as another edge joins. While a
//! folder is being published, edges hold it beside the one that they serve. Otherwise they hold the
//! previous version, if there is room. Older ones are deleted.
//!
//! An edge without a whole copy fetches files as visitors ask for them. It tries that by itself,
//! since another edge's word that it holds the files doesn't show that they arrive.
//! Every few seconds it asks for the largest file that it lacks. It has the obstacle
//! `missing_files` if nothing arrives within four seconds, or if that file alone exceeds the quota.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use aether_core::BlobId;
use aether_mesh::{
    Blobs, GetError, PeerId,
    blobs::{BlobStatus, GROUP},
};
use aether_task::JoinSet;
use serde::{Deserialize, Serialize};
use tokio::{
    task::AbortHandle,
    time::{sleep, timeout},
};

use super::{Edge, Source, pins::Sweeper, state::State};
use crate::clock::instant;

/// How long an edge looks for a node that has a file, before it gives up.
pub(super) const SEARCH_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a folder is held for an edge that has stopped publishing it.
const LEASE: Duration = Duration::from_secs(60);
/// Interval at which a copy is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Delay before a failed download is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The time within which an edge must get the first bytes of a file that it lacks.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// How an edge's copy of a folder stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum CopyState {
    Fetching,
    /// All files are synced to the disk, and pinned.
    Held,
    /// The folder doesn't fit the quota for blobs.
    TooLarge,
    /// No reachable node has some of the files.
    Unavailable,
    /// The disk refuses the files.
    #[serde(other)]
    Unwritable,
}

impl From<GetError> for CopyState {
    fn from(error: GetError) -> Self {
        tracing::debug!(%error, "failed to fetch the site's files");
        match error {
            GetError::Store | GetError::File(_) => Self::Unwritable,
            _ => Self::Unavailable,
        }
    }
}

/// The folders that this edge holds or fetches.
#[derive(Default)]
pub(super) struct Copies {
    states: BTreeMap<BlobId, CopyState>,
    /// The folders whose last probe has failed.
    stalled: BTreeSet<BlobId>,
    /// The folder that each edge is publishing, and when it last asked for it.
    announced: BTreeMap<PeerId, (BlobId, Instant)>,
}

impl Copies {
    pub(super) fn of(&self, id: &str) -> CopyState {
        let state = id.parse().ok().and_then(|root| self.states.get(&root));
        state.copied().unwrap_or(CopyState::Fetching)
    }

    /// Whether a visitor would wait in vain for a file that this edge lacks.
    pub(super) fn is_stalled(&self, id: &str) -> bool {
        id.parse().is_ok_and(|root| self.stalled.contains(&root))
    }
}

fn root_of(source: &Source) -> Option<BlobId> {
    let Source::Files(id) = source else { return None };
    id.parse().ok()
}

impl State {
    fn served_folder(&self) -> Option<BlobId> {
        root_of(&self.source.as_ref()?.0)
    }

    /// Whether the served folder, if there is one, is here, and no other is being published.
    fn is_settled(&self) -> bool {
        let served = self.served_folder();
        served.is_none_or(|root| self.copies.states.get(&root) == Some(&CopyState::Held))
            && self.copies.announced.is_empty()
    }

    fn wanted_folders(&mut self, now: Instant) -> BTreeSet<BlobId> {
        let (served, previous) = (self.served_folder(), self.previous_source().and_then(root_of));
        // Once a folder is served, its announcement has done its job.
        self.copies
            .announced
            .retain(|_, (root, asked)| now < *asked + LEASE && Some(*root) != served);
        let announced = self.copies.announced.values().map(|(root, _)| *root);
        announced.chain(served).chain(previous.filter(|_| self.is_settled())).collect()
    }
}

impl Edge {
    /// Starts or goes on to fetch a folder that `publisher` is about to make the site's source.
    pub(super) fn hold(&self, publisher: PeerId, root: BlobId) -> CopyState {
        let copies = &mut self.state().copies;
        let before = copies.announced.insert(publisher, (root, instant()));
        if before.is_none_or(|(known, _)| known != root) {
            // An earlier failure says nothing about this attempt.
            copies.states.retain(|known, state| *known != root || *state == CopyState::Held);
            self.inner.updates.send_replace(());
        }
        copies.states.get(&root).copied().unwrap_or(CopyState::Fetching)
    }

    /// Keeps copies of the wanted folders and releases the others, for as long as this edge runs.
    pub(super) async fn keep_copies(self) {
        let mut updates = self.inner.updates.subscribe();
        let mut tasks = JoinSet::new();
        let mut running = BTreeMap::<BlobId, AbortHandle>::new();
        let mut sweeper = Sweeper::new(self.inner.pins.clone());
        loop {
            let (wanted, is_settled) = {
                let mut state = self.state();
                let wanted = state.wanted_folders(instant());
                state.copies.stalled.retain(|root| wanted.contains(root));
                let states = &mut state.copies.states;
                states.retain(|root, _| wanted.contains(root));
                running.retain(|root, task| {
                    let is_current = states.contains_key(root);
                    if !is_current {
                        task.abort();
                    }
                    is_current
                });
                for root in &wanted {
                    states.entry(*root).or_insert(CopyState::Fetching);
                }
                (wanted, state.is_settled())
            };
            while tasks.try_join_next().is_some() {}
            sweeper.unpin_except(&wanted).await;
            // Only now, so that a new folder has the room of those that were released.
            for root in &wanted {
                running.entry(*root).or_insert_with(|| tasks.spawn(self.clone().keep_copy(*root)));
            }
            if is_settled {
                sweeper.delete_except(&wanted).await;
            }
            // Can't fail: `self` owns the sender.
            let _ = updates.changed().await;
        }
    }

    async fn keep_copy(self, root: BlobId) {
        tokio::join!(self.keep_fetching(root), self.keep_probing(root));
    }

    async fn keep_probing(&self, root: BlobId) {
        let blobs = self.inner.node.blobs().within(root);
        loop {
            let copy = self.state().copies.states.get(&root).copied();
            let has_passed = copy == Some(CopyState::Held)
                || timeout(PROBE_TIMEOUT, probe(&blobs, root)).await.is_ok_and(|got| got.is_ok());
            let is_news = match has_passed {
                true => self.state().copies.stalled.remove(&root),
                false => self.state().copies.stalled.insert(root),
            };
            if is_news {
                self.wake();
            }
            let has_settled = has_passed && copy == Some(CopyState::TooLarge);
            sleep(if has_settled { CHECK_INTERVAL } else { RETRY_INTERVAL }).await;
        }
    }

    async fn keep_fetching(&self, root: BlobId) {
        loop {
            let state = self.fetch_copy(root).await.err().unwrap_or(CopyState::Held);
            self.set_copy(root, state);
            let has_settled = matches!(state, CopyState::Held | CopyState::TooLarge);
            sleep(if has_settled { CHECK_INTERVAL } else { RETRY_INTERVAL }).await;
        }
    }

    fn set_copy(&self, root: BlobId, new: CopyState) {
        let mut state = self.state();
        if let Some(known) = state.copies.states.get_mut(&root).filter(|known| **known != new) {
            *known = new;
            self.inner.updates.send_replace(());
            self.wake();
        }
    }

    /// Pins a folder, and fetches what is missing of it.
    async fn fetch_copy(&self, root: BlobId) -> Result<(), CopyState> {
        let blobs = self.inner.node.blobs().look_for(SEARCH_TIMEOUT);
        let download = || {
            let state = self.state();
            let publishers = state.copies.announced.iter().filter(|(_, (id, _))| *id == root);
            let publishers = publishers.map(|(peer, _)| *peer);
            let id = root.to_string();
            let holders = state.roster.holders(&id).chain(publishers);
            let holders = holders.filter(|peer| *peer != self.inner.node.id());
            holders.fold(blobs.get(root), |download, peer| download.from(peer))
        };
        if !is_complete(&blobs, &root) {
            self.note_loss(root);
            download().await?;
        }
        let list = blobs.collection(root).await.map_err(|_| CopyState::Unavailable)?;
        let missing = list.iter().filter(|(_, file)| !is_complete(&blobs, &file.id));
        let missing: BTreeMap<_, _> = missing.map(|(_, file)| (file.id, file.size)).collect();
        if !missing.is_empty() {
            self.note_loss(root);
            let is_pinned = self.inner.pins.folders().contains(&root);
            if !is_pinned && !fits(&blobs, missing.values().copied()) {
                return Err(CopyState::TooLarge);
            }
        }
        self.inner.pins.pin(root).await.map_err(|_| CopyState::Unwritable)?;
        download().with_content().await?;
        Ok(())
    }

    fn note_loss(&self, root: BlobId) {
        if self.state().copies.states.get(&root) == Some(&CopyState::Held) {
            tracing::warn!(%root, "published files are missing or damaged: fetching them again");
            self.set_copy(root, CopyState::Fetching);
        }
    }
}

/// Reads a byte that this edge lacks of a folder, in the way of a visitor's request.
async fn probe(blobs: &Blobs, root: BlobId) -> Result<(), CopyState> {
    blobs.get(root).await?;
    let list = blobs.collection(root).await.map_err(|_| CopyState::Unavailable)?;
    let files = list.iter().map(|(_, file)| file).filter(|file| !is_complete(blobs, &file.id));
    // The largest also shows whether each file fits the quota.
    let Some(file) = files.max_by_key(|file| file.size) else { return Ok(()) };
    let held = match blobs.status(&file.id) {
        BlobStatus::Partial { held, .. } => held,
        _ => Vec::new(),
    };
    let gap = held.first().filter(|run| run.start == 0).map_or(0, |run| run.end * GROUP);
    blobs.read(file.id, gap..gap + 1).await?;
    Ok(())
}

fn is_complete(blobs: &Blobs, id: &BlobId) -> bool {
    matches!(blobs.status(id), BlobStatus::Complete { .. })
}

/// Whether files of these sizes can be pinned, with a tenth of the quota left for other blobs.
fn fits(blobs: &Blobs, sizes: impl Iterator<Item = u64>) -> bool {
    const BLOCK: u64 = 4096;
    let store = blobs.store();
    let needed = sizes.map(|size| size.saturating_add(BLOCK)).fold(0, u64::saturating_add);
    store.kept().saturating_add(needed) <= store.quota() / 10 * 9
}
