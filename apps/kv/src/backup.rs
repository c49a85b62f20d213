//! Backups: a store's current keys and leases in one file.
//!
//! The file is an [envelope](aether_consensus::raft::backup) identified by the line `aether kv
//! backup 1`. Its header holds the revision and the quota (8 bytes each), and each part is an
//! [`Import`].

use std::io::{self, Read, Seek};

use aether_consensus::{
    View,
    raft::{
        OpenError, Opening, Snapshot,
        backup::{Decoder, Encoder, FULL_PART, ReadError},
    },
};
use aether_mesh::Node;
use aether_task::Spawn as _;
use bytes::Bytes;
use futures::{Stream, stream};
use prost::Message as _;
use tokio::{runtime::Handle, sync::mpsc};

use crate::{
    error::Error,
    machine::{
        Grant, Import, Op,
        range::live,
        rows::{Meta, Rows as _},
    },
    store::{Options, Store},
};

const LINE: &str = "aether kv backup 1";
/// The maximum number of leases in one part of the file.
const LEASES: usize = 16_384;

/// An error checking or restoring a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The file is not a backup.
    #[error("not an Aether backup: to migrate data from etcd, use `etcdctl make-mirror`")]
    Foreign,
    /// The file is a different kind of backup, or has a newer format version.
    #[error(transparent)]
    Kind(ReadError),
    /// The file is truncated or corrupt.
    #[error("the backup is truncated or corrupt")]
    Damaged,
    /// The file can't be read.
    #[error("failed to read the backup")]
    Io(#[from] io::Error),
    /// The store can't be created.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The backup's data can't be written to the store.
    #[error(transparent)]
    Store(#[from] Error),
}

impl From<ReadError> for RestoreError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Foreign => Self::Foreign,
            ReadError::Damaged => Self::Damaged,
            ReadError::Io(error) => Self::Io(error),
            error => Self::Kind(error),
        }
    }
}

/// The parts of a store's or a sharded map's backup.
#[derive(Debug)]
pub(crate) struct Parts<R>(pub(crate) Decoder<R>);

impl<R: Read + Seek> Parts<R> {
    fn next(&mut self) -> Result<Option<Import>, RestoreError> {
        let part = self.0.next_part()?.map(|bytes| Import::decode(Bytes::from(bytes)));
        part.transpose().map_err(|_| RestoreError::Damaged)
    }

    /// Decodes all parts, and returns the numbers of keys and of leases. This call blocks.
    pub(crate) fn count(&mut self) -> Result<(u64, u64), RestoreError> {
        let mut keys = 0;
        let mut leases = 0;
        while let Some(part) = self.next()? {
            keys += part.kvs.len() as u64;
            leases += part.leases.len() as u64;
        }
        self.0.rewind()?;
        Ok((keys, leases))
    }

    /// Reads the parts on the blocking thread pool.
    pub(crate) fn read(mut self, runtime: &Handle) -> mpsc::Receiver<Result<Import, RestoreError>>
    where
        R: Send + 'static,
    {
        let (sender, parts) = mpsc::channel(2);
        runtime.spawn_blocking_task(move || {
            std::iter::from_fn(|| self.next().transpose())
                .try_for_each(|part| sender.blocking_send(part).ok())
        });
        parts
    }
}

/// A verified backup of a store.
#[derive(Debug)]
#[non_exhaustive]
pub struct Backup<R> {
    /// The store's revision.
    pub revision: i64,
    /// The number of keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
    quota: u64,
    parts: Parts<R>,
}

impl<R: Read + Seek> Backup<R> {
    /// Reads the whole file, verifying its checksum and decoding every part. This call blocks.
    ///
    /// # Errors
    /// The file is not a store's backup, is damaged, or can't be read.
    pub fn check(file: R) -> Result<Self, RestoreError> {
        let (decoder, header) = Decoder::open::<16>(file, LINE)?;
        let header = u128::from_be_bytes(header);
        let mut parts = Parts(decoder);
        let (keys, leases) = parts.count()?;
        Ok(Self { revision: (header >> 64) as i64, keys, leases, quota: header as u64, parts })
    }
}

