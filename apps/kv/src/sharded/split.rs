//! Online shard splits. The lower hash slots of the parent shard move to the new (child) shard one
//! small range of slots at a time. Such a range is called a piece.
//!
//! Only the keys of one piece are unavailable at a time, for the duration of two writes and a read.
//! Each step is derived from the state of the two shards, so a new leader of the child shard can
//! resume the split.

use aether_consensus::{SubmitError, View};
use bytes::Bytes;
use prost::Message as _;
use tokio::sync::mpsc;

use super::replica::Replica;
use crate::{
    error::Error,
    machine::{
        Op,
        range::live,
        rows::Rows as _,
        shard::{Handoff, Slots, first_key, results, slot_of},
    },
    maintenance::submit,
    rpc::DeleteRangeRequest,
};

/// The number of rows at which a piece (a range of hash slots moved in one step) is full. Batch
/// limits are derived from this number.
const PIECE_ROWS: usize = 1024;
/// The size in bytes at which a piece (a range of hash slots moved in one step) is full.
const PIECE_BYTES: u64 = 1 << 20;

/// Moves hash slots and their keys from a shard to its child. Both must be open on this node.
pub(super) async fn run(parent: &Replica, child: &Replica, slots: Slots) -> Result<(), Error> {
    loop {
        let owned = child.group.query(|_, view| view.meta().slots).await?.unwrap_or_default();
        if owned.end >= slots.end {
            return discard(parent, slots).await;
        }
        let rest = Slots { start: owned.end, ..slots };
        let snapshot = parent.group.local_snapshot()?;
        let piece = parent.read_blocking(snapshot, move |view| Ok(next_piece(view, rest))).await?;
        // If an earlier leader has already released a range of slots, `Release` is a no-op, and
        // `hand_over` copies that earlier range instead.
        submit(&parent.group, Op::Release(piece)).await?;
        hand_over(parent, child, rest.start).await?;
    }
}

/// Returns the next range to move: as many of the lowest `slots` as fit within the row and byte
/// limits, but at least one slot.
fn next_piece(view: &View<'_>, slots: Slots) -> Slots {
    let mut bytes = 0;
    let keys = live(view, &first_key(slots.start), &first_key(slots.end), 0);
    let mut keys = keys.enumerate().skip_while(|(count, (_, version))| {
        bytes += version.size;
        *count < PIECE_ROWS && bytes < PIECE_BYTES
    });
    let last = [
        keys.next().map(|(_, (key, _))| key),
        results(view, slots).nth(PIECE_ROWS).map(|result| result.key),
    ];
    // End the range before the slot that exceeds the limits. That slot may hold a hash tag with a
    // lot of data, and moving it in the next step avoids blocking other keys.
    let ends = last.iter().flatten().map(|key| u64::from(slot_of(key)).max(slots.start + 1));
    Slots { end: ends.min().unwrap_or(slots.end), ..slots }
}

/// Copies the hash slots that the parent shard has released to the child shard, beginning at slot
/// `start`.
async fn hand_over(parent: &Replica, child: &Replica, start: u64) -> Result<(), Error> {
    let (sender, mut parts) = mpsc::channel(1);
    let snapshot = parent.group.local_snapshot()?;
    let read = parent.read_blocking(snapshot, move |view| {
        read_parts(view, start, &sender).ok_or(SubmitError::Closed.into())
    });
    let adopt = async move {
        while let Some(part) = parts.recv().await {
            submit(&child.group, Op::Adopt(part)).await?;
        }
        Ok(())
    };
    // The last batch transfers ownership of the slots, so send it only after all rows were read and
    // the child has stored all earlier batches.
    let (last, ()) = tokio::try_join!(read, adopt)?;
    submit(&child.group, Op::Adopt(last)).await.map(drop)
}

/// Sends the batches of a slot range to `parts`, except the last batch, which is returned. Returns
/// `None` if the receiver was dropped.
fn read_parts(view: &View<'_>, start: u64, parts: &mpsc::Sender<Handoff>) -> Option<Handoff> {
    let meta = view.meta();
    let slots = Slots { start, end: meta.slots?.start };
    let empty = Handoff {
        slots: Slots { start, end: start },
        revision: meta.revision,
        ..Handoff::default()
    };
    let keys = live(view, &first_key(start), &first_key(slots.end), 0);
    let keys = keys.map(|(key, version)| (view.load(key, &version), true));
    let mut part = empty.clone();
    let mut bytes = 0;
    for (row, is_key) in keys.chain(results(view, slots).map(|row| (row, false))) {
        if part.kvs.len() + part.results.len() > 4 * PIECE_ROWS || bytes > 2 * PIECE_BYTES {
            parts.blocking_send(std::mem::replace(&mut part, empty.clone())).ok()?;
            bytes = 0;
        }
        bytes += row.encoded_len() as u64;
        if is_key { &mut part.kvs } else { &mut part.results }.push(row);
    }
    Some(Handoff { slots, ..part })
}

/// Deletes the parent shard's keys in the hash slots that have moved to its child.
async fn discard(parent: &Replica, slots: Slots) -> Result<(), Error> {
    let mut key = Bytes::from(first_key(slots.start));
    let end = Bytes::from(first_key(slots.end));
    while key < end {
        let from = key.clone();
        let to = end.clone();
        let find = move |view: &View<'_>| Ok(live(view, &from, &to, 0).nth(PIECE_ROWS));
        let found = parent.read_blocking(parent.group.snapshot().await?, find).await?;
        let range_end = found.map_or_else(|| end.clone(), |(key, _)| key);
        let range = DeleteRangeRequest { key, range_end: range_end.clone(), prev_kv: false };
        submit(&parent.group, Op::Discard(range)).await?;
        key = range_end;
    }
    Ok(())
}
