//! The trash of a space: listing what it has lost, and bringing that back.

mod reading;

use std::{
    error::Error,
    time::{Duration, SystemTime},
};

use aether_core::PublicKey;
use aether_mesh::{PeerId, identity};
use aether_store::ReadError;
use futures::future::BoxFuture;

use self::reading::{Lost, RESTORED};
use crate::{
    documents::{ChangeError, restoring::Outcome},
    log::proto::{
        directory,
        id::EntryId,
        map::{Action, Edit},
        store::losses::Selection,
        time::Wall,
    },
    replication::{
        Space, WriteFailed,
        proto::replica::{Replica, RevokedChain},
    },
};

/// The number of values that are restored in one commit.
const BATCH: usize = 64;
/// How long a restoration waits for revoked writes to arrive, and how often it looks.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(50);

/// What a [`TrashItem`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TrashKind {
    /// A value of a map, set, counter or register.
    Value,
    /// An attachment.
    File,
    /// A deleted document.
    Document,
    /// Writes of one device that its removal has revoked.
    Revoked,
}

/// Something that a space has lost, and can get back.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TrashItem {
    /// What [`Trash::restore`] takes. It is the same on all nodes.
    pub id: String,
    /// What it is.
    pub kind: TrashKind,
    /// A value's map. That is the id in hexadecimal for a collection whose name isn't listed.
    pub collection: Option<String>,
    /// The key, or the name of the file or document. Revoked writes have none.
    pub name: String,
    /// The bytes of a value or file, or the number of revoked writes.
    pub size: u64,
    /// Whether another value or file took its place.
    pub is_replaced: bool,
    /// The node that deleted or replaced it, or whose writes were revoked.
    pub device: PeerId,
    /// When, by that node's clock.
    pub time: SystemTime,
    /// For revoked writes that this node lacks: the connected node that says that it has them.
    pub holder: Option<PeerId>,
}

/// What a restoration has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The number of values that are back.
    pub values: u64,
    /// The number of files that are back.
    pub files: u64,
    /// The documents that got their content back.
    pub documents: Vec<String>,
    /// The number of revoked writes that count again, once their holder has sent them.
    pub revoked: u64,
    /// The keys and names that were left as they are, because another node has written them since.
    pub overwritten: Vec<String>,
    /// The documents that were left as they are, because the device began them in that time.
    pub recent: Vec<String>,
    /// The files whose content is on no running node. They may be restored later.
    pub unavailable: Vec<String>,
}

