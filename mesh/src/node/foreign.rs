//! Telling that a ticket is of another private mesh, for things that only members can join.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use libp2p::{Multiaddr, PeerId};
use tokio::time::timeout;

use super::Node;
use crate::{discovery::split_peer, private_mesh::ForeignTicket, streams::OpenError};

/// A stream that no node accepts. The refusal tells a member from an outsider.
const PROBE: &str = "membership-probe";
/// How long the other seeds may take once one has answered as an outsider.
const GRACE: Duration = Duration::from_secs(2);

impl Node {
    /// Dials a ticket's seeds, and fails if all that answer are outside this node's private mesh.
    #[doc(hidden)]
    pub async fn check_ticket_seeds(&self, seeds: &[Multiaddr]) -> Result<(), ForeignTicket> {
        let peers = BTreeSet::from_iter(seeds.iter().filter_map(|seed| split_peer(seed.clone()).1));
        if peers.iter().any(|peer| !self.is_outsider(peer))
            || self.dial_all(seeds.to_vec()).await.is_err()
        {
            return Ok(());
        }
        let asked = FuturesUnordered::from_iter(peers.into_iter().map(|peer| self.probe(peer)));
        let mut answers = asked.filter_map(std::future::ready);
        let Some(Err(foreign)) = answers.next().await else { return Ok(()) };
        let has_member = answers.any(|answer| std::future::ready(answer.is_ok()));
        if timeout(GRACE, has_member).await == Ok(true) { Ok(()) } else { Err(foreign) }
    }

    /// Returns whether a peer is a member, or `None` if it can't be reached.
    async fn probe(&self, peer: PeerId) -> Option<Result<(), ForeignTicket>> {
        match self.open_stream(peer, PROBE).await {
            Ok(_) | Err(OpenError::NotTaken { .. }) => Some(Ok(())),
            Err(OpenError::Outsider { peer }) => Some(Err(ForeignTicket { peer })),
            Err(_) => None,
        }
    }
}
