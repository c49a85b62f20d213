//! Repeating a batch whose answer was lost, so that it counts once.
//!
//! A key that has changed since just before the first attempt is left alone. Either that attempt
//! wrote it, or a later write did, which would have replaced it. The node remembers nothing for
//! this, so it holds through a crash at any moment.

use std::collections::BTreeSet;

use aether_crdt::{Changed, Map, proto::id::Position};
use aether_node_api::{problem::Problem, spaces::MapBatch};
use futures::FutureExt as _;

use super::{blocking, value::AnyJson};

/// Removes the keys from a batch that have changed after a position. Changes that were compacted
/// away can't be seen, and their keys stay.
pub(super) async fn skip_changed(
    map: &Map<String, AnyJson>,
    after: u64,
    mut batch: MapBatch,
) -> Result<MapBatch, Problem> {
    let mut watch = map.watch(Some(Position::from_number(after)));
    blocking(move || {
        let mut removed = BTreeSet::from_iter(batch.remove);
        // A watch waits only once it has read all that is stored.
        while let Some(changed) = watch.next().now_or_never().flatten() {
            if let Changed::Key { key, .. } = changed? {
                batch.put.remove(&key);
                removed.remove(&key);
            }
        }
        Ok(MapBatch { put: batch.put, remove: removed.into_iter().collect() })
    })
    .await
}
