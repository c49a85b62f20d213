//! Large messages, which don't fit in an envelope and are sent as blobs.
//!
//! The publisher stores the encoded message as a blob and publishes a [`Reference`]. Readers pull
//! the blob from the author or from other readers. Both retain it for later readers, up to a byte
//! limit, evicting the oldest first.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

use aether_core::BlobId;
use bytes::Bytes;
use libp2p::PeerId;

use super::proto::reference::Reference;
use crate::blobs::{BlobStatus, BlobStore, Blobs, GetError, PULL_TIMEOUT, PinError, PinScope};

/// The name of the pins that retain large messages.
const PIN: &str = "topic-messages";

/// The cache of large messages that a node serves to readers.
#[derive(Debug)]
pub(crate) struct LargeMessages {
    max_bytes: u64,
    retained: Mutex<Retained>,
}

#[derive(Debug, Default)]
struct Retained {
    /// Oldest first.
    messages: VecDeque<Reference>,
    bytes: u64,
}

impl Retained {
    /// Inserts a message as the newest and returns the evicted ones.
    fn insert(&mut self, reference: Reference, max_bytes: u64) -> Vec<Reference> {
        self.remove(&reference.id);
        self.bytes += reference.size;
        self.messages.push_back(reference);
        let mut evicted = Vec::new();
        while self.bytes > max_bytes
            && self.messages.len() > 1
            && let Some(oldest) = self.messages.pop_front()
        {
            self.bytes -= oldest.size;
            evicted.push(oldest);
        }
        evicted
    }

    fn remove(&mut self, id: &BlobId) {
        let known = self.messages.iter().position(|retained| retained.id == *id);
        if let Some(known) = known.and_then(|at| self.messages.remove(at)) {
            self.bytes -= known.size;
        }
    }

    fn contains(&self, id: &BlobId) -> bool {
        self.messages.iter().any(|retained| retained.id == *id)
    }
}

/// An error pulling a large message.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PullError {
    /// The message exceeds the subscription's [limit](super::Subscription::pull_up_to).
    #[error("message too large: the subscription's limit is {max} bytes")]
    TooLarge {
        /// The limit.
        max: u64,
    },
    /// The blob's size differs from the size that the author claimed.
    #[error("message size differs from the {said} bytes that its author announced")]
    OtherSize {
        /// The claimed size.
        said: u64,
    },
    /// The download timed out.
    #[error("message download timed out after {} seconds", PULL_TIMEOUT.as_secs())]
    Late,
    /// The blob can't be fetched or stored.
    #[error(transparent)]
    Get(#[from] GetError),
}

impl LargeMessages {
    pub(crate) fn new(max_bytes: u64) -> Self {
        Self { max_bytes, retained: Mutex::default() }
    }

    // Nothing panics while holding the lock, so poisoning is ignored.
    fn retained(&self) -> MutexGuard<'_, Retained> {
        self.retained.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores an encoded message durably and returns the reference to publish.
    pub(super) async fn put(&self, blobs: &Blobs, encoded: Bytes) -> Result<Reference, String> {
        let id = BlobId::of(&encoded);
        let reference = Reference { id, size: encoded.len() as u64 };
        let is_user_blob = self.is_user_blob(blobs, &id);
        // Pin before adding, so that the blob can't be evicted between the two steps.
        self.retain(blobs, reference, is_user_blob).await.map_err(|error| error.to_string())?;
        if let Err(error) = blobs.as_cache().add_bytes(encoded).await {
            self.release(blobs, &id).await;
            return Err(error.to_string());
        }
        Ok(reference)
    }