/// Sends every chunk of the file except the last, and returns the last chunk. Returns `None` if the
/// receiver was dropped.
fn write(view: &View<'_>, chunks: &mpsc::Sender<Result<Bytes, Error>>) -> Option<Bytes> {
    let send = |chunk: Vec<u8>| chunks.blocking_send(Ok(chunk.into())).ok();
    let Meta { revision, quota, .. } = view.meta();
    let header = [revision.to_be_bytes(), quota.to_be_bytes()].concat();
    let (mut encoder, start) = Encoder::start(LINE, &header);
    send(start)?;
    let mut send_part = |part: Import| send(encoder.part(&part.encode_to_vec()));
    let leases: Vec<Grant> =
        view.leases().map(|(id, lease)| Grant { id, ttl: lease.ttl }).collect();
    for leases in leases.chunks(LEASES) {
        send_part(Import { leases: leases.to_vec(), kvs: Vec::new() })?;
    }
    let mut kvs =
        live(view, &[0], &[0], 0).map(|(key, version)| view.load(key, &version)).peekable();
    while kvs.peek().is_some() {
        let mut part = Import::default();
        let mut size = 0;
        while let Some(kv) = kvs.next_if(|_| size < FULL_PART) {
            size += kv.encoded_len() + 4;
            part.kvs.push(kv);
        }
        send_part(part)?;
    }
    Some(encoder.finish().into())
}

impl Store {
    /// Returns the chunks of a backup: all keys and leases at one revision, without their history.
    /// Linearizable.
    ///
    /// # Errors
    /// The group is unavailable. The stream ends with an error if a row can't be read.
    pub async fn backup(&self) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
        self.save(self.0.group.snapshot().await?)
    }

    /// Like [`backup`](Self::backup), but reads this member's local copy. It needs no majority and
    /// works after the member has stopped, but may miss the latest writes.
    ///
    /// # Errors
    /// The node has no copy. The stream ends with an error if a row can't be read.
    pub fn backup_local(&self) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
        self.save(self.0.group.last_snapshot()?)
    }

    fn save(
        &self,
        snapshot: Snapshot,
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
        if snapshot.read(|view| view.meta().is_restoring)? {
            return Err(Error::Incomplete);
        }
        let (sender, mut chunks) = mpsc::channel(2);
        self.0.runtime.spawn_blocking_task(move || {
            // The last chunk is sent only if every row was read, so a partial backup fails
            // verification.
            let end = snapshot.read(|view| write(view, &sender)).map_err(Error::from).transpose();
            end.map(|end| sender.blocking_send(end).is_ok())
        });
        Ok(stream::poll_fn(move |context| chunks.poll_recv(context)))
    }

    /// Creates a new store from a backup, which other nodes can then join. Keys keep their
    /// revisions, and lease timers restart. The store's revision jumps far ahead and all history is
    /// compacted, so that watchers and caches of the old store start over.
    ///
    /// A failed restore leaves nothing behind. A crash during the restore leaves a store that
    /// rejects reads, transactions and backups.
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
        let checked = node.runtime().spawn_blocking_task(move || Backup::check(file)).await;
        let backup = checked.map_err(|_| OpenError::Closed)??;
        Self::restore_over(node, (name, voters), backup, options).await
    }

    /// Like [`restore`](Self::restore), but replaces the node's existing store of that name, if
    /// any. **This node's copy of the old store is deleted.** The other members of the old store
    /// stop when they learn of the new store, and keep their copies until they [join](Self::join)
    /// the new store.
    ///
    /// # Errors
    /// The name or the number of voters is invalid, the file can't be read, or storage fails.
    pub async fn restore_over(
        node: &Node,
        (name, voters): (&str, u8),
        backup: Backup<impl Read + Seek + Send + 'static>,
        options: Options,
    ) -> Result<Self, RestoreError> {
        let group = Self::NAMESPACE.group(name)?;
        let rows = [Ok(Meta::restoring_row())].into_iter();
        let opening = Opening::Restore(&group, voters, Box::new(rows));
        let store = Self::open_by(node, opening, options).await?;
        let mut parts = backup.parts.read(node.runtime());
        let fill = async {
            while let Some(part) = parts.recv().await {
                store.submit(Op::Import(part?)).await?;
            }
            store.set_quota(backup.quota).await?;
            Ok(store.submit(Op::Advance(backup.revision)).await?)
        };
        if let Err(error) = fill.await {
            Self::forget(node, name).await?;
            return Err(error);
        }
        Ok(store)
    }
}
