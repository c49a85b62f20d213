//! Splitting a shard while clients write: its lower points pass to the new shard piece by piece.
//!
//! Only the keys of one piece are ever unavailable, for two writes and a read. Each step follows
//! from the two shards' states, so whichever node leads the new shard next goes on from there.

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
        shard::{Handoff, Points, first_key, point_in, results},
    },
    maintenance::submit,
    rpc::DeleteRangeRequest,
};

/// The rows, and their bytes, at which a piece or a part of one is full.
const FULL: (usize, u64) = (1024, 1 << 20);

/// Moves some points and their keys from a shard to its child. Both must be open on this node.
pub(super) async fn run(parent: &Replica, child: &Replica, points: Points) -> Result<(), Error> {
    loop {
        let owned = child.group.query(|_, view| view.meta().points).await?.unwrap_or_default();
        if owned.end >= points.end {
            return discard(parent, points).await;
        }
        let (rest, snapshot) =
            (Points { start: owned.end, ..points }, parent.group.local_snapshot()?);
        let piece = parent.read_blocking(snapshot, move |view| Ok(next_piece(view, rest))).await?;
        // This does nothing if an earlier leader has released a piece, which is then the one to go.
        submit(&parent.group, Op::Release(piece)).await?;
        hand_over(parent, child, rest.start).await?;
    }
}

/// Returns the lowest of some points, as far as they fill a piece. It has at least one.
fn next_piece(view: &View<'_>, points: Points) -> Points {
    let mut bytes = 0;
    let keys = live(view, (&first_key(points.start), &first_key(points.end)), 0);
    let mut keys = keys.enumerate().skip_while(|(count, (_, version))| {
        bytes += version.size;
        *count < FULL.0 && bytes < FULL.1
    });
    let last =
        [keys.next().map(|(_, (key, _))| key), results(view, points).nth(FULL.0).map(|it| it.key)];
    // The point that fills it may be a large tag, which then goes next, and holds up no other.
    let ends = last.iter().flatten().map(|key| u64::from(point_in(key)).max(points.start + 1));
    Points { end: ends.min().unwrap_or(points.end), ..points }
}

/// Has the child adopt what the parent has released from a point on.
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
    // The last part passes the points, and is sent only if every row was read and adopted.
    let (last, ()) = tokio::try_join!(read, adopt)?;
    submit(&child.group, Op::Adopt(last)).await.map(drop)
}

/// Sends the parts of a piece, except for the last. Returns that, unless the receiver has left.
fn read_parts(view: &View<'_>, start: u64, parts: &mpsc::Sender<Handoff>) -> Option<Handoff> {
    let meta = view.meta();
    let points = Points { start, end: meta.points?.start };
    let empty = Handoff {
        points: Points { start, end: start },
        revision: meta.revision,
        ..Handoff::default()
    };
    let keys = live(view, (&first_key(start), &first_key(points.end)), 0);
    let keys = keys.map(|(key, version)| (view.load(key, &version), true));
    let (mut part, mut bytes) = (empty.clone(), 0);
    for (row, is_key) in keys.chain(results(view, points).map(|row| (row, false))) {
        if part.kvs.len() + part.results.len() > 4 * FULL.0 || bytes > 2 * FULL.1 {
            parts.blocking_send(std::mem::replace(&mut part, empty.clone())).ok()?;
            bytes = 0;
        }
        bytes += row.encoded_len() as u64;
        if is_key { &mut part.kvs } else { &mut part.results }.push(row);
    }
    Some(Handoff { points, ..part })
}

/// Deletes the parent's keys at points that its child has adopted.
async fn discard(parent: &Replica, points: Points) -> Result<(), Error> {
    let (mut key, end) = (Bytes::from(first_key(points.start)), Bytes::from(first_key(points.end)));
    while key < end {
        let (from, to) = (key.clone(), end.clone());
        let find = move |view: &View<'_>| Ok(live(view, (&from, &to), 0).nth(FULL.0));
        let found = parent.read_blocking(parent.group.snapshot().await?, find).await?;
        let range_end = found.map_or_else(|| end.clone(), |(key, _)| key);
        let range = DeleteRangeRequest { key, range_end: range_end.clone(), prev_kv: false };
        submit(&parent.group, Op::Discard(range)).await?;
        key = range_end;
    }
    Ok(())
}