/// An error reading or restoring from the trash. What was restored until then stays.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrashError {
    /// The trash has no item with this id.
    #[error("the trash has no item {0:?}: see `aether space trash`")]
    NotFound(String),
    /// The id is no node's.
    #[error("invalid device id {0}: it contains no Ed25519 key")]
    Device(PeerId),
    /// The store can't be read, or the space was closed or deleted.
    #[error("failed to read the space from the store")]
    Read(#[from] ReadError),
    /// This node can't write to the space, or has stopped.
    #[error(transparent)]
    Write(#[from] WriteFailed),
    /// A document or an attachment can't be read or written.
    #[error("failed to restore a document or an attachment")]
    Content(#[source] Box<dyn Error + Send + Sync>),
}

type Result<T> = std::result::Result<T, TrashError>;

impl Space {
    /// Returns the trash of this space.
    pub fn trash(&self) -> Trash {
        Trash { space: self.clone(), device: None, since: SystemTime::UNIX_EPOCH }
    }
}

/// What a space has lost, as far as this node knows.
///
/// **Guarantees.** Deleted and replaced values and documents stay until a private space is
/// [compacted](Space::compact), and in other spaces until the next [checkpoint](Space::checkpoint).
/// In a private space their files stay for 30 days from when a node saw the loss. So do writes that
/// a [removal](Space::remove) has revoked, in any space. Restoring is an ordinary write: it is
/// durable on this node when the call returns, and what it replaces goes to the trash in turn.
///
/// All but [`revoked`](Self::revoked) read the whole space, on a blocking thread.
#[derive(Clone, Debug)]
pub struct Trash {
    space: Space,
    device: Option<PeerId>,
    since: SystemTime,
}

impl Trash {
    /// Returns a handle that lists only what one node did.
    #[must_use]
    pub fn of(self, device: PeerId) -> Self {
        Self { device: Some(device), ..self }
    }

    /// Returns a handle that lists only what happened since a time, by its author's clock.
    #[must_use]
    pub fn since(self, since: SystemTime) -> Self {
        Self { since, ..self }
    }

    /// Lists up to `limit` items, the latest first. Revoked writes come before all others.
    pub fn list(&self, limit: usize) -> BoxFuture<'_, Result<Vec<TrashItem>>> {
        Box::pin(async move {
            let mut items = self.revoked().await?;
            let selection = self.selection()?;
            items.extend(self.read(move |reader| reader.list(selection, limit)).await?);
            items.truncate(limit);
            Ok(items)
        })
    }

    /// Lists the revoked writes that this node or a connected one has.
    pub fn revoked(&self) -> BoxFuture<'_, Result<Vec<TrashItem>>> {
        Box::pin(async move {
            let Selection { device, since } = self.selection()?;
            let is_selected = |chain: &&RevokedChain| {
                chain.time >= since && device.is_none_or(|key| key == chain.tip.entry.feed.author)
            };
            Ok(self.chains().await?.iter().filter(is_selected).map(reading::of_chain).collect())
        })
    }

    /// Restores one item. A value or file replaces what its name has now. A document returns under
    /// its name, or as `NAME (restored)` if that is taken. For revoked writes that another node
    /// has, the call waits up to 30 seconds.
    pub fn restore<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<Restored>> {
        Box::pin(async move {
            let id = id.trim().to_lowercase();
            let mut chains = self.chains().await?.into_iter();
            if let Some(chain) = chains.find(|chain| reading::of_chain(chain).id == id) {
                let tips = vec![chain.tip];
                self.space.write(move |replica, now, token| replica.keep(now, token, tips)).await?;
                // They count whenever they arrive.
                let _ = tokio::time::timeout(PATIENCE, self.arrival(chain.tip.entry)).await;
                return Ok(Restored { revoked: chain.entries, ..Restored::default() });
            }
            self.write(self.read(move |reader| reader.find(id)).await?, None).await
        })
    }

    /// Undoes what a device has deleted, replaced or edited since a time, by its own clock.
    ///
    /// Each key and file gets back what it had before, or else the first value that the device gave
    /// it. That isn't so if another node has written it since. A document gets back its content, or
    /// a copy named `NAME (restored)` does if another node has edited on top. What the device has
    /// added stays, and so do its revoked writes in the trash. Repeating the call changes nothing
    /// more, and repeating it with a better time corrects the keys and files.
    pub fn undo(&self, device: PeerId, since: SystemTime) -> BoxFuture<'_, Result<Restored>> {
        Box::pin(async move {
            let selection = self.clone().of(device).since(since).selection()?;
            let lost = self.read(move |reader| reader.into_undo(selection)).await?;
            self.write(lost, selection.device.map(|device| (device, selection.since))).await
        })
    }

    /// Frees the deleted files and other nodes' revoked writes on this node, which can't be undone.
    /// Other nodes keep theirs.
    pub fn empty(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.space.write(|replica, now, token| replica.empty_trash(now, token)).await?;
            self.space.attachments().empty_trash().await.map_err(content)
        })
    }

    fn selection(&self) -> Result<Selection> {
        let key = |peer| identity::public_key(&peer).ok_or(TrashError::Device(peer));
        let since = self.since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let since = Wall::from_millis(since.as_millis().try_into().unwrap_or(u64::MAX));
        Ok(Selection { device: self.device.map(key).transpose()?, since })
    }

    /// Waits until reads show an entry.
    async fn arrival(&self, entry: EntryId) {
        let is_missing = move |replica: &mut Replica<_>, _| {
            let store = replica.store();
            !matches!(store.position(&entry), Ok(Some(at)) if at <= replica.synced())
                || !store.stale().is_empty()
                || !replica.is_synced()
        };
        while self.space.visit(is_missing).await == Some(true) {
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn chains(&self) -> Result<Vec<RevokedChain>> {
        match self.space.visit(|replica, _| replica.revoked()).await {
            _ if self.space.is_left() => Err(WriteFailed::Left.into()),
            chains => Ok(chains.ok_or(WriteFailed::Closed)??),
        }
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(reading::Reader) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let space = self.space.clone();
        let read = aether_task::spawn_blocking(move || read(reading::Reader::open(&space)?));
        read.await.map_err(|_| WriteFailed::Closed)?
    }

    async fn write(&self, lost: Lost, undone: Option<(PublicKey, Wall)>) -> Result<Restored> {
        let Lost { reader, values, files, documents, overwritten } = lost;
        let mut restored = Restored { overwritten, ..Restored::default() };
        for some in values.chunks(BATCH) {
            let edits = reader.edits(some.to_vec()).await?;
            restored.values += edits.len() as u64;
            self.space.edit(edits).await?;
        }
        let count = files.len();
        restored.unavailable = self.space.attachments().restore(files).await.map_err(content)?;
        restored.files = (count - restored.unavailable.len()) as u64;
        for record in documents {
            let name = record.name.clone();
            let collection = record.collection();
            match self.space.restore_document(record, undone).await {
                Ok(Outcome::Written(name)) => restored.documents.push(name),
                Ok(Outcome::Same) => continue,
                Ok(Outcome::Recent) => restored.recent.push(name),
                Ok(Outcome::Taken) => {
                    restored.overwritten.push(name);
                    continue;
                }
                Err(ChangeError::Write(failed)) => return Err(failed.into()),
                Err(error) => return Err(content(error)),
            }
            if directory::is_deleted(self.space.storage(), &collection)? {
                let mark = Edit::new(*RESTORED, &collection.id()[..], Action::Put(Vec::new()));
                self.space.edit(mark.into_iter().collect()).await?;
            }
        }
        Ok(restored)
    }
}

fn content(error: impl Error + Send + Sync + 'static) -> TrashError {
    TrashError::Content(Box::new(error))
}
