//! Creating, joining and opening a node's partitioned maps.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Spaces;
use crate::{
    log::proto::space::Mode,
    partitioned::{self, PartitionError, PartitionedMap, proto::Partitioning},
    replication::{Errand, OpenError, Space, Ticket},
};

/// How long a ticket's issuer is sought, to learn whether it is in this node's private mesh.
const ISSUER_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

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
    /// The ticket is invalid or from another private mesh, or the disk fails.
    pub async fn join_partitioned<K, V>(
        &self,
        ticket: &str,
    ) -> Result<PartitionedMap<K, V>, PartitionError> {
        let ticket = Ticket::decode(ticket).map_err(OpenError::from)?;
        if ticket.genesis().mode() != Mode::Open {
            return Err(PartitionError::Mode);
        }
        let _errand = self.check_issuer(&ticket).await?;
        let control = self.join_with(&ticket, true).await?;
        self.maps.open(&self.driver, control).await
    }

    /// Fails if a ticket's issuer turns out to be an outsider. One that is away may be a member.
    async fn check_issuer(&self, ticket: &Ticket) -> Result<Option<Errand>, PartitionError> {
        let node = &self.driver.node;
        ticket.check_mesh(&node.config().genesis).map_err(OpenError::from)?;
        let issuer = ticket.issuer().filter(|peer| *peer != node.id() && node.is_outsider(peer));
        let Some(issuer) = issuer else { return Ok(None) };
        let errand = Errand::dial(node, ticket.seeds().to_vec()).await?;
        let meeting = async {
            while !errand.reached().await.contains(&issuer) && node.is_outsider(&issuer) {
                sleep(POLL_INTERVAL).await;
            }
            node.is_outsider(&issuer)
        };
        match timeout(ISSUER_TIMEOUT, meeting).await {
            Ok(true) => Err(PartitionError::OtherMesh { issuer }),
            _ => Ok(Some(errand)),
        }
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
