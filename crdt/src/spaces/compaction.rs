//! Compacting spaces.

use std::collections::BTreeMap;

use aether_core::Protocol as _;
use aether_store::ReadError;
use futures::future::BoxFuture;

use crate::{
    log::proto::{
        compact,
        entry::Run,
        id::{EntryId, FeedId},
        rows::Overlay,
        store::EntryStore,
    },
    replication::{Request, Space, WriteFailed, proto::replica::Input},
};

/// Approximate size of the entries that are rewritten in one commit.
const REWRITTEN_BYTES: usize = 32 << 10;

type Progress = Box<dyn FnMut(CompactProgress) + Send>;

/// The progress of a search for discardable payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactProgress {
    /// Entries processed so far, including evicted ones.
    pub done: u64,
    /// Total number of entries.
    pub of: u64,
}

/// The amount of data that a compaction discards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Entries whose payloads are discarded.
    pub entries: u64,
    /// Total size of those payloads, in bytes.
    pub bytes: u64,
}

/// An error compacting a space.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CompactError {
    /// This node isn't an owner of the space.
    #[error(
        "only an owner can compact a space or make a checkpoint: run this on a node that created \
         the space, or with the recovery words if a person owns it"
    )]
    Owner,
    /// The stored space can't be read, or the space was closed or deleted.
    #[error("failed to read the space from the store")]
    Read(#[from] ReadError),
    /// The entry that discards the payloads can't be written.
    #[error(transparent)]
    Write(#[from] WriteFailed),
    /// The runtime is being shut down.
    #[error("the node has stopped")]
    Closed,
    /// The data folder may be a restored copy, and the space hasn't been synced since. The next
    /// call goes ahead regardless.
    #[error(
        "this node may run on a restored copy, so compacting could bring removed keys back: let it \
         sync with another member first, or, if no other node has the space, compact again"
    )]
    Restored,
}

impl Space {
    /// Erases overwritten and removed values, and deleted documents, from the data folder. This
    /// takes effect on this node, and on every other node once it learns of the compaction. Nodes
    /// that join later aren't sent them. All live values stay, as do other documents and their
    /// histories. This can't be undone: removing a member later doesn't restore values that the
    /// member had overwritten. It also empties the [trash](Self::trash).
    ///
    /// Live values that share an entry with dead ones are written again, so they then have this
    /// node as their author, and watchers are told of their keys. Writes that this node hasn't seen
    /// yet still prevail. In a [shared](crate::Spaces::open_shared)
    /// space, such entries stay whole. A space with [checkpoints](Self::checkpoint) gets one.
    ///
    /// The compaction is recorded durably on this node when the call returns. Payloads are then
    /// dropped incrementally and the store's files are rewritten, which needs disk space for a
    /// second copy of all spaces. [`Status::is_compacting`](crate::Status::is_compacting) is set
    /// until that is done. Call this only occasionally: it reads all payloads and costs a few
    /// lookups per operation, on a blocking thread.
    ///
    /// # Errors
    /// This node isn't an owner, it was [restored](CompactError::Restored) and hasn't synced, or
    /// the disk fails; nothing is discarded then.
    pub async fn compact(
        &self,
        progress: impl FnMut(CompactProgress) + Send + 'static,
    ) -> Result<Compacted, CompactError> {
        self.run_compaction(Box::new(progress), false).await
    }

    /// Returns how much [`compact`](Self::compact) would discard now, without changing anything.
    ///
    /// # Errors
    /// As [`compact`](Self::compact).
    pub async fn compactable(
        &self,
        progress: impl FnMut(CompactProgress) + Send + 'static,
    ) -> Result<Compacted, CompactError> {
        self.run_compaction(Box::new(progress), true).await
    }

    /// Boxed, so that the search is compiled in this crate.
    fn run_compaction(
        &self,
        progress: Progress,
        is_dry_run: bool,
    ) -> BoxFuture<'_, Result<Compacted, CompactError>> {
        Box::pin(async move {
            let owner = self.as_any_owner().await?;
            if !is_dry_run {
                self.unlist_deleted().await?;
                // A failure is among the attachments' warnings, and is retried.
                let _ = self.attachments().sweep().await;
                let _ = self.attachments().empty_trash().await;
            }
            let writer = self.request(|space, reply| Request::Writer { space, reply }).await;
            // If two nodes rewrite at once, removed keys can return.
            let is_sole_owner = self.visit(|replica, _| replica.owns()).await == Some(true);
            let own = writer.flatten().map(|writer| writer.feed).filter(|_| is_sole_owner);
            let mut plan = self.plan_compaction(own, progress).await?;
            if !is_dry_run && plan.has_shared {
                let admitted =
                    self.request(|space, reply| Request::AdmitCompaction { space, reply });
                if !admitted.await.ok_or(CompactError::Closed)? {
                    return Err(CompactError::Restored);
                }
            }
            if !is_dry_run && !plan.mixed.is_empty() {
                self.rewrite(plan.mixed).await?;
                // Only what is dead now may be discarded.
                plan = self.plan_compaction(None, Box::new(|_| {})).await?;
            }
            if plan.stuck > 0 {
                tracing::warn!(
                    space = %self.id(),
                    entries = plan.stuck,
                    "some deleted data can't be compacted yet: write conflicting keys and counters \
                     again, or copy the live data to a new space and delete this one"
                );
            }
            let compact::Discardable { runs, entries, bytes } = plan.found;
            if !is_dry_run {
                owner.discard(runs).await?;
            }
            Ok(Compacted { entries, bytes })
        })
    }

    /// Discards payloads, and has a checkpoint drop their headers if the space has those.
    async fn discard(&self, mut runs: BTreeMap<FeedId, Vec<Run>>) -> Result<(), CompactError> {
        let found = self
            .visit(|replica, _| (replica.uses_checkpoints(), replica.store().undiscarded_gap()));
        let (uses_checkpoints, gap) = found.await.ok_or(CompactError::Closed)?;
        if runs.is_empty() {
            // What a checkpoint has dropped may still be in the files. Any discard erases it.
            runs.extend(gap.map(|(feed, run)| (feed, vec![run])));
        }
        if runs.is_empty() {
            return Ok(());
        }
        self.write(|replica, now, token| replica.handle(now, Input::Discard { token, runs }))
            .await?;
        if uses_checkpoints {
            self.sign_checkpoint().await?;
        }
        Ok(())
    }

    async fn plan_compaction(
        &self,
        rewriter: Option<FeedId>,
        mut progress: Progress,
    ) -> Result<compact::Plan, CompactError> {
        let space = self.clone();
        let plan = move || {
            let snapshot = space.storage().snapshot(space.store().snapshot())?;
            let store = EntryStore::open(Overlay::new(snapshot))?;
            compact::plan(&store, rewriter.as_ref(), |done, of| {
                progress(CompactProgress { done: done.as_number(), of: of.as_number() });
            })
        };
        Ok(aether_task::spawn_blocking(plan).await.map_err(|_| CompactError::Closed)??)
    }

    /// Rewrites the live values of entries, a few at a time, so that other writes go on.
    async fn rewrite(&self, mixed: Vec<(EntryId, usize)>) -> Result<(), WriteFailed> {
        let mut mixed = mixed.into_iter();
        while mixed.len() > 0 {
            let mut entries = Vec::new();
            let mut bytes = 0;
            while bytes < REWRITTEN_BYTES
                && let Some((entry, len)) = mixed.next()
            {
                entries.push(entry);
                bytes += len;
            }
            self.write(move |replica, now, token| replica.rewrite(now, token, &entries)).await?;
        }
        Ok(())
    }
}
