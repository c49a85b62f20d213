//! Building, offering, fetching and installing snapshots.
//!
//! A snapshot is a blob, so it is fetched from several members in parallel, each part is verified
//! before it is stored, and a peer that sends a bad part is identified.
//!
//! Blocks are still applied while a snapshot is built. The old value (pre-image) of each row that
//! changes is therefore saved. It is written together with the change, so the snapshot can be
//! rebuilt after a restart.
//!
//! A member that can't build a snapshot, for example on a full disk, stops applying blocks until it
//! can.

use std::{
    cmp::Ordering,
    io,
    iter::Peekable,
    thread::{self, JoinHandle},
};

use aether_core::{
    BlobId, Hash,
    wire::{Reader, Writer},
};
use aether_light::{
    Checkpoint, Finality, GroupId, Handover, Header, ProofError, Strict, Validators,
};
use aether_mesh::{
    PeerId,
    blobs::{AddError, BlobStatus, BlobStore, GetError, PinError, PinScope},
};
use aether_store::{Batch, CommitError, Durability, Keyspace, ReadError, Store};
use aether_task::Spawn as _;
use tokio::{runtime, sync::mpsc, time::Instant};
use tokio_util::sync::CancellationToken;

use super::proto::{
    checkpoints::{Checkpoints, SnapshotMeta},
    format::{Head, SnapshotDecoder, SnapshotEncoder},
};
use crate::{
    env::now,
    error::OpenError,
    participants::Participants,
    storage::{
        chain::{
            BASE, CHECKPOINTS, Chain, ELECTIONS, HANDOVERS, HEAD, OFFENDERS, PREIMAGES, RESTORING,
            ROWS, SESSIONS, encode_base, row,
        },
        short_id,
    },
};

/// The bytes of rows written per commit.
const BATCH_BYTES: usize = 1 << 20;

/// A snapshot offered to a member that is far behind, with proof that a block containing the
/// snapshot's hash is final.
///
/// | bytes | field |
/// |---|---|
/// | 8 | size of the snapshot (unauthenticated) |
/// | 4 | number of epochs that have ended since the recipient's epoch |
/// | each | [`Handover`] |
/// | rest | [`Finality`] of the block |
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub(crate) size: u64,
    pub(crate) handovers: Vec<Handover>,
    pub(crate) finality: Finality,
}

impl Offer {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        let count = u32::try_from(self.handovers.len()).expect("the handover count fits in a u32");
        writer.u64(self.size).u32(count);
        self.handovers.iter().for_each(|handover| handover.write(&mut writer));
        self.finality.write(&mut writer);
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ProofError> {
        let mut reader = Reader::new(bytes);
        let (size, count) = (reader.u64()?, reader.u32()?);
        let handovers =
            (0..count).map(|_| Handover::read(&mut reader)).collect::<Result<_, _>>()?;
        let finality = Finality::read(&mut reader)?;
        reader.end()?;
        Ok(Self { size, handovers, finality })
    }

    /// Verifies the offer, starting from the given epoch and its validator set. Returns the header
    /// that contains the snapshot hash. The offer must be of the history of `trusted`.
    pub(crate) fn verify(
        &self,
        group: &GroupId,
        (mut epoch, mut set): (u64, &Validators),
        trusted: &Checkpoint,
    ) -> Result<&Header, ProofError> {
        for handover in &self.handovers {
            if handover.header.epoch != epoch || !trusted.recoveries().contains(handover) {
                handover.verify(group, (epoch, set), &Strict)?;
            }
            (epoch, set) = (epoch + 1, &handover.next);
        }
        let header = self.finality.verify(group, set, &Strict)?;
        let passed = self.handovers.iter().map(|handover| &handover.header);
        if !passed.chain(&self.finality.headers).all(|header| trusted.allows(group, header)) {
            return Err(ProofError::Headers);
        }
        if header.epoch == epoch { Ok(header) } else { Err(ProofError::Next) }
    }
}

/// The completion of a background snapshot job.
#[derive(Debug)]
pub(crate) enum SnapshotEvent {
    /// A build has finished.
    Built,
    /// A fetch has finished.
    Fetched(Box<Offer>, Result<u64, GetError>),
}

/// The background jobs that build and fetch snapshots.
pub(crate) struct Snapshots {
    group: GroupId,
    participants: Participants,
    store: Store,
    blobs: BlobStore,
    runtime: runtime::Handle,
    /// The height and thread of the build in progress.
    building: Option<(u64, JoinHandle<Result<SnapshotMeta, BuildError>>)>,
    /// Cancels the jobs in progress.
    stop: CancellationToken,
    /// The earliest time to retry a failed build.
    pub(crate) retry_at: Instant,
    is_fetching: bool,
    events_tx: mpsc::Sender<SnapshotEvent>,
    events_rx: mpsc::Receiver<SnapshotEvent>,
}

