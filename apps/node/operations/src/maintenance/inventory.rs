//! The names of all that a node stores, kept in a file beside the store. The damage that costs a
//! replica can cost its record too, and `aether repair` must still name it.

use std::{fs, io, path::Path, time::Duration};

use aether_node_frame::feature::{Startup, Stored};
use aether_store::files::{self, Readers};

pub(super) const FILE: &str = "replicas.json";

/// How often the file is compared with what the node stores.
const INTERVAL: Duration = Duration::from_secs(1);

/// Returns what the node stored when it last ran, or `None` if the file is missing or unreadable.
pub(crate) fn read(data: &Path) -> Option<Vec<Stored>> {
    serde_json::from_slice(&fs::read(data.join(FILE)).ok()?).ok()
}

pub(super) fn write(data: &Path, stored: &[Stored]) -> io::Result<()> {
    files::replace(&data.join(FILE), &serde_json::to_vec(stored)?, Readers::Owner)
}

/// Keeps the file current with the features that are open, until the node is told to stop.
pub(crate) fn keep(start: &mut Startup<'_>) {
    let data = start.settings.node.data.clone();
    let features = start.features.clone();
    let stop = start.listeners.stop();
    start.listeners.spawn(async move {
        let mut stop = std::pin::pin!(stop);
        let mut written = read(&data);
        let mut is_stopping = false;
        while !is_stopping {
            is_stopping = tokio::time::timeout(INTERVAL, &mut stop).await.is_ok();
            let Some(stored) = features.stored().await else { continue };
            if written.as_ref() == Some(&stored) {
                continue;
            }
            let data = data.clone();
            let writing = move || write(&data, &stored).map(|()| stored);
            match aether_task::spawn_blocking(writing).await {
                Ok(Ok(stored)) => written = Some(stored),
                // A full or failed disk is reported by the store, and the next round tries again.
                failed => tracing::debug!(?failed, "failed to write {FILE}"),
            }
        }
    });
}
