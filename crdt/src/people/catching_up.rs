//! Waiting until a replica has what its peers have.

use std::time::Duration;

use aether_core::{Protocol as _, PublicKey};
use futures::future::{BoxFuture, join_all};
use tokio::time::sleep;

use crate::replication::{Space, SyncPeer, proto::replica::Input};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// After how many polls without a new entry a node stops waiting for a peer, and after how many in
/// any case.
const MAX_IDLE_POLLS: u32 = 200;
const MAX_POLLS: u32 = 36_000;

impl Space {
    /// Waits until this replica has what these peers have, and returns those for which it does.
    pub(super) async fn catch_up(&self, peers: &[PublicKey]) -> Vec<PublicKey> {
        self.seek(peers.to_vec()).await;
        let synced = join_all(peers.iter().map(|peer| self.catch_up_with(*peer))).await;
        self.unlocked().await;
        peers.iter().zip(synced).filter_map(|(peer, done)| done.map(|()| *peer)).collect()
    }

    async fn catch_up_with(&self, peer: PublicKey) -> Option<()> {
        // The first comparison may have begun before the peer admitted this node.
        for _ in 0..2 {
            let before = self.session_when(peer, |session| !session.awaits_reply).await?;
            self.compare_with(peer).await?;
            let is_done = |now: &SyncPeer| {
                now.comparisons != before.comparisons && !now.is_ahead && !now.is_denied
            };
            self.session_when(peer, is_done).await?;
        }
        Some(())
    }

    /// Boxed, so that the replica is compiled only in this crate.
    fn compare_with(&self, peer: PublicKey) -> BoxFuture<'_, Option<()>> {
        Box::pin(self.visit(move |replica, now| replica.handle(now, Input::Compare { peer })))
    }

    /// Waits until the session with a peer meets a condition, for as long as entries arrive.
    async fn session_when(
        &self,
        peer: PublicKey,
        is_met: impl Fn(&SyncPeer) -> bool,
    ) -> Option<SyncPeer> {
        let mut last_news = (0, None);
        for poll in 0..MAX_POLLS {
            let read = self.visit(move |replica, _| {
                (replica.sync_peers().find(|session| session.key == peer), replica.synced())
            });
            let (session, position) = read.await?;
            if session.as_ref().is_some_and(&is_met) {
                return session;
            }
            match last_news {
                (_, seen) if session.is_some() && seen != Some(position) => {
                    last_news = (poll, Some(position))
                }
                (at, _) if poll - at >= MAX_IDLE_POLLS => break,
                _ => {}
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Waits until the keys that have arrived are applied, and reads show the result.
    pub(super) async fn unlocked(&self) {
        let mut idle_polls = 0;
        while let Ok((is_unlocking, is_readable)) = self
            .inspect(|replica| {
                let store = replica.store();
                (store.is_unlocking(), store.stale().is_empty() && replica.is_synced())
            })
            .await
            && (is_unlocking || (!is_readable && idle_polls < MAX_IDLE_POLLS / 10))
        {
            idle_polls += u32::from(!is_unlocking);
            sleep(POLL_INTERVAL).await;
        }
    }
}
