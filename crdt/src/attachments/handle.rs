//! The handle to the files of a space.

use std::{
    fmt,
    io::{Cursor, Read},
    time::Duration,
};

use aether_mesh::blobs::{Circle as _, MAX_READ};
use aether_task::Spawn as _;
use futures::future::BoxFuture;
use tokio_util::bytes::Bytes;

use super::{
    cipher::{self, FileKey},
    content::AttachmentContent,
    disk::{Lease, Upload, lock},
    error::{AttachmentError, Result},
    files::{AttachmentStatus, Files},
    holders::own_keepers,
    proto::{
        Holding, MAX_ASKED, Request, is_media_type,
        ledger::{Full, Ledger, Verdict},
    },
    record::{self, Attachment, List},
    service::Service,
};
use crate::{
    log::proto::{
        id::Position,
        map::{Action, Edit},
    },
    maps::{self, Author, LookupError, Watch},
    replication::{Space, WriteFailed},
};

/// Bytes of new content that are read at a time.
const CHUNK: u64 = 256 << 10;

impl Space {
    /// Returns the files of this space.
    pub fn attachments(&self) -> Attachments {
        let look_for = Duration::from_secs(30);
        Attachments { files: Service::files_of(self), space: self.clone(), look_for, guest: None }
    }
}

/// The files of a space, each with a name and a media type.
///
/// **Guarantees.** Names replicate like the keys of a [`Map`](crate::Map). Content follows to the
/// replicas as their [settings](crate::AttachmentConfig) allow. Neither content nor its id is sent
/// to a node that may not read the space. Each node deletes content soon after its last name in the
/// space is removed or overwritten. In a private space it stays in the [trash](crate::Trash) first.
///
/// Cloning is cheap. See [`AttachmentError`] for the errors of all methods.
#[derive(Clone)]
pub struct Attachments {
    files: Files,
    space: Space,
    look_for: Duration,
    guest: Option<String>,
}

impl Attachments {
    /// Returns a handle that waits this long for a node that has a file, instead of 30 seconds.
    #[must_use]
    pub fn look_for(&self, timeout: Duration) -> Self {
        Self { look_for: timeout, ..self.clone() }
    }

    /// Returns a handle whose writes have a guest of this node as their [author](Self::author).
    #[must_use]
    pub fn as_guest(&self, guest: &str) -> Self {
        Self { guest: Some(guest.to_owned()), ..self.clone() }
    }

    /// Returns who added the file with a name, like [`Map::author`](crate::Map::author).
    ///
    /// # Errors
    /// The store can't be read.
    pub fn author(&self, name: &str) -> std::result::Result<Option<Author>, LookupError> {
        self.space.map::<String, ()>(record::MAP).author(&name.to_owned())
    }

    /// Adds or replaces a file. Returns once its content and name are durable on this node.
    pub async fn put(
        &self,
        name: &str,
        media_type: &str,
        content: impl Into<Bytes>,
    ) -> Result<Attachment> {
        self.put_reader(name, media_type, Cursor::new(content.into())).await
    }

    /// Like [`put`](Self::put), in bounded memory. Once started, it continues even if the future
    /// is dropped, until the reader fails or ends.
    pub async fn put_reader(
        &self,
        name: &str,
        media_type: &str,
        content: impl Read + Send + 'static,
    ) -> Result<Attachment> {
        record::check_name(name)?;
        if !is_media_type(media_type) {
            return Err(AttachmentError::MediaType(media_type.to_owned()));
        }
        let adding = self.clone().store(name.to_owned(), media_type.to_owned(), Box::new(content));
        // In a task, so that the content stays leased until its name is written or refused.
        self.space.runtime().spawn_task(adding).await.map_err(|_| WriteFailed::Closed)?
    }

