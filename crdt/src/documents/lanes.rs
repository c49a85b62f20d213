//! Lanes: actor slots that this node leases to editors with their own Automerge, such as web pages.
//!
//! A lane is the same slot in every document of a space, so its holder can create documents
//! offline. Lanes are taken from the highest slot down, the node's own slots from the lowest up.
//!
//! The leases of a feed are a register that is written to that feed, so they last as long as it
//! does. Leases only avoid conflicts. Safety doesn't depend on them, since each change is validated
//! against its actor's earlier ones before it is signed.

mod lasting;

use aether_core::{Domain, wire::Writer};
use aether_task::Spawn as _;

pub use self::lasting::LastingLane;

use super::{
    ChangeError, DocumentError,
    proto::{ActorId, body::Refused},
};
use crate::{
    log::proto::{entry::Collection, id::FeedId},
    maps::{LookupError, Register, WriteError},
    replication::{Request, Space},
};

/// Maximum number of lanes of one feed.
pub(super) const MAX_LEASES: usize = 128;

/// How many of those may be [lasting](LastingLane).
const MAX_LASTING: usize = 96;
/// The number of zero bits at the start of a holder's hash that mark its lease as lasting.
const LASTING_BITS: u32 = 16;

/// A holder's name lets it write in its lane, so only a hash of the name is replicated.
const HOLDER: Domain = Domain::new("aether 2026-12 lane holder v1");

/// The right to write changes that this node signs. See [`Space::lease_lane`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lane {
    pub(super) feed: FeedId,
    pub(super) slot: u8,
}

impl Lane {
    /// Returns the feed and the slot, as [`ActorId::of`] hashes them.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(FeedId::LEN + 1);
        self.feed.write(&mut writer);
        writer.u8(self.slot);
        writer.finish()
    }

    pub(super) fn actor(&self, space: &Space, document: &Collection) -> ActorId {
        ActorId::of(&space.id(), document, &self.feed, self.slot)
    }
}

