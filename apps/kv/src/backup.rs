//! Backups: a store's current keys and leases in one file.
//!
//! The file is the line `aether kv backup 1`, the revision and the quota (8 bytes each), and parts
//! of about a MiB, each a length (4) and an [`Import`]. A length of 0 ends them. Zeros then pad the
//! file to a multiple of 512 bytes, and a SHA-256 of all that follows: `etcdctl snapshot save`
//! insists on both.

use std::io::{self, Read, Seek};

use aether_consensus::{View, raft::OpenError};
use aether_mesh::Node;
use bytes::Bytes;
use futures::{Stream, stream};
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use crate::{
    error::Error,
    machine::{Grant, Import, Op, range::live, rows::Rows as _},
    store::{Options, Store},
};

const MAGIC: &[u8; 19] = b"aether kv backup 1\n";
/// The size at which a part is full, and the size that none reaches.
const PART: (usize, usize) = (1 << 20, 4 << 20);
/// The number of leases in a part.
const LEASES: usize = 16_384;

/// An error restoring a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The file is not a store's backup.
    #[error("this is no backup of a store; etcd's own can be moved by `etcdctl make-mirror`")]
    Foreign,
    /// The file is cut off or altered.
    #[error("the backup is cut off or damaged")]
    Damaged,
    /// The file can't be read.
    #[error("the backup can't be read")]
    Io(#[from] io::Error),
    /// The store can't be created.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store can't be filled.
    #[error(transparent)]
    Store(#[from] Error),
}

/// Sends the file in chunks, except for its end. Returns that, unless the reader has left.
fn write(view: &View<'_>, chunks: &mpsc::Sender<Result<Bytes, Error>>) -> Option<Bytes> {
    let (meta, mut hasher, mut len) = (view.meta(), Sha256::new(), 0);
    let mut send = |chunk: Vec<u8>| {
        hasher.update(&chunk);
        len += chunk.len();
        chunks.blocking_send(Ok(chunk.into())).ok()
    };
    send([&MAGIC[..], &meta.revision.to_be_bytes(), &meta.quota.to_be_bytes()].concat())?;
    let mut send_part = |part: Import| {
        let bytes = part.encode_to_vec();
        send([&u32::try_from(bytes.len()).ok()?.to_be_bytes()[..], &bytes].concat())
    };
    let leases: Vec<Grant> = view.leases().map(|(id, it)| Grant { id, ttl: it.ttl }).collect();
    for leases in leases.chunks(LEASES) {
        send_part(Import { leases: leases.to_vec(), kvs: Vec::new() })?;
    }
    let mut kvs = live(view, (&[0], &[0]), 0).map(|(key, it)| view.load(key, &it)).peekable();
    while kvs.peek().is_some() {
        let (mut part, mut size) = (Import::default(), 0);
        while let Some(kv) = kvs.next_if(|_| size < PART.0) {
            size += kv.encoded_len() + 4;
            part.kvs.push(kv);
        }
        send_part(part)?;
    }
    let mut end = vec![0; (len + 4).next_multiple_of(512) - len];
    hasher.update(&end);
    end.extend(hasher.finalize());
    Some(end.into())
}

fn read<const N: usize>(file: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact(&mut bytes).map(|()| bytes)
}

/// Checks a whole file, and leaves it at its first part. Returns the revision and the quota.
fn verify(file: &mut (impl Read + Seek)) -> Result<(i64, u64), RestoreError> {
    let len = file.seek(io::SeekFrom::End(0))?;
    file.rewind()?;
    if !read(file).is_ok_and(|magic| magic == *MAGIC) {
        return Err(RestoreError::Foreign);
    }
    file.rewind()?;
    let (mut hasher, mut block) = (Sha256::new(), [0; 512]);
    for _ in 0..len / 512 {
        file.read_exact(&mut block)?;
        hasher.update(block);
    }
    if len % 512 != 32 || hasher.finalize()[..] != read::<32>(file)? {
        return Err(RestoreError::Damaged);
    }
    file.seek(io::SeekFrom::Start(MAGIC.len() as u64))?;
    Ok((i64::from_be_bytes(read(file)?), u64::from_be_bytes(read(file)?)))
}

fn read_part(file: &mut impl Read) -> Result<Option<Import>, RestoreError> {
    let len = u32::from_be_bytes(read(file)?) as usize;
    let mut bytes = vec![0; len.min(PART.1)];
    file.read_exact(&mut bytes)?;
    let part = Import::decode(Bytes::from(bytes)).map_err(|_| RestoreError::Damaged)?;
    Ok((len > 0).then_some(part))
}

impl Store {
    /// Returns the chunks of a backup: all keys and leases at one revision, without their history.
    /// Linearizable.
    ///
    /// # Errors
    /// The group doesn't answer. The stream ends with an error if a row can't be read.
    pub async fn backup(&self) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
        let (snapshot, (sender, mut chunks)) = (self.0.group.snapshot().await?, mpsc::channel(2));
        if snapshot.read(|view| view.meta().is_restoring)? {
            return Err(Error::Incomplete);
        }
        self.0.runtime.spawn_blocking(move || {
            // The end is sent only if every row was read.
            let end = snapshot.read(|view| write(view, &sender)).map_err(Error::from).transpose();
            end.map(|end| sender.blocking_send(end).is_ok())
        });
        Ok(stream::poll_fn(move |context| chunks.poll_recv(context)))
    }

    /// Creates a new store from a backup, for other nodes to join. Keys keep their revisions, and
    /// leases start anew. The store's revision leaps far ahead and all history is compacted, so
    /// that watchers and caches of the old store start over. If it fails, nothing is left;
    /// after a crash, a store that refuses reads, transactions and backups.
    ///
    /// # Errors
    /// The backup is damaged, the node has a store of that name, or storage fails.
    pub async fn restore(
        node: &Node,
        (name, voters): (&str, u8),
        file: impl Read + Seek + Send + 'static,
        options: Options,
    ) -> Result<Self, RestoreError> {
        if Self::list(node).await?.iter().any(|known| known == name) {
            return Err(OpenError::Exists { name: name.to_owned() }.into());
        }
        let (verified, checked) = tokio::sync::oneshot::channel();
        let (sender, mut parts) = mpsc::channel(2);
        node.runtime().spawn_blocking(move || {
            let mut file = io::BufReader::new(file);
            let is_wanted = verified.send(verify(&mut file)).is_ok();
            let parts = std::iter::from_fn(|| read_part(&mut file).transpose());
            parts.take_while(|_| is_wanted).try_for_each(|part| sender.blocking_send(part).ok())
        });
        let (revision, quota) = checked.await.map_err(|_| OpenError::Closed)??;
        let store = Self::create(node, name, voters, options).await?;
        let fill = async {
            store.submit(Op::Import(Import::default())).await?;
            while let Some(part) = parts.recv().await {
                store.submit(Op::Import(part?)).await?;
            }
            store.set_quota(quota).await?;
            Ok(store.submit(Op::Advance(revision)).await?)
        };
        if let Err(error) = fill.await {
            Self::forget(node, name).await?;
            return Err(error);
        }
        Ok(store)
    }
}