    fn store(
        self,
        name: String,
        media_type: String,
        mut content: Box<dyn Read + Send>,
    ) -> BoxFuture<'static, Result<Attachment>> {
        Box::pin(async move {
            let (lease, size, key) =
                self.files.blocking(move |files| upload(files, &mut content)).await?;
            let file = Attachment { name, media_type, id: lease.id, size, key, list: List::Names };
            let mut edits = vec![file.put()?];
            if file.key.is_some() {
                edits.push(file.for_keepers().put()?);
            }
            let written = self.replace(&file.name, edits).await;
            drop(lease);
            self.files.followed.sweep.notify_one();
            written?;
            Ok(file)
        })
    }

    /// Removes a name, with all of its files that this node has seen. An absent name is no error.
    pub async fn remove(&self, name: &str) -> Result<()> {
        self.replace(name, vec![record::edit(List::Names, name, Action::Remove)?]).await
    }

    /// Writes edits, of which the first replaces a name's files, and tells keepers to free those.
    async fn replace(&self, name: &str, mut edits: Vec<Edit>) -> Result<()> {
        if let Some(guest) = &self.guest {
            let byline = maps::byline(&self.space, &edits[0], guest);
            edits.push(byline.expect("a byline fits in a value"));
        }
        if self.space.genesis().is_private() {
            for old in self.all(name)? {
                edits.push(old.for_keepers().remove()?);
            }
        }
        self.space.edit(edits).await?;
        Ok(())
    }

    /// Returns the file with this name; among concurrent ones, the latest.
    pub fn get(&self, name: &str) -> Result<Option<Attachment>> {
        Ok(self.all(name)?.pop())
    }

    fn existing(&self, name: &str) -> Result<Attachment> {
        self.get(name)?.ok_or_else(|| AttachmentError::NotFound(name.to_owned()))
    }

    /// Returns all files that were put under this name concurrently, the latest last.
    pub fn all(&self, name: &str) -> Result<Vec<Attachment>> {
        record::get(List::Names, self.files.space(), name)
    }

    /// Returns up to `limit` files whose names start with `prefix` and come after `after`, ordered
    /// by name. Blocks on the disk on a cache miss.
    pub fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Vec<Attachment>> {
        let next = after.map(|after| format!("{after}\0")).unwrap_or_default();
        let space = self.files.space();
        record::scan(List::Names, &space.storage, &space.feeds, prefix.max(next.as_str()))
            .filter_map(|named| named.map(|mut files| files.pop()).transpose())
            .take_while(|file| !matches!(file, Ok(file) if !file.name.starts_with(prefix)))
            .take(limit)
            .collect()
    }

    /// Watches for changed names from now on, or after a position reached by an earlier watch.
    pub fn watch(&self, after: Option<Position>) -> Watch<String> {
        self.space.map::<String, ()>(record::MAP).watch(after)
    }

    /// Whether a file's whole content is on this node.
    pub fn is_local(&self, file: &Attachment) -> bool {
        self.files.holding(file) != Holding::Missing
    }

    /// Returns the content of a file of at most 64 MiB, and fetches it if necessary.
    pub async fn read(&self, name: &str) -> Result<Bytes> {
        let file = self.existing(name)?;
        if file.size > MAX_READ {
            return Err(AttachmentError::TooLarge(file.size));
        }
        let content = self.open(&file).await?;
        content.fetch().await?;
        content.read(0..file.size).await
    }

    /// Opens a file of any size, to read ranges or to save it.
    pub async fn open(&self, file: &Attachment) -> Result<AttachmentContent> {
        let opening = AttachmentContent::open(&self.space, &self.files, file, self.look_for);
        self.files.while_open(Box::pin(opening)).await
    }

    /// Fetches a file, and protects it from eviction on a node that fetches on demand. That holds
    /// for the name's present content. The node's own files are protected from the start.
    pub async fn keep(&self, name: &str) -> Result<()> {
        let file = self.existing(name)?;
        let keeping = async {
            let holder = self.files.find(&file, self.look_for).await?;
            self.files.keep(&file, holder).await
        };
        self.files.while_open(Box::pin(keeping)).await
    }

    /// Frees a file's content on a node that fetches on demand, provided that a connected node
    /// keeps it. The file stays in the space. Content that is being read only becomes evictable.
    pub async fn release(&self, name: &str) -> Result<()> {
        if !self.files.service.on_demand {
            return Err(AttachmentError::KeepsAll);
        }
        // In a task, so that a dropped future doesn't leave the last copy evictable.
        let releasing = release(self.files.clone(), self.existing(name)?);
        self.space.runtime().spawn_task(releasing).await.map_err(|_| WriteFailed::Closed)?
    }

    /// Waits until each file that this node keeps, such as its own, is kept by `nodes` other nodes.
    /// If this node's person has keepers, one of those nodes must be one of them. Copies that may
    /// be evicted don't count. There is no timeout, but it fails if this node
    /// may no longer read the space. Cancel safe.
    pub async fn synced(&self, nodes: usize) -> Result<()> {
        self.files.while_open(Box::pin(self.files.synced(&self.space, nodes))).await
    }

    /// Whether a keeper of this node's person is connected, and [`synced`](Self::synced) still
    /// doesn't end within `patience`. A recovery would then lack files.
    pub async fn are_missing_at_keeper(&self, patience: Duration) -> bool {
        let keepers = own_keepers(&self.space).await;
        let peers = self.files.members().peers().await;
        peers.iter().any(|peer| keepers.contains(peer))
            && tokio::time::timeout(patience, self.synced(1)).await.is_err()
    }

    /// Counts the files that neither this node nor a connected one has.
    pub(crate) async fn unavailable(&self) -> Result<usize> {
        self.files.while_open(Box::pin(self.files.unavailable())).await
    }

    /// Deletes content that has no name, and is neither in use nor in the trash. That otherwise
    /// takes a few seconds.
    pub async fn sweep(&self) -> Result<()> {
        if self.space.genesis().is_private() && self.files.members().may_write().await {
            self.space.edit(self.files.blocking(Files::mirror_edits).await?).await?;
        }
        self.files.blocking(Files::sweep).await.map(drop)
    }

    /// Gives files their names back, from the values that the names had. Returns the names whose
    /// content is on no running node, which are left as they are.
    pub(crate) async fn restore(&self, values: Vec<(Vec<u8>, Vec<u8>)>) -> Result<Vec<String>> {
        let decode =
            |(key, value): &(Vec<u8>, Vec<u8>)| Attachment::decode(List::Names, key, value);
        let files: Vec<_> = values.iter().filter_map(decode).collect();
        let mut unavailable = Vec::new();
        for some in files.chunks(MAX_ASKED) {
            let mut edits = Vec::new();
            for (file, is_held) in some.iter().zip(self.files.are_held(some).await) {
                if !is_held {
                    unavailable.push(file.name.clone());
                    continue;
                }
                if self.space.genesis().is_private() {
                    for old in self.all(&file.name)? {
                        edits.push(old.for_keepers().remove()?);
                    }
                    edits.push(file.for_keepers().put()?);
                }
                edits.push(file.put()?);
            }
            self.space.edit(edits).await?;
        }
        Ok(unavailable)
    }

    /// Returns the size of the file that a name's value describes.
    pub(crate) fn size_in(key: &[u8], value: &[u8]) -> Option<u64> {
        Attachment::decode(List::Names, key, value).map(|file| file.size)
    }

    /// Frees the deleted files now.
    pub(crate) async fn empty_trash(&self) -> Result<()> {
        self.files.blocking(|files| files.sweep_with(true)).await.map(drop)
    }

    /// Counts the space's files against a person's quota, or against none.
    pub(crate) fn charge_to(&self, person: Option<aether_core::PublicKey>) {
        self.files.disk().ledger().charge_to(self.files.id(), person);
    }

    /// Counts the files, and those that this node lacks. Reads all names.
    pub async fn status(&self) -> Result<AttachmentStatus> {
        self.files.blocking(Files::status).await
    }

    /// Describes what needs attention: files that this node fails to fetch or free, and a quota
    /// that is more than three quarters full. Reads nothing.
    pub fn warnings(&self) -> Vec<String> {
        let full = self.files.disk().ledger().nearly_full(self.files.id());
        let full = full.map(|Full { setting, quota, fixed }| {
            format!(
                "{fixed} of the {quota} bytes of attachments.{setting} are taken: raise it, \
                 remove or release some attachments, or run `aether space trash --empty`"
            )
        });
        let fetching = lock(&self.files.followed.fetch_warning).clone();
        let sweeping = lock(&self.files.followed.sweep_warning).clone();
        [sweeping, fetching, full].into_iter().flatten().collect()
    }
}

