//! Backups: a snapshot of all of a broker's rows, in one file.
//!
//! The file is an [envelope](aether_consensus::raft::backup) with the line `aether queue backup 1`
//! and no header. Each part is a CBOR sequence of byte strings: alternating keys and values of
//! [rows](crate::machine::rows).

use std::io::{self, Read, Seek};

use aether_consensus::{
    View,
    raft::{
        OpenError, Opening, Snapshot,
        backup::{Decoder, Encoder, FULL_PART, ReadError},
    },
};
use aether_mesh::{Clock, Node};
use aether_task::Spawn as _;
use bytes::Bytes;
use futures::{Stream, stream};
use tokio::sync::mpsc;

use super::{Broker, Options};
use crate::{
    error::Error,
    machine::{
        op::Op,
        rows::{META, Meta, decode, encode},
    },
};

const LINE: &str = "aether queue backup 1";

/// An upper bound on the sustained rate at which a broker issues task ids and lease tokens. At this
/// rate, ids and tokens still fit in 14 digits after thirty years.
const MAX_PER_MILLISECOND: u64 = 100;

/// 2025-01-01 in milliseconds since 1970, which is earlier than any broker's first change.
const EARLIEST: u64 = 1_735_689_600_000;

type Row = (Vec<u8>, Vec<u8>);

