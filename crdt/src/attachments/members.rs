//! Who may know of a space's files. The replica is asked each time, so no copy is ever stale.

use aether_mesh::{PeerId, blobs::Circle, identity};
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

use super::proto;
use crate::{
    log::proto::{id::SpaceId, map::Edit, space::Role},
    replication::Request,
};

#[derive(Debug)]
pub(super) struct Members {
    pub(super) space: SpaceId,
    pub(super) driver: mpsc::WeakSender<Request>,
}

impl Members {
    async fn request<T>(
        &self,
        request: impl FnOnce(SpaceId, oneshot::Sender<Option<T>>) -> Request,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.driver.upgrade()?.send(request(self.space, reply)).await.ok()?;
        answer.await.ok()?
    }

    /// Whether this node may read the space.
    pub(super) async fn has_role(&self) -> bool {
        self.request(|space, reply| Request::OwnRole { space, reply }).await.is_some()
    }

    pub(super) async fn may_write(&self) -> bool {
        self.request(|space, reply| Request::OwnRole { space, reply }).await >= Some(Role::Writer)
    }

    /// Writes edits for a background task, which finds out later whether they are still needed.
    pub(super) async fn edit(&self, edits: Vec<Edit>) {
        if let Some(driver) = self.driver.upgrade().filter(|_| !edits.is_empty()) {
            let reply = oneshot::channel().0;
            let _ = driver.send(Request::Edit { space: self.space, edits, reply }).await;
        }
    }

    /// Links to twice as many replicas as `partners`, since those at hand haven't sufficed.
    pub(super) async fn seek_more(&self, partners: &mut usize) {
        *partners = partners.saturating_mul(2);
        if let Some(driver) = self.driver.upgrade() {
            let request =
                Request::Seek { space: self.space, partners: *partners, named: Vec::new() };
            // If the driver has stopped, so will the caller.
            let _ = driver.send(request).await;
        }
    }

    /// Whether a peer that knows the space's id may read it.
    pub(super) async fn may_read(&self, peer: PeerId) -> bool {
        let Some(member) = identity::public_key(&peer) else { return false };
        self.request(|space, reply| Request::Role { space, member, reply }).await.is_some()
    }
}

impl Circle for Members {
    fn peers(&self) -> BoxFuture<'_, Vec<PeerId>> {
        Box::pin(async move {
            if !self.has_role().await {
                return Vec::new();
            }
            let state = self.request(|space, reply| Request::SyncState { space, reply }).await;
            let peers = state.into_iter().flat_map(|state| state.peers);
            peers.filter(|peer| peer.may_read).map(|peer| identity::peer_id(&peer.key)).collect()
        })
    }

    fn greeting(&self, peer: PeerId) -> BoxFuture<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            self.may_read(peer).await.then(|| proto::Request::Fetch(self.space).frame())
        })
    }
}
