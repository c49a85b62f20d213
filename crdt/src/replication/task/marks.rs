//! Marking the spaces that have keeps or checkpoints, which earlier releases can't open. `aether
//! upgrade check` can't read the store of a running node, so each has a file in `kept-spaces`, with
//! its id.

use aether_store::files::{self, Readers};

use super::Driver;
use crate::log::proto::id::SpaceId;

impl Driver {
    /// Marks a space before its first keep or checkpoint is stored. The space works without that.
    pub(super) fn mark_keeps(&mut self, space: SpaceId) {
        let Some((open, data)) = self.spaces.get_mut(&space).zip(self.data.as_ref()) else {
            return;
        };
        let is_newer = open.replica.access().has_keeps() || open.replica.book().has_checkpoints();
        if open.is_marked || !is_newer {
            return;
        }
        open.is_marked = true;
        let id = space.to_string();
        let path = data.join("kept-spaces").join(&id);
        let write = || files::replace(&path, id.as_bytes(), Readers::Default);
        if !path.exists()
            && let Err(error) =
                files::create_private_dir(files::parent(&path)).and_then(|()| write())
        {
            tracing::warn!(
                "failed to write {}: {error}; `aether upgrade check` may be wrong about this space \
                 until the node restarts",
                path.display()
            );
        }
    }
}
