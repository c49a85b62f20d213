//! The running partitioned maps of a node.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::Mutex;

use super::{
    PartitionError, PartitionedMap,
    open_map::OpenMap,
    proto::{Partitioning, placement},
    task,
};
use crate::{
    log::proto::{id::SpaceId, map::Action},
    replication::{DriverHandle, Space},
};

/// Writes the owner's key and the settings of a new map to its control space.
pub(crate) async fn configure(
    control: &Space,
    partitioning: Partitioning,
) -> Result<(), PartitionError> {
    super::share_owner_key(control).await?;
    let settings = Action::Put(partitioning.encode());
    task::set(control, placement::config(), Vec::new(), settings).await
}

/// The running maps, whether or not they have handles.
#[derive(Debug, Default)]
pub(crate) struct Maps {
    running: Mutex<BTreeMap<SpaceId, Arc<OpenMap>>>,
}

impl Maps {
    /// Returns the map with this control space, opening it if necessary.
    pub(crate) async fn open<K, V>(
        &self,
        driver: &Arc<DriverHandle>,
        control: Space,
    ) -> Result<PartitionedMap<K, V>, PartitionError> {
        let mut running = self.running.lock().await;
        let id = control.id();
        if let Some(open_map) =
            running.get(&id).filter(|open_map| !open_map.shared.control.is_left())
        {
            return Ok(PartitionedMap::new(Arc::clone(open_map)));
        }
        let open_map = Arc::new(OpenMap::open(driver, control).await?);
        running.insert(id, Arc::clone(&open_map));
        Ok(PartitionedMap::new(open_map))
    }

    /// Stops the map with this id, if any. Call this before closing or deleting its space.
    pub(crate) async fn stop(&self, map: &SpaceId) {
        if let Some(open_map) = self.running.lock().await.remove(map) {
            open_map.stop();
        }
    }
}
