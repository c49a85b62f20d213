//! The names of a node's replicas, kept in a file beside the store. The damage that costs a replica
//! can cost its record too, and `aether repair` must still name it.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use aether_store::files::{self, Readers};
use serde::{Deserialize, Serialize};

use crate::{
    feature::{Features, Startup},
    replication::{Cluster, ReplicationKind},
};

const FILE: &str = "replicas.json";

/// How often the file is compared with the node's replicas.
const INTERVAL: Duration = Duration::from_secs(1);

/// A replica that a node has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) kind: ReplicationKind,
    pub(super) name: String,
}

/// Returns the replicas that the node had when it last ran, or `None` if the file is missing or
/// unreadable. Earlier releases didn't write it.
pub(super) fn read(data: &Path) -> Option<Vec<Entry>> {
    serde_json::from_slice(&fs::read(data.join(FILE)).ok()?).ok()
}

/// Keeps the file current with the features that are open, until the node is told to stop.
pub(crate) fn keep(start: &mut Startup<'_>) {
    let data = &start.settings.node.data;
    let features = start.features.clone();
    let mut writer = Writer { path: data.join(FILE), written: read(data), features };
    let stop = start.listeners.stop();
    start.listeners.spawn(async move {
        let mut stop = std::pin::pin!(stop);
        loop {
            let is_stopping = tokio::time::timeout(INTERVAL, &mut stop).await.is_ok();
            writer.update().await;
            if is_stopping {
                return;
            }
        }
    });
}

struct Writer {
    path: PathBuf,
    written: Option<Vec<Entry>>,
    features: Features,
}

impl Writer {
    async fn update(&mut self) {
        let entry =
            |Cluster { kind, name }: Cluster<'_>| Entry { kind: kind.id, name: name.into() };
        let replicas = self.features.report().await.replicas;
        let entries: Vec<_> = replicas.iter().map(|replica| entry(replica.cluster())).collect();
        if self.written.as_ref() == Some(&entries) {
            return;
        }
        let path = self.path.clone();
        let json = serde_json::to_vec(&entries).expect("names are plain strings");
        let write = move || files::replace(&path, &json, Readers::Owner);
        match tokio::task::spawn_blocking(write).await {
            Ok(Ok(())) => self.written = Some(entries),
            // A full or failed disk is reported by the store, and the next round tries again.
            failed => tracing::debug!(?failed, "failed to write {}", self.path.display()),
        }
    }
}
