//! The routes that show how far this replica of a space has come, and what holds it back.

use aether_crdt::{FeedTip, Footprint, SyncPeer, SyncState};
use aether_mesh::identity::peer_id;
use aether_node_api::{
    problem::Problem,
    spaces::{SpaceBytes, SpacePeer, SpaceStanding, SpaceSync, SpaceTip},
};
use axum::{
    Json,
    extract::{Path, State},
};

use super::{open, open_problem};
use crate::spaces::{Api, standing};

/// Returns how far this node has each author's entries, their size, and its sessions with peers.
/// Contacts no peer: compare the answers of several nodes to see whose entries are missing where.
#[utoipa::path(get, path = "/v1/spaces/{space}/sync", operation_id = "getSpaceSync",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = SpaceSync),
        (status = 503, description = "The node is stopping.", body = Problem),
    ))]
pub(super) async fn sync(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Json<SpaceSync>, Problem> {
    let space = open(&api.spaces, &space).await?;
    let SyncState { status, tips, peers, .. } = space.sync_state().await.map_err(open_problem)?;
    Ok(Json(SpaceSync {
        id: space.id().to_string(),
        digest: status.digest,
        role: status.role,
        has_failed: status.has_failed,
        is_complete: tips.len() == status.feeds,
        tips: tips.into_iter().map(api_tip).collect(),
        peers: peers.into_iter().map(api_peer).collect(),
        warnings: standing::warnings(&space).await.map_err(open_problem)?,
        bytes: space.footprint().await.ok().map(api_bytes),
    }))
}

/// Returns this node's role in a space, and its problems: that it was expelled or demoted, that a
/// peer refuses its entries or stays different, or that a limit is near. Contacts no peer.
#[utoipa::path(get, path = "/v1/spaces/{space}/standing", operation_id = "getSpaceStanding",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses((status = 200, body = SpaceStanding)))]
pub(super) async fn show_standing(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Json<SpaceStanding>, Problem> {
    let space = open(&api.spaces, &space).await?;
    standing::read(&space).await.map(Json).map_err(open_problem)
}

const fn api_bytes(footprint: Footprint) -> SpaceBytes {
    let Footprint { live, dead, trashed, has_checkpoints, .. } = footprint;
    SpaceBytes { live, dead, trashed, has_checkpoints }
}

fn api_tip(FeedTip { author, incarnation, number, is_forked, .. }: FeedTip) -> SpaceTip {
    // An incarnation uses all 64 bits, which JavaScript's numbers don't have.
    let incarnation = format!("{incarnation:016x}");
    SpaceTip { author: peer_id(&author), incarnation, number, is_forked }
}

fn api_peer(peer: SyncPeer) -> SpacePeer {
    let SyncPeer { key, may_read, unacknowledged, awaits_reply, has_rejected_early, .. } = peer;
    SpacePeer {
        peer: peer_id(&key),
        may_read,
        unacknowledged,
        awaits_reply,
        has_rejected_early,
        is_ahead: peer.is_ahead,
    }
}
