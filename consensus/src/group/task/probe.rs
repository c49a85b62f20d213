//! Diagnosis of a group that never starts.
//!
//! A stream's name contains the group id, so members whose geneses differ in any field refuse each
//! other's streams. Only one member of each pair dials, so without a probe only that member would
//! notice.

use aether_light::{GroupId, Validator};
use aether_mesh::{PeerId, identity::peer_id};
use aether_task::JoinSet;
use futures::future::join_all;

use crate::{
    error::SubmitError,
    group::{links, status::Status},
    participants::{Channel, Participants},
};

/// A search for validators that are connected but refuse the group's streams.
pub(super) struct Probe {
    participants: Participants,
    group: GroupId,
    /// The round in progress, if any.
    round: JoinSet<Vec<PeerId>>,
    refusing: Vec<PeerId>,
}

impl Probe {
    pub(super) fn new(participants: Participants, group: GroupId) -> Self {
        Self { participants, group, round: JoinSet::new(), refusing: Vec::new() }
    }

    /// Collects the results of the last probe round. Starts another if commands are pending while
    /// there is no block yet and no linked quorum. Returns the error to report for commands that
    /// expire now.
    pub(super) fn poll(&mut self, status: &Status) -> SubmitError {
        let finished = self.round.try_join_next();
        let (linked, unlinked): (Vec<&Validator>, _) =
            status.validators.iter().partition(|it| status.is_up(&it.key));
        let stake: u64 = linked.iter().map(|it| it.stake).sum();
        if status.height > 0 || status.waiting == 0 || stake >= status.validators.quorum() {
            self.refusing.clear();
            return SubmitError::Expired;
        }
        if let Some(Ok(peers)) = finished {
            if !peers.is_empty() && peers != self.refusing {
                tracing::warn!(group = %self.group, ?peers,
                    "group not found on connected validators: check that their genesis matches");
            }
            self.refusing = peers;
        }
        if self.round.is_empty() {
            let peers = unlinked.iter().map(|it| peer_id(&it.key)).collect();
            let channel = links::channel(&self.group);
            self.round.spawn(refusing(self.participants.clone(), channel, peers));
        }
        if self.refusing.is_empty() || !status.linked.is_empty() {
            return SubmitError::Expired;
        }
        SubmitError::UnknownGroup { peers: self.refusing.clone() }
    }
}

/// Returns those of `peers` that are connected and refuse streams of this channel.
async fn refusing(
    participants: Participants,
    channel: Channel,
    mut peers: Vec<PeerId>,
) -> Vec<PeerId> {
    let Ok(network) = participants.node().status().await else { return Vec::new() };
    peers.retain(|peer| network.connections.iter().any(|it| it.peer == *peer));
    let participants = &participants;
    let channel = &channel;
    let probes = peers.into_iter().map(|peer| async move {
        let opened = participants.open(peer, channel).await;
        matches!(opened, Err(aether_mesh::OpenError::NotTaken { .. })).then_some(peer)
    });
    join_all(probes).await.into_iter().flatten().collect()
}
