//! Membership of a partitioned map, and this node's rebalancing status.

use aether_core::PublicKey;
use aether_mesh::{PeerId, identity};
use serde::Serialize;

use super::{
    PartitionError, PartitionedMap,
    proto::{MemberStatus, Placement, Role},
    task,
};

/// A member of a partitioned map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PartitionMember {
    /// The node.
    pub peer: PeerId,
    /// Whether the member is handing off its data in order to leave.
    pub is_leaving: bool,
    /// The number of partitions that the member owns.
    pub owns: usize,
}

/// A node's copy of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PartitionCopy {
    /// The partition's number, starting at 0.
    pub partition: u16,
    /// The state of the copy.
    pub state: CopyState,
}

/// The state of a node's copy of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// The node owns the partition, and the copy is complete.
    Whole,
    /// The node owns the partition and is fetching it from other members.
    Fetching,
    /// The node doesn't own the partition and is handing off its copy.
    Parting,
}

/// The status of a partitioned map on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PartitionStatus {
    /// The number of partitions.
    pub partitions: u16,
    /// The number of owners per partition, given enough members.
    pub replicas: u8,
    /// The number of members, including those that are leaving.
    pub members: usize,
    /// Whether this node is a member.
    pub is_member: bool,
    /// Whether this node is handing off its data in order to leave.
    pub is_leaving: bool,
    /// The number of partitions that this node owns.
    pub owned: usize,
    /// The number of owned partitions with a complete copy. The rest are being fetched.
    pub whole: usize,
    /// The number of partitions held but not owned, including hints. They are being handed off.
    pub parting: usize,
    /// The number of partitions handed off since this node started.
    pub parted: u64,
    /// The partitions that this node owns (fetched or not) or is handing off, ascending.
    pub copies: Vec<PartitionCopy>,
    /// A hash of the settings and the member list, equal on nodes that agree on both.
    pub view: String,
}

impl<K, V> PartitionedMap<K, V> {
    /// Makes this node a member. Returns once that is locally durable. The node then fetches its
    /// partitions in the background; see [`status`](Self::status).
    ///
    /// # Errors
    /// The settings haven't arrived yet, or the disk fails.
    pub async fn join_members(&self) -> Result<(), PartitionError> {
        let (shared, until) = (self.shared(), self.until());
        shared.placement(until).await?;
        task::set_status(&shared.control, shared.me, Some(MemberStatus::Joined)).await?;
        let is_in = |all: &Placement| all.members().get(&shared.me) == Some(&MemberStatus::Joined);
        shared.placement_when(until, is_in).await.map(drop)
    }

    /// Hands off this node's data, then removes the node from the members. If the deadline passes
    /// first, this continues in the background; see [`status`](Self::status).
    ///
    /// # Errors
    /// This node is the last member, the deadline passed, or the disk fails.
    pub async fn leave_members(&self) -> Result<(), PartitionError> {
        let (shared, until) = (self.shared(), self.until());
        let placement = shared.placement(until).await?;
        if !placement.members().contains_key(&shared.me) {
            return Ok(());
        }
        let others = placement.members().iter().filter(|(member, _)| **member != shared.me);
        if others.filter(|(_, status)| **status == MemberStatus::Joined).count() == 0 {
            return Err(PartitionError::LastMember);
        }
        task::set_status(&shared.control, shared.me, Some(MemberStatus::Leaving)).await?;
        let is_gone = |all: &Placement| !all.members().contains_key(&shared.me);
        match shared.placement_when(until, is_gone).await {
            Err(PartitionError::NotReady) => Err(PartitionError::StillLeaving),
            left => left.map(drop),
        }
    }

    /// Removes a member that won't return. Its partitions get new owners, which fetch them from the
    /// remaining replicas. If the node does return, it owns nothing and hands off its data.
    ///
    /// # Errors
    /// The id contains no public key, or the disk fails.
    pub async fn remove_member(&self, member: &PeerId) -> Result<(), PartitionError> {
        let member = identity::public_key(member).ok_or(PartitionError::Key)?;
        task::set_status(&self.shared().control, member, None).await
    }

    /// Returns the members known to this node.
    ///
    /// # Errors
    /// The settings haven't arrived yet.
    pub async fn members(&self) -> Result<Vec<PartitionMember>, PartitionError> {
        let placement = self.shared().placement(self.until()).await?;
        let member = |(key, status): (&PublicKey, &MemberStatus)| PartitionMember {
            peer: identity::peer_id(key),
            is_leaving: *status == MemberStatus::Leaving,
            owns: placement.partitions().filter(|n| placement.owns(key, *n)).count(),
        };
        Ok(placement.members().iter().map(member).collect())
    }

    /// Returns the status of the map on this node.
    ///
    /// # Errors
    /// The settings haven't arrived yet.
    pub async fn status(&self) -> Result<PartitionStatus, PartitionError> {
        let placement = self.shared().placement(self.until()).await?;
        let known = self.shared().state();
        let progress = known.progress;
        let status = placement.members().get(&self.shared().me);
        Ok(PartitionStatus {
            partitions: placement.partitioning().partitions(),
            replicas: placement.partitioning().replicas(),
            members: placement.members().len(),
            is_member: status.is_some(),
            is_leaving: status == Some(&MemberStatus::Leaving),
            owned: progress.owned,
            whole: progress.whole,
            parting: progress.parting,
            parted: progress.parted,
            copies: placement.partitions().filter_map(|n| copy(n, known.role(n))).collect(),
            view: placement.view().to_string(),
        })
    }
}

fn copy(partition: u16, role: Role) -> Option<PartitionCopy> {
    let state = match role {
        Role::Owner { is_whole: true } => CopyState::Whole,
        Role::Owner { is_whole: false } => CopyState::Fetching,
        Role::Former { .. } => CopyState::Parting,
        Role::Stranger => return None,
    };
    Some(PartitionCopy { partition, state })
}
