//! Transfer of a snapshot, on a dedicated stream.
//!
//! The fetcher sends the group's secret. The source answers with its term (8) and its [`Head`],
//! then with chunks of rows, then with an empty chunk. A row is its space (1), its key and its
//! value, the last two prefixed with their lengths. Each frame ends with a BLAKE3 hash (32) of its
//! content and the previous hash, so that none can be altered, lost or cut off unnoticed.

use std::{io, time::Duration};

use aether_core::{
    Domain, Hash, PublicKey,
    wire::{Reader, Writer},
};
use aether_mesh::{FrameReader, Node, Stream, identity::peer_id};
use aether_store::{Batch, MAX_VALUE};
use aether_task::spawn_blocking;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_util::bytes::Bytes;

use super::{
    proto::{read_bytes, write_bytes},
    published::Snapshot,
    storage::{APPLICATION, BULK_ROWS, Head, SESSIONS, Storage, Table, encode, row_key},
    ticket::Secret,
};
use crate::storage::source::Span;

/// The protocol name of snapshot streams.
pub(super) const STREAM: &str = "raft/1/snapshot";
const CHAIN: Domain = Domain::new("aether 2026-12 raft snapshot chunk v1");
/// The size at which a chunk is full.
const FULL_CHUNK: usize = 1 << 20;
/// The maximum frame length: a full chunk that ends with the longest row.
const MAX_FRAME: usize = MAX_VALUE + 2 * FULL_CHUNK;
/// The time without a byte after which a transfer has failed.
const STALL: Duration = Duration::from_secs(30);
/// The time limit for sending one frame. The fetcher stores rows at low priority, so its other
/// writes can delay it.
const SEND_TIMEOUT: Duration = Duration::from_secs(600);

/// The hash of the frames so far.
#[derive(Debug)]
struct Chain(Hash);

impl Chain {
    const fn new() -> Self {
        Self(Hash::from_bytes([0; 32]))
    }

    fn seal(&mut self, mut content: Vec<u8>) -> Bytes {
        self.0 = CHAIN.hasher().update(self.0.as_ref()).update(&content).finish();
        content.extend_from_slice(self.0.as_ref());
        content.into()
    }

    fn unseal(&mut self, frame: &Bytes) -> Option<Bytes> {
        let (content, hash) = frame.split_last_chunk()?;
        self.0 = CHAIN.hasher().update(self.0.as_ref()).update(content).finish();
        (self.0.as_bytes() == hash).then(|| frame.slice(..content.len()))
    }

    async fn next(&mut self, reader: &mut FrameReader) -> io::Result<Bytes> {
        let frame = reader.next_unless_stalled(STALL).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        self.unseal(&frame).ok_or_else(|| io::Error::other("corrupt snapshot chunk: hash mismatch"))
    }
}

/// A request to the host for a group's snapshot.
pub(super) type Request = (Secret, oneshot::Sender<Snapshot>);

/// Answers a fetcher.
pub(super) async fn serve(mut stream: Stream, host: mpsc::Sender<Request>) -> Option<()> {
    let mut secret = [0; 16];
    timeout(STALL, stream.read_exact(&mut secret)).await.ok()?.ok()?;
    let (reply, snapshot) = oneshot::channel();
    host.send((Secret(secret), reply)).await.ok()?;
    let snapshot = snapshot.await.ok()?;
    let (sender, mut frames) = mpsc::channel(2);
    // The blocking thread exits when this task ends, because the channel between them closes.
    drop(spawn_blocking(move || produce(&snapshot, &sender)));
    let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
    while let Some(frame) = frames.recv().await {
        timeout(SEND_TIMEOUT, writer.send(frame)).await.ok()?.ok()?;
    }
    // Dropping the stream could discard data that is still in flight.
    timeout(SEND_TIMEOUT, reader.next()).await.ok().map(drop)
}

/// Turns a snapshot into frames. After a read error it stops without the final frame. This call
/// blocks.
fn produce(snapshot: &Snapshot, frames: &mpsc::Sender<Bytes>) -> Option<()> {
    let mut chain = Chain::new();
    let mut send = |content| frames.blocking_send(chain.seal(content)).ok();
    send(encode(|writer| snapshot.head.write(writer.u64(snapshot.term))))?;
    let (mut chunk, mut len) = (Writer::default(), 0);
    for space in [APPLICATION, SESSIONS] {
        for row in snapshot.rows.iter_space(space, Span::prefix(&[], &mut Vec::new())) {
            let (key, value) = row.ok()?;
            write_bytes(chunk.u8(space), &key);
            write_bytes(&mut chunk, &value);
            len += key.len() + value.len() + 3;
            if len >= FULL_CHUNK {
                send(std::mem::take(&mut chunk).finish())?;
                len = 0;
            }
        }
    }
    if len > 0 {
        send(chunk.finish())?;
    }
    send(Vec::new())
}

/// Fetches a group's snapshot into an empty table. Returns the source's term and the table's head.
pub(super) async fn fetch(
    node: &Node,
    storage: &Storage,
    (source, group): (PublicKey, Secret),
    table: Table,
) -> io::Result<(u64, Head)> {
    let stream = node.open_bulk_stream(peer_id(&source), STREAM).await;
    let mut stream = stream.map_err(io::Error::other)?;
    stream.write_all(&group.0).await?;
    stream.flush().await?;
    let ((_writer, mut reader), mut chain) = (stream.into_frames(MAX_FRAME), Chain::new());
    let first = chain.next(&mut reader).await?;
    let mut first = Reader::new(&first);
    let term = first.u64().map_err(io::Error::other)?;
    let head = Head { table, ..Head::read(&mut first).map_err(io::Error::other)? };
    loop {
        let mut chunk = chain.next(&mut reader).await?;
        if chunk.is_empty() {
            return Ok((term, head));
        }
        while !chunk.is_empty() {
            let storage = storage.clone();
            chunk = spawn_blocking(move || store_rows(&storage, table, &chunk)).await??;
        }
    }
}

/// Writes a chunk's first rows, and returns the rest of the chunk. The table is marked as garbage
/// until it is installed. This call blocks.
fn store_rows(storage: &Storage, table: Table, chunk: &Bytes) -> io::Result<Bytes> {
    let (mut reader, mut batch) = (Reader::new(chunk), Batch::new());
    storage.set_garbage(&mut batch, table, true);
    for _ in 0..BULK_ROWS {
        let Ok(space) = reader.u8() else { break };
        let key = read_bytes(&mut reader).map_err(io::Error::other)?;
        let value = read_bytes(&mut reader).map_err(io::Error::other)?;
        batch.put(&storage.rows, row_key(table, space, key), value);
    }
    storage.store.commit_low_priority(batch).map_err(io::Error::other)?;
    Ok(chunk.slice_ref(reader.rest()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_or_missing_chunk_is_noticed() {
        let mut source = Chain::new();
        let [one, two] = [1, 2].map(|byte| source.seal(vec![byte; 10]));
        let mut fetcher = Chain::new();
        assert_eq!(fetcher.unseal(&one).unwrap(), [1; 10][..]);
        assert_eq!(fetcher.unseal(&two).unwrap(), [2; 10][..]);
        assert_eq!(Chain::new().unseal(&two), None);
        let mut flipped = one.to_vec();
        flipped[3] ^= 1;
        assert_eq!(Chain::new().unseal(&flipped.into()), None);
    }
}
