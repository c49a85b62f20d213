//! Compacting spaces.

use aether_store::ReadError;
use futures::future::BoxFuture;

use crate::{
    log::proto::{compact, rows::Overlay, space::Role, store::EntryStore},
    replication::{Request, Space, WriteFailed},
};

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
    #[error("only an owner can compact a space: run this on a node that created the space")]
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
}

impl Space {
    /// Discards the payloads of all entries whose values were overwritten or removed. This takes
    /// effect on this node, and on every other node once it learns of the compaction. Nodes that
    /// join later aren't sent those payloads. The readable state is unchanged everywhere, as are
    /// documents and their histories; [`compact`] has the rules. This can't be undone: removing a
    /// member later doesn't restore values that the member had overwritten.
    ///
    /// The compaction is recorded durably on this node when the call returns. Payloads are then
    /// dropped incrementally and the store's files are merged, which needs disk space for a second
    /// copy of the remaining data. Other nodes do the same. Call this only occasionally: it reads
    /// all payloads and costs one lookup per operation, on a blocking thread.
    ///
    /// # Errors
    /// This node isn't an owner, or the disk fails; nothing is discarded then.
    pub async fn compact(
        &self,
        progress: impl FnMut(CompactProgress) + Send + 'static,
    ) -> Result<Compacted, CompactError> {
        let found = self.find_dead(Box::new(progress)).await?;
        let compacted = Compacted { entries: found.entries, bytes: found.bytes };
        if found.entries > 0 {
            let runs = found.runs;
            let written = self.request(|space, reply| Request::Discard { space, runs, reply });
            written.await.unwrap_or(Err(WriteFailed::Closed))?;
        }
        Ok(compacted)
    }

    /// Returns how much [`compact`](Self::compact) would discard now, without changing anything.
    ///
    /// # Errors
    /// As [`compact`](Self::compact).
    pub async fn compactable(
        &self,
        progress: impl FnMut(CompactProgress) + Send + 'static,
    ) -> Result<Compacted, CompactError> {
        let found = self.find_dead(Box::new(progress)).await?;
        Ok(Compacted { entries: found.entries, bytes: found.bytes })
    }

    /// Boxed, so that the search is compiled in this crate.
    fn find_dead(
        &self,
        mut progress: Box<dyn FnMut(CompactProgress) + Send>,
    ) -> BoxFuture<'_, Result<compact::Discardable, CompactError>> {
        Box::pin(async move {
            let role = self.request(|space, reply| Request::OwnRole { space, reply });
            match role.await.ok_or(CompactError::Closed)? {
                Some(Role::Owner) => {}
                _ if self.storage().is_left() => return Err(WriteFailed::Left.into()),
                _ => return Err(CompactError::Owner),
            }
            let space = self.clone();
            let find = move || {
                let snapshot = space.storage().snapshot(space.store().snapshot())?;
                let store = EntryStore::open(Overlay::new(snapshot))?;
                compact::find(&store, |done, of| {
                    progress(CompactProgress { done: done.as_number(), of: of.as_number() });
                })
            };
            let found = tokio::task::spawn_blocking(find).await;
            Ok(found.map_err(|_| CompactError::Closed)??)
        })
    }
}
