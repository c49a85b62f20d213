//! Backups of a sharded map: its layout, and a scan of its keys.
//!
//! The file is an [envelope](aether_consensus::raft::backup) identified by the line `aether map
//! backup 1`. Its header holds the number of shards (4 bytes), the number of replicas (1 byte) and
//! the split size (8 bytes). Each part is an [`Import`] of keys.

use std::{
    io::{Read, Seek},
    ops::Range,
};

use aether_consensus::raft::{
    Opening,
    backup::{Decoder, Encoder, FULL_PART},
};
use aether_core::wire::{Reader, WireError, Writer};
use aether_mesh::Node;
use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;

use super::{
    agent,
    handle::ShardedMap,
    table::{Layout, Table},
};
use crate::{
    backup::{Parts, RestoreError},
    error::Error,
    machine::{Import, Op, shard::SLOTS},
    maintenance::submit,
    store::Options,
};

const LINE: &str = "aether map backup 1";

/// A verified backup of a sharded map.
#[derive(Debug)]
#[non_exhaustive]
pub struct Backup<R> {
    /// The map's layout. `shards` is the number of shards at the time of the backup.
    pub layout: Layout,
    /// The number of keys.
    pub keys: u64,
    parts: Parts<R>,
}

fn header(table: &Table) -> Vec<u8> {
    let mut writer = Writer::default();
    let shards =
        u32::try_from(table.shards.len()).expect("the number of shards is limited to MAX_SHARDS");
    writer.u32(shards).u8(table.replicas).u64(table.split_size);
    writer.finish()
}

fn read_layout(reader: &mut Reader<'_>) -> Result<Layout, WireError> {
    Ok(Layout { shards: reader.u32()?, replicas: reader.u8()?, split_size: reader.u64()? })
}

/// Returns the ranges of hash slots that don't belong to any of the `skipped` shards.
fn slots_without(table: &Table, skipped: &[usize]) -> Vec<Range<u64>> {
    let shards = skipped.iter().filter_map(|number| table.shards.get(*number));
    let mut gaps: Vec<_> = shards.map(|shard| shard.points.clone()).collect();
    gaps.sort_by_key(|gap| gap.start);
    let mut ranges = Vec::new();
    let mut start = 0;
    for gap in gaps {
        ranges.push(start..gap.start);
        start = start.max(gap.end);
    }
    ranges.push(start..SLOTS);
    ranges.retain(|range| !range.is_empty());
    ranges
}

impl<R: Read + Seek> Backup<R> {
    /// Reads the whole file, verifying its checksum and decoding every part. This call blocks.
    ///
    /// # Errors
    /// The file is not a sharded map's backup, is damaged, or can't be read.
    pub fn check(file: R) -> Result<Self, RestoreError> {
        let (decoder, header) = Decoder::open::<13>(file, LINE)?;
        let layout = read_layout(&mut Reader::new(&header)).map_err(|_| RestoreError::Damaged)?;
        let mut parts = Parts(decoder);
        Ok(Self { layout, keys: parts.count()?.0, parts })
    }
}

impl ShardedMap {
    /// Returns the chunks of a backup, which has every write that was acknowledged before the call.
    ///
    /// **Consistency.** As with a [scan](Self::scan), this is not a point-in-time snapshot of the
    /// whole map. Keys with the same hash tag are read atomically if they total less than 1 MiB and
    /// 4,096 keys.
    ///
    /// # Errors
    /// The directory is unavailable. The stream ends with an error if a shard is unavailable.
    pub async fn backup(&self) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
        Ok(self.save(&*self.router().directory.current().await?, &[], false))
    }

    /// Like [`backup`](Self::backup), but reads any reachable copy of each shard. It needs no
    /// majority and works after the map was superseded, but may miss the latest writes. The
    /// `skipped` shards are left out; see [`Health::without_copy`](super::Health::without_copy).
    ///
    /// # Errors
    /// The node has no shard table. The stream ends with an error if no copy of some shard is
    /// reachable.
    pub fn backup_local(
        &self,
        skipped: &[usize],
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
        match self.router().directory.last_table()? {
            table if table.epoch == 0 => {
                Err(Error::Invalid("this node has not received the shard table yet"))
            }
            table => Ok(self.save(&table, skipped, true)),
        }
    }

    fn save(
        &self,
        table: &Table,
        skipped: &[usize],
        is_local: bool,
    ) -> impl Stream<Item = Result<Bytes, Error>> + use<> {
        let (encoder, start) = Encoder::start(LINE, &header(table));
        let map = self.clone();
        let scan = move |slots| map.scan_slots(slots, is_local);
        let kvs = stream::iter(slots_without(table, skipped)).flat_map(scan).boxed().fuse();
        let rest = stream::try_unfold((kvs, Some(encoder)), |(mut kvs, encoder)| async move {
            let Some(mut encoder) = encoder else { return Ok(None) };
            let mut part = Import::default();
            let mut size = 0;
            while size < FULL_PART
                && let Some(kv) = kvs.try_next().await?
            {
                size += kv.encoded_len() + 4;
                part.kvs.push(kv);
            }
            Ok(Some(match part.kvs.is_empty() {
                true => (encoder.finish(), (kvs, None)),
                false => (encoder.part(&part.encode_to_vec()), (kvs, Some(encoder))),
            }))
        });
        stream::iter([Ok(start)]).chain(rest).map_ok(Bytes::from)
    }

    /// Creates a map from a backup, with all its shards on this node. Revisions start far ahead of
    /// the old map's, and key versions restart at 1. A failed restore leaves nothing behind. A
    /// crash during the restore leaves a map that can't be opened.
    ///
    /// If the node already has a map with this name, shut that map down first. **This node's data
    /// of the old map is deleted.** The other nodes of the old map stop when they learn of the new
    /// map, and keep their data until they [join](Self::join) the new map.
    ///
    /// # Errors
    /// The name is invalid, the file can't be read, or storage fails.
    pub async fn restore(
        node: &Node,
        name: &str,
        backup: Backup<impl Read + Seek + Send + 'static>,
        options: Options,
    ) -> Result<Self, RestoreError> {
        backup.layout.check()?;
        let directory = Self::NAMESPACE.group(name)?;
        let no_rows = Box::new(std::iter::empty());
        let opening = Opening::Restore(&directory, backup.layout.replicas, no_rows);
        let group = Self::open_directory(node, opening, options).await?;
        agent::forget_shards(node, &directory).await?;
        let table = Table { is_restoring: true, ..Table::new(node.id(), backup.layout) };
        let map = Self::found(node, group, table, options).await?;
        if let Err(error) = map.fill(backup.parts).await {
            map.shutdown().await;
            Self::forget(node, name).await?;
            return Err(error);
        }
        Ok(map)
    }

    async fn fill(
        &self,
        parts: Parts<impl Read + Seek + Send + 'static>,
    ) -> Result<(), RestoreError> {
        let router = self.router();
        for replica in (0..self.table()?.shards.len()).filter_map(|number| router.replica(number)) {
            // Never reuse a revision that a client may have seen in the old map.
            submit(&replica.group, Op::Advance(0)).await?;
        }
        let mut parts = parts.read(router.node.runtime());
        while let Some(part) = parts.recv().await {
            let pairs: Vec<_> = part?.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect();
            self.put_all(pairs).await?;
        }
        let finish = |table: &mut Table| {
            table.is_restoring = false;
            Ok(())
        };
        Ok(router.directory.update(finish).await?)
    }
}