impl Snapshots {
    pub(crate) fn new(
        group: GroupId,
        participants: Participants,
        runtime: runtime::Handle,
    ) -> Self {
        participants.share().offer(&pin_name(&group));
        let node = participants.node();
        let (events_tx, events_rx) = mpsc::channel(4);
        let (store, blobs) = (node.store().clone(), node.blobs().store().clone());
        let stop = CancellationToken::new();
        Self {
            group,
            participants,
            store,
            blobs,
            runtime,
            building: None,
            stop,
            retry_at: now(),
            is_fetching: false,
            events_tx,
            events_rx,
        }
    }

    /// Waits for the next job to finish.
    pub(crate) async fn next(&mut self) -> SnapshotEvent {
        // `self` holds a sender, so the channel never closes.
        self.events_rx.recv().await.expect("the channel is open")
    }

    pub(crate) const fn is_building(&self) -> bool {
        self.building.is_some()
    }

    /// Starts building the snapshot of the state at `height`, which must be on disk.
    pub(crate) fn build(&mut self, height: u64, rows: Keyspace) {
        let (group, store, blobs) = (self.group, self.store.clone(), self.blobs.clone());
        let (events_tx, stop) = (self.events_tx.clone(), self.stop.clone());
        let work = move || {
            let meta = build(&group, &store, &blobs, &rows, &stop);
            // The driver may have stopped. If the channel is full, the driver polls this job
            // anyway.
            let _ = events_tx.try_send(SnapshotEvent::Built);
            meta
        };
        match thread::Builder::new().name("aether-snapshot".to_owned()).spawn(work) {
            Ok(thread) => self.building = Some((height, thread)),
            Err(error) => tracing::error!(%error, "failed to start the snapshot thread"),
        }
    }

    /// Whether the build has finished, successfully or not.
    pub(crate) fn is_done(&self) -> bool {
        self.building.as_ref().is_some_and(|(_, thread)| thread.is_finished())
    }

