//! Finding the spaces of which this node alone has writes or attachments.

use std::time::Duration;

use aether_crdt::{Space, Spaces, SyncPeer};
use aether_node_api::replication::OnlyCopy;
use futures::future::join_all;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn only_here(spaces: &Spaces, patience: Duration) -> Vec<OnlyCopy> {
    let (Ok(open), Ok(closed)) = (spaces.list().await, spaces.closed().await) else {
        return vec![OnlyCopy::new("spaces that can't be listed", "run `aether doctor`")];
    };
    let open = open.iter().filter(|space| !space.is_partitioned());
    let open = join_all(open.map(|space| check(space, patience))).await;
    let closed = closed.iter().map(|space| {
        let id = space.genesis().space_id();
        OnlyCopy::new(
            format!("the closed space {}, as far as this node knows", space.name()),
            format!("run `aether space open {id}` to compare it, or `aether space delete {id}`"),
        )
    });
    open.into_iter().flatten().chain(closed).collect()
}

async fn check(space: &Space, patience: Duration) -> Option<OnlyCopy> {
    let status = space.status().await.ok().filter(|status| status.entries > 0)?;
    let mut part = "writes";
    let copied = async {
        if status.peers == 0 {
            return None;
        }
        space.synced().await.ok()?;
        until_mirrored(space).await?;
        part = "attachments";
        space.attachments().synced(1).await.ok()
    };
    if timeout(patience, copied).await == Ok(Some(())) {
        return None;
    }
    let id = space.id();
    Some(OnlyCopy::new(
        format!("{part} of the space {}", space.name()),
        format!(
            "start or join a node that stays, or run `aether space export {id} FILE` and `aether \
             space delete {id}`"
        ),
    ))
}

/// Waits until a peer has all entries, including those of authors that are gone.
async fn until_mirrored(space: &Space) -> Option<()> {
    let has_all = |peer: &SyncPeer| {
        peer.may_read && peer.comparisons > 0 && peer.unacknowledged == 0 && !peer.awaits_reply
    };
    while !space.sync_state().await.ok()?.peers.iter().any(has_all) {
        sleep(POLL_INTERVAL).await;
    }
    Some(())
}