/// An error leasing a lane or writing in it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LaneError {
    /// The holder has no lease, or it has ended.
    #[error("this holder has no lane: lease one, and write the changes again as its actor")]
    NotLeased,
    /// The node's own edits or drafts of this document have reached the lane's slot.
    #[error("this node has used up its actors for the document: renew it, or continue with a copy")]
    Exhausted,
    /// The feed has given out all its lasting leases.
    #[error("no lasting lane is left: write in a free lane")]
    AllLeased,
    /// The lane is another user's or another node's.
    #[error("this is not a lane of this user: write the changes again in one that is")]
    Foreign,
    /// A returned change is not one that this node gave a receipt for.
    #[error("no receipt of this node proves these changes: their authors must send them")]
    Unproven,
    /// A change is invalid. The changes before it were written.
    #[error("change {index} was refused")]
    Refused {
        /// The change's position among those submitted.
        index: usize,
        /// The rule that it breaks.
        source: Refused,
    },
    /// The lease can't be stored.
    #[error(transparent)]
    Lease(#[from] WriteError),
    /// The document can't be opened, or the changes can't be stored.
    #[error(transparent)]
    Change(#[from] ChangeError),
}

impl From<DocumentError> for LaneError {
    fn from(error: DocumentError) -> Self {
        Self::Change(error.into())
    }
}

/// The leases of one feed, oldest first: a slot and the hash of its holder.
pub(super) struct Leases(Vec<(u8, u64)>);

/// Returns the name of the register that has a feed's leases.
pub(crate) fn leases_name(feed: &FeedId) -> String {
    let author = aether_mesh::identity::peer_id(&feed.author);
    format!("aether lanes v1 {author} {}", feed.incarnation)
}

impl Leases {
    fn register(space: &Space, feed: &FeedId) -> Register<Vec<(u8, u64)>> {
        space.register(&leases_name(feed))
    }

    /// Reads the leases. Blocks on the disk.
    pub(super) fn read(space: &Space, feed: &FeedId) -> Result<Self, DocumentError> {
        let mut leases = match Self::register(space, feed).get() {
            Ok(leases) => leases.unwrap_or_default(),
            Err(LookupError::Left) => return Err(DocumentError::Left),
            Err(LookupError::Store(error)) => return Err(error.into()),
            Err(LookupError::Decode { .. } | LookupError::Key) => Vec::new(),
        };
        // Any writer of the space can overwrite the register.
        leases.retain(|(slot, _)| usize::from(u8::MAX - slot) < MAX_LEASES);
        leases.truncate(MAX_LEASES);
        Ok(Self(leases))
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = u8> {
        self.0.iter().map(|(slot, _)| *slot)
    }

    pub(super) fn slot_of(&self, holder: &str) -> Option<u8> {
        self.find(digest(holder))
    }

    fn find(&self, holder: u64) -> Option<u8> {
        self.0.iter().find(|(_, other)| *other == holder).map(|(slot, _)| *slot)
    }

    /// Leases the highest free slot, or else the one that was leased first and isn't lasting.
    fn add(&mut self, holder: u64) -> Result<u8, LaneError> {
        let is_lasting = |holder: u64| holder.leading_zeros() >= LASTING_BITS;
        let lasting = self.0.iter().filter(|(_, other)| is_lasting(*other));
        if is_lasting(holder) && (lasting.count() >= MAX_LASTING || self.0.len() == MAX_LEASES) {
            return Err(LaneError::AllLeased);
        }
        let mut all = (0..=u8::MAX).rev().take(MAX_LEASES);
        let free = all.find(|slot| self.slots().all(|taken| taken != *slot));
        let oldest = self.0.iter().position(|(_, other)| !is_lasting(*other));
        let slot = free.unwrap_or_else(|| self.0.remove(oldest.unwrap_or(0)).0);
        self.0.push((slot, holder));
        Ok(slot)
    }
}

fn digest(holder: &str) -> u64 {
    let hash = HOLDER.hash(holder.as_bytes());
    u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

/// Returns the feed that this node writes to.
pub(super) async fn own_feed(space: &Space) -> Result<FeedId, DocumentError> {
    let writer = space.request(|space, reply| Request::Writer { space, reply }).await;
    Ok(writer.ok_or(DocumentError::Closed)?.ok_or(DocumentError::Left)?.feed)
}

impl Space {
    /// Leases a lane to an editor that has its own Automerge, so that it can
    /// [submit](super::Document::submit) changes to any document of the space. `holder` is a random
    /// name that the editor keeps. The lease is durable on return, and asking again returns it.
    ///
    /// A lease ends when this node starts a new feed, as after a restore, or once it is the oldest
    /// of 128. The holder must then lease again, and rewrite the changes that the document lacks.
    /// A [`LastingLane`] avoids that.
    /// Each lane lowers the limit of [drafts](super::Draft) by one.
    ///
    /// # Errors
    /// This node can't write to the space.
    #[doc(hidden)]
    pub async fn lease_lane(&self, holder: &str) -> Result<Lane, LaneError> {
        self.lease(digest(holder)).await
    }

    async fn lease(&self, holder: u64) -> Result<Lane, LaneError> {
        let space = self.clone();
        // In a task, so that the lock is held until the write is visible even if the caller leaves.
        let leasing = self.runtime().spawn_task(async move {
            let _guard = space.leasing().lock().await;
            let feed = own_feed(&space).await?;
            let reader = space.clone();
            let read = aether_task::spawn_blocking(move || Leases::read(&reader, &feed));
            let mut leases = read.await.map_err(|_| DocumentError::Closed)??;
            if let Some(slot) = leases.find(holder) {
                return Ok(Lane { feed, slot });
            }
            let slot = leases.add(holder)?;
            Leases::register(&space, &feed).set(&leases.0).await?;
            Ok(Lane { feed, slot })
        });
        leasing.await.map_err(|_| DocumentError::Closed)?
    }
}
