//! Creating, joining and opening a node's partitioned maps.

use super::Spaces;
use crate::{
    log::proto::space::Mode,
    partitioned::{self, PartitionError, PartitionedMap, proto::Partitioning},
    replication::{OpenError, Space, Ticket},
};

impl Spaces {
    /// Creates a map with the given partitioning. It has no owners until some node, such as this
    /// one, [joins](PartitionedMap::join_members). [`Spaces::list`] lists the map as a space with
    /// this name, but not its partitions.
    ///
    /// # Errors
    /// The name is longer than 255 bytes, or the disk fails.
    pub async fn create_partitioned<K, V>(
        &self,
        name: &str,
        partitioning: Partitioning,
    ) -> Result<PartitionedMap<K, V>, PartitionError> {
        let control = self.create_with(name, Mode::Open, true).await?;
        partitioned::configure(&control, partitioning).await?;
        self.maps.open(&self.driver, control).await
    }

    /// Joins a map by its [ticket](PartitionedMap::ticket), to read and write it. This node only
    /// receives partitions once it [becomes a member](PartitionedMap::join_members).
    ///
    /// # Errors
    /// The ticket is invalid, or the disk fails.
    pub async fn join_partitioned<K, V>(
        &self,
        ticket: &str,
    ) -> Result<PartitionedMap<K, V>, PartitionError> {
        let ticket = Ticket::decode(ticket).map_err(OpenError::from)?;
        if ticket.genesis().mode() != Mode::Open {
            return Err(PartitionError::Mode);
        }
        let control = self.join_with(&ticket, true).await?;
        self.maps.open(&self.driver, control).await
    }

    /// Returns a map that this node created or joined earlier, by name or id.
    ///
    /// # Errors
    /// As [`Spaces::get`], or the space isn't a partitioned map on this node.
    pub async fn partitioned<K, V>(
        &self,
        id_or_name: &str,
    ) -> Result<PartitionedMap<K, V>, PartitionError> {
        let control = self.get(id_or_name).await?;
        if !control.is_partitioned() {
            return Err(PartitionError::NotPartitioned { name: id_or_name.to_owned() });
        }
        self.maps.open(&self.driver, control).await
    }

    /// If a newly opened space is a control space, resumes its partitioned map.
    pub(super) async fn resume_map(&self, space: &Space) {
        if !space.is_partitioned() {
            return;
        }
        // Not fatal: the spaces work without the map, and callers that open the map will get the
        // error.
        if let Err(error) = self.maps.open::<(), ()>(&self.driver, space.clone()).await {
            tracing::error!(space = %space.id(), %error, "failed to resume partitioned map");
        }
    }
}