/// An error checking or restoring a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The file is not a broker's backup, is damaged, or can't be read.
    #[error(transparent)]
    File(#[from] ReadError),
    /// The broker can't be created.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The broker was created, but doesn't answer.
    #[error(transparent)]
    Broker(#[from] Error),
}

/// A broker backup that has passed its integrity check.
#[derive(Debug)]
#[non_exhaustive]
pub struct Backup<R> {
    /// The time of the broker's last change, in milliseconds since 1970.
    pub time: u64,
    /// The number of streams.
    pub streams: u64,
    /// The number of queues.
    pub queues: u64,
    /// The number of tasks, including finished ones that are still retained.
    pub tasks: u64,
    parts: Decoder<R>,
}

/// Returns the rows of the next part, or `None` after the last.
fn read_rows(parts: &mut Decoder<impl Read + Seek>) -> Result<Option<Vec<Row>>, ReadError> {
    let Some(part) = parts.next_part()? else { return Ok(None) };
    let mut decoder = minicbor::Decoder::new(&part);
    let mut rows = Vec::new();
    while decoder.position() < part.len() {
        let mut bytes = || decoder.bytes().map(<[u8]>::to_vec).map_err(|_| ReadError::Damaged);
        rows.push((bytes()?, bytes()?));
    }
    Ok(Some(rows))
}

impl<R: Read + Seek> Backup<R> {
    /// Reads the whole file, and verifies its checksum and each of its parts. This call blocks.
    ///
    /// # Errors
    /// The file is not a broker's backup, is damaged, or can't be read.
    pub fn check(file: R) -> Result<Self, RestoreError> {
        let (parts, []) = Decoder::open(file, LINE)?;
        let mut backup = Self { time: 0, streams: 0, queues: 0, tasks: 0, parts };
        while let Some(rows) = read_rows(&mut backup.parts)? {
            for (key, value) in rows {
                match &key[..] {
                    META => {
                        let meta: Meta =
                            minicbor::decode(&value).map_err(|_| ReadError::Damaged)?;
                        backup.time = meta.time;
                    }
                    [b's', ..] => backup.streams += 1,
                    [b'q', ..] => backup.queues += 1,
                    [b't', ..] => backup.tasks += 1,
                    _ => {}
                }
            }
        }
        backup.parts.rewind()?;
        Ok(backup)
    }
}

/// If this is the metadata row, advances its id counters past any value that the broker can have
/// issued since the backup. A later restore of the same backup thus never reuses the ids of an
/// earlier restore.
fn advance(key: Vec<u8>, value: Vec<u8>, now: u64) -> Row {
    if key != META {
        return (key, value);
    }
    let mut meta: Meta = decode(&value);
    let elapsed = now.saturating_sub(meta.time.max(EARLIEST));
    meta.serial += elapsed * MAX_PER_MILLISECOND;
    meta.last_task += elapsed * MAX_PER_MILLISECOND;
    (key, encode(&meta))
}

/// Sends the backup file in chunks, except for the final chunk, which is returned. Returns `None`
/// if the receiver was dropped.
fn write(view: &View<'_>, chunks: &mpsc::Sender<Result<Bytes, Error>>) -> Option<Bytes> {
    let send = |chunk: Vec<u8>| chunks.blocking_send(Ok(chunk.into())).ok();
    let (mut encoder, start) = Encoder::start(LINE, &[]);
    send(start)?;
    let mut rows = view.range(&[0][..]..&[u8::MAX]).peekable();
    while rows.peek().is_some() {
        let mut part = minicbor::Encoder::new(Vec::new());
        while let Some((key, value)) = rows.next_if(|_| part.writer().len() < FULL_PART) {
            part.bytes(&key)
                .and_then(|part| part.bytes(&value))
                .expect("writing to a Vec never fails");
        }
        send(encoder.part(part.writer()))?;
    }
    Some(encoder.finish().into())
}

impl Broker {
    /// Returns the chunks of a backup: all streams, consumers, queues, tasks and schedules at one
    /// moment. Linearizable.
    ///
    /// # Errors
    /// The broker doesn't answer. The stream ends with an error if a row can't be read.
    pub async fn backup(&self) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
        Ok(self.save(self.0.group.snapshot().await?))
    }

    /// Like [`backup`](Self::backup), but reads this member's copy: it needs no majority, works
    /// after the member has stopped, and may lack the latest writes.
    ///
    /// # Errors
    /// The node has no copy. The stream ends with an error if a row can't be read.
    pub fn backup_local(&self) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
        Ok(self.save(self.0.group.last_snapshot()?))
    }

    fn save(&self, snapshot: Snapshot) -> impl Stream<Item = Result<Bytes, Error>> + use<> {
        let (sender, mut chunks) = mpsc::channel(2);
        self.0.runtime.spawn_blocking_task(move || {
            // The final chunk is sent only if every row was read.
            let end = snapshot.read(|view| write(view, &sender)).map_err(Error::from).transpose();
            end.map(|end| sender.blocking_send(end).is_ok())
        });
        stream::poll_fn(move |context| chunks.poll_recv(context))
    }

    /// Creates a broker from a backup, for other nodes to join. New task ids and fencing tokens are
    /// higher than any that the old broker may have issued. Tasks completed and messages
    /// acknowledged after the backup are delivered again. Anything that became due since the backup
    /// is due immediately.
    ///
    /// If the node is a member of a broker of that name, the new broker replaces it once fully
    /// restored, and **this node's copy of the old one is deleted**. The old broker's other members
    /// stop when they learn of the new broker, and keep their copies until they [join](Self::join)
    /// it.
    ///
    /// # Errors
    /// The name or the number of voters is invalid, or the file or storage fails.
    pub async fn restore(
        node: &Node,
        (name, voters): (&str, u8),
        backup: Backup<impl Read + Seek + Send + 'static>,
        options: Options,
    ) -> Result<Self, RestoreError> {
        let name = Self::NAMESPACE.group(name)?;
        let mut parts = backup.parts;
        let now = Clock::wall_millis();
        let rows = std::iter::from_fn(move || read_rows(&mut parts).transpose());
        let rows = rows.fuse().flat_map(move |part| match part {
            Ok(rows) => rows.into_iter().map(|(key, value)| Ok(advance(key, value, now))).collect(),
            Err(error) => vec![Err(io::Error::other(error))],
        });
        let opening = Opening::Restore(&name, voters, Box::new(rows));
        let broker = Self::start(node, opening, options).await?;
        broker.submit(&Op::Leap).await?;
        Ok(broker)
    }
}
