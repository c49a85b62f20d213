//! The task that keeps a node in touch with the others: a heartbeat with each, and a site's report
//! to those that lack its news.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use aether_mesh::{CallFailed, PeerId};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::time::{MissedTickBehavior, interval};

use super::{EdgeService, NAME, directory::Heartbeat, endpoints::HEARTBEAT, lock};
use crate::{
    clock::clock,
    edge::{PEER_TIMEOUT, known_edges::fixed_addresses, purging::millis},
};

/// The interval of the rounds in which all sites are looked at.
const ROUND: Duration = Duration::from_secs(1);

/// A call that is under way: the node, and the site unless it is a heartbeat.
type Asked = (PeerId, Option<String>);

#[derive(Default)]
struct Polls {
    asked: BTreeSet<Asked>,
    /// Each ends with whether it has succeeded.
    running: FuturesUnordered<BoxFuture<'static, (Asked, bool)>>,
}

impl Polls {
    fn start(&mut self, asked: Asked, call: impl Future<Output = bool> + Send + 'static) {
        if self.asked.insert(asked.clone()) {
            self.running.push(call.map(|has_succeeded| (asked, has_succeeded)).boxed());
        }
    }
}

impl EdgeService {
    /// Runs for as long as the node has an edge.
    pub(super) async fn poll(self: Arc<Self>) {
        let mut polls = Polls::default();
        let mut rounds = interval(ROUND);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_round = tokio::select! {
                _ = rounds.tick() => true,
                () = self.wake.notified() => false,
                Some((asked, has_succeeded)) = polls.running.next() => {
                    polls.asked.remove(&asked);
                    // There may have been more news meanwhile. A failure waits for the next round.
                    if let (Some(site), true) = (asked.1, has_succeeded) {
                        self.wake(&site);
                    }
                    continue;
                }
            };
            if is_round {
                self.probes.sweep();
            }
            let has_changed = self.read_mesh().await;
            let due = self.directory().due(is_round);
            for peer in due {
                polls.start((peer, None), Arc::clone(&self).send_heartbeat(peer));
            }
            let woken = std::mem::take(&mut *lock(&self.woken));
            let edges = match is_round || has_changed {
                true => self.edges(),
                false => woken.iter().filter_map(|site| self.edge(site)).collect(),
            };
            let addresses = fixed_addresses(&self.node).await;
            for edge in edges {
                for peer in edge.maintain(&addresses, is_round).await {
                    if !self.directory().is_silent(&peer) {
                        polls.start((peer, Some(edge.inner.site.clone())), edge.clone().poll(peer));
                    }
                }
                tokio::task::consume_budget().await;
            }
        }
    }

    /// Finds the other nodes' services, and returns whether there are other nodes than before.
    async fn read_mesh(&self) -> bool {
        let mut all = self.node.services().await.unwrap_or_default();
        all.retain(|one| one.peer != self.node.id());
        let listed = all.iter().filter(|one| one.service == NAME).map(|one| one.peer).collect();
        self.links.retain(&listed);
        self.directory().set_listed(&listed)
    }

    async fn send_heartbeat(self: Arc<Self>, peer: PeerId) -> bool {
        let own = self.directory().heartbeat(&peer, millis(clock()));
        let call = self.client.call::<Heartbeat>(HEARTBEAT, &own).peer(&peer);
        match call.deadline(PEER_TIMEOUT).await {
            Ok(reply) => self.take_heartbeat(peer, reply),
            Err(CallFailed::Overloaded { .. } | CallFailed::Busy) => return false,
            Err(error) => {
                tracing::debug!(%peer, %error, "heartbeat to another edge failed");
                self.directory().on_silence(&peer);
                let lost = self.edges().iter().filter(|edge| edge.lose(&peer)).count();
                if lost > 0 {
                    tracing::warn!(
                        %peer,
                        "another edge doesn't answer: its purges arrive only when it does again"
                    );
                }
                return false;
            }
        }
        true
    }

    pub(super) fn on_heartbeat(&self, from: PeerId, heartbeat: Heartbeat) -> Heartbeat {
        self.take_heartbeat(from, heartbeat);
        self.directory().heartbeat(&from, millis(clock()))
    }

    fn take_heartbeat(&self, from: PeerId, heartbeat: Heartbeat) {
        let time = heartbeat.clock;
        self.directory().on_heartbeat(from, heartbeat);
        for edge in self.edges() {
            let incarnation = self.directory().incarnation(&from, &edge.inner.site);
            edge.on_heartbeat(&from, incarnation, time);
        }
    }
}
