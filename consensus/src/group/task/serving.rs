//! The blocks and snapshots that a member sends to peers that don't vote on them.
//!
//! A follower applies a block one message delay after the validators, and one that lags takes
//! another round trip. A member serves 64 followers. Any further follower gets its blocks from
//! another follower, and tries the validators again every five seconds.

use aether_core::Time;
use aether_light::Handover;
use tokio_util::bytes::Bytes;

use crate::{
    comparison::proto::{Activity, Comparison},
    error::OpenError,
    execution::executor::Execution,
    group::links::{self, Peers},
    simplex::proto::{message::Message, replica::Peer},
    snapshots::{Offer, Snapshots},
    storage::chain::Chain,
};

/// The most bytes of one proposal for all followers together. The leader's votes share its uplink.
const MAX_PUSHED: usize = 2 << 20;
/// A follower with more bytes queued than this gets no proposal.
const MAX_QUEUED: usize = 1 << 20;

/// Returns a leader's proposal for each follower that keeps up, so that it has the block when the
/// certificate arrives. Any other follower fetches the final block, one round trip later.
pub(super) fn pushed_proposals(
    now: Time,
    proposal: &Message,
    comparison: &Comparison,
    peers: &Peers,
) -> Vec<(Peer, Bytes)> {
    let followers: Vec<Peer> = comparison
        .reports(now)
        .filter(|(_, report)| report.activity == Activity::Following)
        .filter_map(|(key, _)| peers.linked_number(key))
        .filter(|peer| peers.queued_bytes(*peer) <= MAX_QUEUED)
        .collect();
    if followers.is_empty() {
        return Vec::new();
    }
    let frame = links::frame(links::MESSAGE, &proposal.encode());
    followers.into_iter().take(MAX_PUSHED / frame.len()).map(|peer| (peer, frame.clone())).collect()
}

/// Returns the frames for a peer at height `after`: the next blocks, and a snapshot offer if it is
/// behind the second-latest checkpoint. A peer without any block gets only the offer, unless it may
/// want the blocks for its local history.
pub(super) fn catch_up_frames(
    after: u64,
    chain: &Chain,
    execution: &Execution,
    snapshots: &Snapshots,
) -> Vec<Bytes> {
    let offer = readable(offer(after, chain, execution, snapshots));
    if after == 0 && offer.is_some() && execution.local_history().is_none() {
        return offer.into_iter().collect();
    }
    let chunk = readable(chain.chunk(after));
    let chunk = chunk.map(|chunk| links::frame(links::MESSAGE, &Message::Chunk(chunk).encode()));
    let frames = if after == 0 { [offer, chunk] } else { [chunk, offer] };
    frames.into_iter().flatten().collect()
}

fn readable<T>(read: Result<Option<T>, OpenError>) -> Option<T> {
    read.inspect_err(|error| tracing::error!(%error, "failed to read finalized blocks")).ok()?
}

fn offer(
    after: u64,
    chain: &Chain,
    execution: &Execution,
    snapshots: &Snapshots,
) -> Result<Option<Bytes>, OpenError> {
    if let Some(agreed) = execution.checkpoints().agreed()
        && (after <= agreed.before || after < chain.base_height())
        && snapshots.has(&agreed.snapshot)
        && let Some(finality) = chain.finality(agreed.named)?
    {
        let is_before = |handover: &Handover| handover.header.height < agreed.named;
        let handovers = chain.handovers(after)?.into_iter().take_while(is_before).collect();
        let offer = Offer { size: agreed.size, handovers, finality }.encode();
        if offer.len() < links::MAX_FRAME {
            return Ok(Some(links::frame(links::OFFER, &offer)));
        }
    }
    Ok(None)
}