impl fmt::Debug for Attachments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attachments").field("space", &self.space).finish_non_exhaustive()
    }
}

/// Stores content, and returns its lease, its size and the key that encrypts it. Blocks.
fn upload(files: &Files, content: &mut impl Read) -> Result<(Lease, u64, Option<FileKey>)> {
    let key = files.space().genesis.is_private().then(FileKey::generate).transpose()?;
    let limit = if key.is_some() { cipher::CHUNK } else { CHUNK };
    let mut upload = Upload::begin(files.disk(), files.space())?;
    let mut chunk = Vec::new();
    let mut size = 0;
    loop {
        chunk.clear();
        let len =
            content.take(limit).read_to_end(&mut chunk).map_err(AttachmentError::Source)? as u64;
        match &key {
            Some(key) => upload.write(&key.encrypt(size / limit, &chunk))?,
            None => upload.write(&chunk)?,
        }
        size += len;
        if len < limit {
            return Ok((upload.finish()?, size, key));
        }
    }
}

async fn release(files: Files, file: Attachment) -> Result<()> {
    if files.holding(&file) != Holding::Missing {
        let verify = Request::Verify(files.id(), (file.id, file.stored_size()));
        let Some(keeper) = files.holders(&verify, Holding::Kept, 1).await.concat().pop() else {
            return Err(AttachmentError::LastCopy(file.name));
        };
        // Of two nodes that release at once, at least one now hears that the other doesn't keep it.
        let (lease, _) = files.lease(&file).await?;
        files.set_kept(lease.clone(), false).await?;
        if !files.is_kept_by(keeper, &file).await {
            files.set_kept(lease, true).await?;
            return Err(AttachmentError::LastCopy(file.name));
        }
    }
    let evict = move |files: &Files| {
        let judge = |ledger: &Ledger| match ledger.file(files.id(), file.id) {
            Some(stored) if stored.kept_since.is_none() && !stored.is_in_use() => Verdict::Delete,
            _ => Verdict::Leave,
        };
        files.disk().remove_if(files.space(), file.id, judge).map(drop)
    };
    files.blocking(evict).await
}
