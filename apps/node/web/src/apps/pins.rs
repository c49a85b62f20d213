//! The blobs that are kept for an app.

use aether_mesh::{BlobId, Blobs, PeerId, blobs::PinScope};
use aether_node_api::{errors::error_chain, problem::Problem};
use axum::http::StatusCode;

use super::invalid;

/// The limits of an app's folder.
pub(super) const MAX_FILES: usize = 10_000;
pub(super) const MAX_BYTES: u64 = 256 << 20;

/// Why a blob is kept.
#[derive(Clone, Copy)]
pub(super) enum Pin {
    /// It is the source, or one of the last releases.
    Served,
    /// The latest ticket names it.
    Published,
    /// A page has added it.
    Uploaded,
}

impl Pin {
    pub(super) const ALL: [Self; 3] = [Self::Served, Self::Published, Self::Uploaded];

    pub(super) fn name(self, app: &str) -> String {
        let reason = match self {
            Self::Served => "served",
            Self::Published => "published",
            Self::Uploaded => "uploaded",
        };
        format!("app_{app}_{reason}")
    }

    pub(super) fn list(self, blobs: &Blobs, app: &str) -> Vec<BlobId> {
        let name = self.name(app);
        blobs.pins().into_iter().filter(|pin| pin.name == name).map(|pin| pin.id).collect()
    }

    pub(super) async fn keep(self, blobs: &Blobs, app: &str, files: BlobId) -> Result<(), Problem> {
        let pinned = blobs.pin(files, &self.name(app), PinScope::Collection).await;
        pinned.map_err(|error| Problem::new(StatusCode::INSUFFICIENT_STORAGE, error_chain(&error)))
    }

    /// Removes these pins but some, and deletes the files of those releases. A pin that stays only
    /// takes room until the next call.
    pub(super) async fn release(self, blobs: &Blobs, app: &str, except: &[BlobId]) {
        for id in self.list(blobs, app).into_iter().filter(|id| !except.contains(id)) {
            match (blobs.unpin(id, &self.name(app)).await, self) {
                (Err(error), _) => tracing::warn!(%error, %id, app, "failed to unpin a blob"),
                // Spaces may still refer to what pages have added.
                (Ok(_), Self::Uploaded) => {}
                (Ok(_), Self::Served | Self::Published) => delete_release(blobs, id).await,
            }
        }
    }
}

async fn delete_release(blobs: &Blobs, files: BlobId) {
    let store = blobs.store().clone();
    let delete = move || {
        let list = store.collection(&files).unwrap_or_default();
        for id in list.iter().map(|(_, file)| file.id).chain([files]) {
            // What is pinned or being read stays, until its room is needed.
            let _ = store.remove(&id);
        }
    };
    let _ = aether_task::spawn_blocking(delete).await;
}

/// Fetches the files of an app, each verified by its hash.
pub(super) async fn fetch(blobs: &Blobs, files: BlobId, publisher: PeerId) -> Result<(), Problem> {
    let absent = |error| {
        let detail = format!(
            "failed to fetch the app's files: {error}; its publisher, or a node that has opened \
             this ticket, must be online"
        );
        Problem::new(StatusCode::NOT_FOUND, detail)
    };
    blobs.get(files).from(publisher).await.map_err(absent)?;
    let list = blobs.collection(files).await.map_err(|error| invalid(error_chain(&error)))?;
    let bytes = list.iter().fold(0_u64, |sum, (_, entry)| sum.saturating_add(entry.size));
    check_size(list.len(), bytes).map_err(invalid)?;
    list.get("index.html").ok_or_else(|| invalid("the app has no index.html"))?;
    blobs.get(files).from(publisher).with_content().await.map(drop).map_err(absent)
}

pub(super) fn check_size(files: usize, bytes: u64) -> Result<(), String> {
    if files <= MAX_FILES && bytes <= MAX_BYTES {
        return Ok(());
    }
    Err(format!(
        "the app has at least {files} files and {bytes} bytes, but the limits are {MAX_FILES} \
         files and {} MiB: serve only the built folder, and add large files as blobs",
        MAX_BYTES >> 20
    ))
}
