//! Repeating a batch whose answer was lost, so that it counts once.
//!
//! A key that has changed since just before the first attempt is left alone. Either that attempt
//! wrote it, or a later write did, which would have replaced it. The node remembers nothing for
//! this, so it holds through a crash at any moment.

use std::collections::BTreeSet;

use aether_crdt::{Changed, Map, proto::id::Position};
use aether_node_api::{problem::Problem, spaces::MapBatch};
use axum::http::StatusCode;
use futures::FutureExt as _;

use super::{blocking, value::AnyJson};

/// Removes the keys from a batch that have changed after a position. A compaction or a restore may
/// have hidden changes. The other keys then stay, unless the batch `must_be_sure`.
pub(super) async fn skip_changed(
    map: &Map<String, AnyJson>,
    after: u64,
    must_be_sure: bool,
    mut batch: MapBatch,
) -> Result<MapBatch, Problem> {
    let mut watch = map.watch(Some(Position::from_number(after)));
    let map = map.clone();
    let rest = blocking(move || {
        let mut removed = BTreeSet::from_iter(batch.remove);
        let mut has_gap = false;
        // A watch waits only once it has read all that is stored.
        while let Some(changed) = watch.next().now_or_never().flatten() {
            match changed? {
                Changed::Key { key, .. } => {
                    batch.put.remove(&key);
                    removed.remove(&key);
                }
                Changed::Rebuilt => has_gap = true,
            }
        }
        if !(has_gap && must_be_sure) {
            return Ok(Some(MapBatch { put: batch.put, remove: removed.into_iter().collect() }));
        }
        let puts = batch.put.into_iter().map(|(key, value)| (key, Some(value)));
        for (key, value) in puts.chain(removed.into_iter().map(|key| (key, None))) {
            if map.get(&key)?.map(|AnyJson(value)| value) != value {
                return Ok(None);
            }
        }
        Ok(Some(MapBatch::default()))
    });
    rest.await?.ok_or_else(|| {
        let detail = format!(
            "can't tell which keys have changed after position {after}: read them, and write again \
             if that is still right"
        );
        Problem::new(StatusCode::PRECONDITION_FAILED, detail)
    })
}