    /// Waits for the build in progress, and returns its height and result.
    pub(crate) fn wait(&mut self) -> Option<(u64, Result<SnapshotMeta, BuildError>)> {
        let (height, thread) = self.building.take()?;
        match thread.join() {
            Ok(meta) => Some((height, meta)),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }

    /// Cancels any build or fetch. A cancelled build is redone after a restart.
    pub(crate) fn stop(&mut self) {
        self.stop.cancel();
        drop(self.wait());
    }

    /// Unpins all snapshots except `newest`.
    pub(crate) fn retain_only(&self, newest: &Hash) {
        let name = pin_name(&self.group);
        let pins = self.blobs.pins().into_iter();
        for pin in pins.filter(|pin| pin.name == name && pin.id.as_bytes() != newest.as_bytes()) {
            if let Err(error) = self.blobs.unpin(&pin.id, &name) {
                tracing::warn!(%error, "failed to unpin an old snapshot");
            }
        }
    }

    /// Whether a snapshot is stored completely.
    pub(crate) fn has(&self, snapshot: &Hash) -> bool {
        let status = self.blobs.status(&BlobId::from_bytes(*snapshot.as_bytes()));
        matches!(status, BlobStatus::Complete { .. })
    }

    pub(crate) const fn is_fetching(&self) -> bool {
        self.is_fetching
    }

    /// Starts fetching an offered snapshot.
    pub(crate) fn fetch(&mut self, offer: Offer, from: impl Iterator<Item = PeerId>) {
        let Some(header) = offer.finality.headers.first() else { return };
        self.is_fetching = true;
        let id = BlobId::from_bytes(*header.applied.snapshot.as_bytes());
        tracing::info!(group = %self.group, snapshot = %id, bytes = offer.size,
            "far behind the group: fetching a snapshot");
        let blobs = self.participants.node().blobs().among(self.participants.share());
        let events_tx = self.events_tx.clone();
        let name = pin_name(&self.group);
        let getting = from.fold(blobs.get(id), |getting, peer| getting.from(peer));
        let fetch = async move {
            if let Err(error) = blobs.pin(id, &name, PinScope::Blob).await {
                tracing::warn!(%error, "failed to pin the snapshot being fetched");
            }
            let result = getting.await;
            let _ = events_tx.send(SnapshotEvent::Fetched(Box::new(offer), result)).await;
        };
        self.runtime.spawn_task(self.stop.clone().run_until_cancelled_owned(fetch));
    }

    /// Records that the fetch has finished, successfully or not.
    pub(crate) const fn on_fetched(&mut self) {
        self.is_fetching = false;
    }

    /// [`install`]s an offered snapshot that has been fetched.
    pub(crate) fn install(&self, offer: &Offer, chain: &Chain) -> Result<bool, InstallError> {
        let header = offer.finality.headers.first().ok_or(InstallError::Empty)?;
        let (named, handovers) = (&header.applied.snapshot, &offer.handovers);
        install(&self.group, &self.store, &self.blobs, (named, handovers), chain)
    }
}

/// Replaces a group's stored data with a local snapshot. Returns `false` if the snapshot is not
/// newer. A crash during installation leaves a marker, which makes the group start from scratch.
pub(crate) fn install(
    group: &GroupId,
    store: &Store,
    blobs: &BlobStore,
    (named, handovers): (&Hash, &[Handover]),
    chain: &Chain,
) -> Result<bool, InstallError> {
    let id = BlobId::from_bytes(*named.as_bytes());
    let bytes = blobs.reader(&id).map_err(|error| InstallError::Blob(Box::new(error)))?;
    let size = bytes.size();
    let (head, mut reading) = SnapshotDecoder::new(group, bytes)?;
    if head.header.height <= chain.height() {
        return Ok(false);
    }
    let mut known = chain.handovers(0)?;
    known.extend_from_slice(handovers);
    let mark = row(group, RESTORING, &[]);
    let mut batch = Batch::new();
    batch.put(&chain.rows, mark.clone(), &[]);
    store.commit(batch, Durability::Synced).wait()?;
    chain.wipe(store)?;
    let mut batch = write_rows(group, store, &chain.rows, || reading.next_row())?;
    let meta = SnapshotMeta { snapshot: *named, size };
    write_head(group, &chain.rows, &head, meta, &mut batch);
    batch.put(&chain.rows, row(group, BASE, &[]), &encode_base(&head.header, &head.root));
    for handover in known.iter().filter(|it| it.header.height <= head.header.height) {
        let mut writer = Writer::default();
        handover.write(&mut writer);
        let epoch = (handover.header.epoch + 1).to_be_bytes();
        batch.put(&chain.rows, row(group, HANDOVERS, &epoch), &writer.finish());
    }
    batch.remove(&chain.rows, mark);
    store.commit(batch, Durability::Synced).wait()?;
    Ok(true)
}

/// Takes a group's state back to a local snapshot, and keeps its blocks.
pub(crate) fn rewind(
    group: &GroupId,
    store: &Store,
    blobs: &BlobStore,
    named: &Hash,
    chain: &mut Chain,
) -> Result<(), InstallError> {
    let id = BlobId::from_bytes(*named.as_bytes());
    let bytes = blobs.reader(&id).map_err(|error| InstallError::Blob(Box::new(error)))?;
    let meta = SnapshotMeta { snapshot: *named, size: bytes.size() };
    let (head, mut reading) = SnapshotDecoder::new(group, bytes)?;
    chain.wipe_state(store)?;
    let mut batch = write_rows(group, store, &chain.rows, || reading.next_row())?;
    write_head(group, &chain.rows, &head, meta, &mut batch);
    store.commit(batch, Durability::Buffered).wait()?;
    chain.rewind_to(&head.header, head.root);
    Ok(())
}

/// Writes a snapshot's rows. Returns a batch with the last of them, which is not committed.
fn write_rows(
    group: &GroupId,
    store: &Store,
    rows: &Keyspace,
    mut next: impl FnMut() -> io::Result<Option<(Vec<u8>, Vec<u8>)>>,
) -> Result<Batch, InstallError> {
    let mut batch = Batch::new();
    let mut bytes = 0;
    while let Some((key, value)) = next()? {
        bytes += key.len() + value.len();
        batch.put(rows, row(group, ROWS, &key), &value);
        if bytes > BATCH_BYTES {
            store.commit(std::mem::take(&mut batch), Durability::Buffered).wait()?;
            bytes = 0;
        }
    }
    Ok(batch)
}

/// Writes the contents of a snapshot's head as rows.
fn write_head(
    group: &GroupId,
    rows: &Keyspace,
    head: &Head,
    meta: SnapshotMeta,
    batch: &mut Batch,
) {
    for (session, known) in &head.sessions {
        batch.put(rows, row(group, SESSIONS, session), known);
    }
    for (epoch, place) in &head.offenders {
        let key = [&epoch.to_be_bytes()[..], &place.to_be_bytes()].concat();
        batch.put(rows, row(group, OFFENDERS, &key), &[]);
    }
    batch.put(rows, row(group, ELECTIONS, &[]), &head.elections.encode());
    let checkpoints = Checkpoints::restored(&head.header, head.before, meta);
    batch.put(rows, row(group, CHECKPOINTS, &[]), &checkpoints.encode());
}

/// Returns the name under which a group's snapshots are pinned.
fn pin_name(group: &GroupId) -> String {
    format!("group-{}", short_id(group))
}

/// Builds the snapshot whose head is on disk, as a pinned blob.
pub(crate) fn build(
    group: &GroupId,
    store: &Store,
    blobs: &BlobStore,
    rows: &Keyspace,
    stop: &CancellationToken,
) -> Result<SnapshotMeta, BuildError> {
    let view = store.snapshot();
    let head = view.get(rows, &row(group, HEAD, &[]))?.ok_or(BuildError::Head)?;
    let of = |kind| {
        let prefix = row(group, kind, &[]);
        let skip = prefix.len();
        let scan = view.prefix(rows, &prefix);
        scan.map(move |item| {
            let (key, value) = item.map_err(io::Error::other)?;
            if stop.is_cancelled() {
                return Err(io::Error::other("the group was closed"));
            }
            Ok((key[skip..].to_vec(), value.to_vec()))
        })
    };
    let merged = Merged { rows: of(ROWS).peekable(), preimages: of(PREIMAGES).peekable() };
    let mut writing = SnapshotEncoder::new(group, &head, merged);
    let added = blobs.add_reader(&mut writing, &mut |_| {})?;
    blobs.pin(added.id(), &pin_name(group), PinScope::Blob)?;
    Ok(SnapshotMeta { snapshot: Hash::from_bytes(*added.id().as_bytes()), size: added.size() })
}

type Row = io::Result<(Vec<u8>, Vec<u8>)>;

/// Encodes a row's pre-image: 0 if the row did not exist, or 1 and its value.
pub(crate) fn encode_preimage(before: Option<Vec<u8>>) -> Vec<u8> {
    before.map_or_else(|| vec![0], |value| [&[1], &value[..]].concat())
}

/// An iterator over the rows as of a checkpoint: current rows overlaid with pre-images.
struct Merged<R: Iterator<Item = Row>, K: Iterator<Item = Row>> {
    rows: Peekable<R>,
    preimages: Peekable<K>,
}

impl<R: Iterator<Item = Row>, K: Iterator<Item = Row>> Iterator for Merged<R, K> {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        loop {
            let order = match (self.rows.peek(), self.preimages.peek()) {
                (Some(Ok((row, _))), Some(Ok((kept, _)))) => row.cmp(kept),
                (Some(_), None) | (Some(Err(_)), _) => Ordering::Less,
                (_, Some(_)) => Ordering::Greater,
                (None, None) => return None,
            };
            if order == Ordering::Less {
                return self.rows.next();
            }
            if order == Ordering::Equal {
                self.rows.next();
            }
            match self.preimages.next()? {
                Ok((key, value)) => {
                    if let Some((1, value)) = value.split_first() {
                        return Some(Ok((key, value.to_vec())));
                    }
                }
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

/// An error building a snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BuildError {
    #[error("the snapshot's head row is missing")]
    Head,
    #[error("failed to read the state rows")]
    Read(#[from] ReadError),
    #[error("failed to write the snapshot blob")]
    Add(#[from] AddError),
    #[error("failed to pin the snapshot blob")]
    Pin(#[from] PinError),
}

/// An error installing a snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InstallError {
    #[error("the snapshot offer has no block header")]
    Empty,
    #[error("failed to read the snapshot blob")]
    Blob(#[source] Box<aether_mesh::blobs::ReadError>),
    #[error("failed to read the snapshot blob")]
    File(#[from] io::Error),
    #[error(transparent)]
    Rows(#[from] OpenError),
    #[error("failed to write the state rows")]
    Store(#[from] CommitError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_kept_takes_the_place_of_what_is() {
        let row = |key: u8, value: &[u8]| Ok((vec![key], value.to_vec()));
        let rows = [row(1, b"old"), row(2, b"new"), row(4, b"added"), row(6, b"old")];
        let keep =
            |key, value: Option<&[u8]>| row(key, &encode_preimage(value.map(<[u8]>::to_vec)));
        let kept = [keep(2, Some(b"was")), keep(3, Some(b"removed")), keep(4, None), keep(9, None)];
        let merged =
            Merged { rows: rows.into_iter().peekable(), preimages: kept.into_iter().peekable() };
        let found: Vec<(Vec<u8>, Vec<u8>)> = merged.map(Result::unwrap).collect();
        let expected: [(u8, &[u8]); 4] = [(1, b"old"), (2, b"was"), (3, b"removed"), (6, b"old")];
        assert_eq!(found, expected.map(|(key, value)| (vec![key], value.to_vec())));
    }
}