    /// Pulls a large message published by `author`.
    pub(super) async fn pull(
        &self,
        blobs: &Blobs,
        reference: Reference,
        author: PeerId,
    ) -> Result<Bytes, PullError> {
        let Reference { id, size } = reference;
        let is_user_blob = self.is_user_blob(blobs, &id);
        let pulled = tokio::time::timeout(PULL_TIMEOUT, async {
            blobs.get_range(id, 0..size, vec![author]).await?;
            // The size is verified by now.
            let found = match blobs.status(&id) {
                BlobStatus::Complete { size } | BlobStatus::Partial { size, .. } => size,
                BlobStatus::Absent => size,
            };
            if found != size {
                return Err(PullError::OtherSize { said: size });
            }
            Ok(blobs.read(id, 0..size).await?)
        });
        let pulled = pulled.await.unwrap_or(Err(PullError::Late));
        if pulled.is_ok() {
            if let Err(error) = self.retain(blobs, reference, is_user_blob).await {
                tracing::debug!(%error, "failed to keep a downloaded message for other peers");
            }
        } else if !is_user_blob {
            let store = blobs.store().clone();
            let _ = aether_task::spawn_blocking(move || store.remove(&id)).await;
        }
        pulled
    }

    /// Whether the complete blob is already stored for some purpose other than this cache. A
    /// partial blob doesn't count, since it is probably left over from an interrupted download.
    fn is_user_blob(&self, blobs: &Blobs, id: &BlobId) -> bool {
        matches!(blobs.status(id), BlobStatus::Complete { .. }) && !self.retained().contains(id)
    }

    async fn retain(
        &self,
        blobs: &Blobs,
        reference: Reference,
        is_user_blob: bool,
    ) -> Result<(), PinError> {
        if is_user_blob {
            return Ok(());
        }
        let evicted = self.retained().insert(reference, self.max_bytes);
        if let Err(error) = blobs.pin(reference.id, PIN, PinScope::Blob).await {
            self.release(blobs, &reference.id).await;
            return Err(error);
        }
        if !evicted.is_empty() {
            let store = blobs.store().clone();
            let forget = move || evicted.iter().for_each(|evicted| forget(&store, &evicted.id));
            let _ = aether_task::spawn_blocking(forget).await;
        }
        Ok(())
    }

    /// Stops retaining a message.
    async fn release(&self, blobs: &Blobs, id: &BlobId) {
        self.retained().remove(id);
        let (store, id) = (blobs.store().clone(), *id);
        let _ = aether_task::spawn_blocking(move || forget(&store, &id)).await;
    }
}

/// Removes the large messages retained by an earlier run of the node, since the current run hasn't
/// announced them. Blocks for two disk syncs per message.
pub(crate) fn remove_leftovers(store: &BlobStore) {
    for pin in store.pins() {
        if pin.name == PIN {
            forget(store, &pin.id);
        }
    }
}

/// Unpins a message, and removes it unless something else retains it.
fn forget(store: &BlobStore, id: &BlobId) {
    let removed = store.unpin(id, PIN).map_err(|error| error.to_string());
    let removed = removed.and_then(|()| store.remove(id).map_err(|error| error.to_string()));
    if let Err(error) = removed {
        tracing::debug!(blob = %id, error, "failed to remove a large message's blob");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reference(number: u8, size: u64) -> Reference {
        Reference { id: BlobId::from_bytes([number; 32]), size }
    }

    #[test]
    fn the_oldest_go_first() {
        let mut retained = Retained::default();
        assert!(retained.insert(reference(1, 40), 100).is_empty());
        assert!(retained.insert(reference(2, 60), 100).is_empty());
        // A repeated message becomes the newest and counts once.
        assert!(retained.insert(reference(1, 40), 100).is_empty());
        assert_eq!(retained.insert(reference(3, 50), 100), [reference(2, 60)]);
        assert!(retained.contains(&reference(1, 0).id) && !retained.contains(&reference(2, 0).id));
        assert_eq!(retained.insert(reference(4, 60), 100), [reference(1, 40), reference(3, 50)]);
        // The newest message is retained whatever its size, since it is about to be announced.
        assert_eq!(retained.insert(reference(5, 500), 100), [reference(4, 60)]);
        assert_eq!((retained.bytes, retained.messages.len()), (500, 1));
    }
}
