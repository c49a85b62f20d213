//! Provider records: who has or does something, by Kademlia.
//!
//! The records of others that a node keeps are bounded: the one that was renewed longest ago goes
//! first. A node's own are put again while it gets to know the mesh, as the first ones reach few.

use std::num::NonZeroUsize;

use libp2p::{
    PeerId,
    kad::{
        GetProvidersOk, InboundRequest, QueryId, QueryResult, RecordKey, store::RecordStore as _,
    },
};
use lru::LruCache;
use tokio::sync::oneshot;

use super::Network;

/// What is provided: a hash that says of what kind it is, too.
pub(crate) type ProviderKey = aether_core::Hash;

/// Searches under way at a time.
const MAX_SEARCHES: usize = 64;

/// Providers taken from one search.
const MAX_FOUND: usize = 64;

/// Records of others that are kept.
const MAX_KEPT: NonZeroUsize = NonZeroUsize::new(16_384).expect("more than none");

/// Own records that are put again on each tick.
const PUT_AGAIN: usize = 8;

/// Records that are kept, and what of this node's own is to be put again.
#[derive(Debug)]
pub(super) struct Records {
    /// Of others, by what and who: those renewed last come first.
    kept: LruCache<(RecordKey, PeerId), ()>,
    again: Vec<RecordKey>,
    /// Peers in the routing table when this node's own were put last.
    known: usize,
}

impl Default for Records {
    fn default() -> Self {
        Self { kept: LruCache::new(MAX_KEPT), again: Vec::new(), known: 0 }
    }
}

/// Searches under way: few, and their ids have no order.
#[derive(Debug, Default)]
pub(super) struct Searches(Vec<Search>);

#[derive(Debug)]
struct Search {
    query: QueryId,
    found: Vec<PeerId>,
    reply: oneshot::Sender<Vec<PeerId>>,
}

fn record_key(key: &ProviderKey) -> RecordKey {
    RecordKey::new(key.as_bytes())
}

impl Network {
    pub(super) fn provide(&mut self, key: &ProviderKey) {
        // Kademlia repeats it by itself, and lets go of the records of others after a day.
        if let Err(error) = self.swarm.behaviour_mut().kad.start_providing(record_key(key)) {
            tracing::warn!(%error, "no provider record: others find this only by gossip");
        }
    }

    /// Another node has a record for this one to keep.
    pub(super) fn on_request(&mut self, request: InboundRequest) {
        let InboundRequest::AddProvider { record: Some(record) } = request else { return };
        let before = self.records.kept.push((record.key.clone(), record.provider), ());
        let store = self.swarm.behaviour_mut().kad.store_mut();
        // What comes back is the same record, or the one that goes for it.
        if let Some(((key, provider), ())) = before {
            store.remove_provider(&key, &provider);
        }
        if let Err(error) = store.add_provider(record) {
            tracing::debug!(%error, "a provider record isn't kept");
        }
    }

    /// There is a new peer in the routing table: once it has twice as many as when the own records
    /// were put, they are put again.
    pub(super) fn on_known_peer(&mut self) {
        let kad = &mut self.swarm.behaviour_mut().kad;
        let known: usize = kad.kbuckets().map(|bucket| bucket.num_entries()).sum();
        if known >= 2 * self.records.known {
            self.records.known = known;
            let own = kad.store_mut().provided().map(|record| record.key.clone());
            self.records.again = own.collect();
        }
    }

    pub(super) fn put_again(&mut self) {
        let rest = self.records.again.len().saturating_sub(PUT_AGAIN);
        for key in self.records.again.split_off(rest) {
            let kad = &mut self.swarm.behaviour_mut().kad;
            // It may not be provided any more.
            if kad.store_mut().provided().any(|record| record.key == key) {
                let _ = kad.start_providing(key);
            }
        }
    }

    pub(super) fn stop_providing(&mut self, key: &ProviderKey) {
        self.swarm.behaviour_mut().kad.stop_providing(&record_key(key));
    }

    pub(super) fn find_providers(
        &mut self,
        key: &ProviderKey,
        reply: oneshot::Sender<Vec<PeerId>>,
    ) {
        if self.searches.0.len() < MAX_SEARCHES {
            let query = self.swarm.behaviour_mut().kad.get_providers(record_key(key));
            self.searches.0.push(Search { query, found: Vec::new(), reply });
        }
    }

    pub(super) fn on_query(&mut self, id: QueryId, result: QueryResult, is_last: bool) {
        let Some(at) = self.searches.0.iter().position(|search| search.query == id) else { return };
        let search = &mut self.searches.0[at];
        if let QueryResult::GetProviders(Ok(GetProvidersOk::FoundProviders { providers, .. })) =
            result
        {
            let local = self.swarm.local_peer_id();
            for peer in providers.into_iter().filter(|peer| peer != local) {
                if search.found.len() < MAX_FOUND && !search.found.contains(&peer) {
                    search.found.push(peer);
                }
            }
        }
        if is_last {
            let search = self.searches.0.swap_remove(at);
            let _ = search.reply.send(search.found);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use aether_core::Domain;

    use super::*;
    use crate::{Node, Preset, network::Command};

    fn key(number: u32) -> ProviderKey {
        Domain::new("aether 2026-12 provider test").hash(&number.to_be_bytes())
    }

    /// A node that provided so many keys while it was alone, and one that joined it afterwards.
    async fn pair(mesh: &str, keys: u32) -> (Node, Node) {
        let builder = || Node::builder(Preset::Local).mesh(mesh);
        let first = builder().spawn().await.unwrap();
        for number in 1..=keys {
            first.command(Command::Provide { key: key(number) }).await;
        }
        let second = builder().seeds(first.addresses().await.unwrap()).spawn().await.unwrap();
        (first, second)
    }

    async fn providers(node: &Node, key: ProviderKey) -> Vec<PeerId> {
        let (reply, found) = oneshot::channel();
        node.command(Command::FindProviders { key, reply }).await;
        found.await.unwrap()
    }

    async fn until(holds: impl AsyncFn() -> bool) {
        let wait = async {
            while !holds().await {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(120), wait).await.unwrap();
    }

    #[tokio::test]
    async fn a_node_provides_more_keys_than_upstreams_store_takes() {
        let (first, second) = pair("many-keys", 1100).await;
        until(async || providers(&second, key(1100)).await == [first.id()]).await;
    }

    #[tokio::test]
    async fn records_that_reached_nobody_are_put_again() {
        let (first, second) = pair("early-keys", 1).await;
        until(async || second.metrics().encode().contains("AddProvider")).await;
        let id = first.id();
        first.shutdown().await;
        assert_eq!(providers(&second, key(1)).await, [id]);
    }
}
