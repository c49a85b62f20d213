//! Kademlia provider records, for finding the nodes that offer content or a service.
//!
//! Remote records are bounded, and the least recently renewed is evicted first. Local records are
//! republished as the routing table grows, since the first publication reaches few peers.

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
use crate::driver::ProviderKey;

/// Maximum concurrent searches.
const MAX_SEARCHES: usize = 64;

/// Maximum providers returned by one search.
const MAX_FOUND: usize = 64;

/// Maximum remote records stored.
const MAX_RECORDS: NonZeroUsize = NonZeroUsize::new(16_384).expect("the constant is not zero");

/// Local records republished per tick.
const REPUBLISH_BATCH: usize = 8;

/// The index of remote records, and the local records due for republishing.
#[derive(Debug)]
pub(super) struct Records {
    /// Remote records by key and provider, most recently renewed first.
    remote: LruCache<(RecordKey, PeerId), ()>,
    to_republish: Vec<RecordKey>,
    /// Size of the routing table when local records were last published.
    known: usize,
}

impl Default for Records {
    fn default() -> Self {
        Self { remote: LruCache::new(MAX_RECORDS), to_republish: Vec::new(), known: 0 }
    }
}

/// Running searches. A list, since they are few and query ids aren't ordered.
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
        // Kademlia republishes every 12 hours, and expires remote records after 48.
        if let Err(error) = self.swarm.behaviour_mut().kad.start_providing(record_key(key)) {
            tracing::warn!(
                %error,
                "failed to publish a DHT provider record: peers must rely on gossip"
            );
        }
    }

    /// Stores a provider record received from a peer.
    pub(super) fn on_kad_request(&mut self, request: InboundRequest) {
        let InboundRequest::AddProvider { record: Some(record) } = request else { return };
        let before = self.records.remote.push((record.key.clone(), record.provider), ());
        let store = self.swarm.behaviour_mut().kad.store_mut();
        // `push` returns the previous copy of this record, or the evicted one.
        if let Some(((key, provider), ())) = before {
            store.remove_provider(&key, &provider);
        }
        if let Err(error) = store.add_provider(record) {
            tracing::debug!(%error, "failed to store a DHT provider record");
        }
    }

    /// Schedules local records for republishing once the routing table has doubled since they were
    /// last published.
    pub(super) fn on_routing_grown(&mut self) {
        let kad = &mut self.swarm.behaviour_mut().kad;
        let known: usize = kad.kbuckets().map(|bucket| bucket.num_entries()).sum();
        if known >= 2 * self.records.known {
            self.records.known = known;
            let own = kad.store_mut().provided().map(|record| record.key.clone());
            self.records.to_republish = own.collect();
        }
    }

    pub(super) fn republish(&mut self) {
        let rest = self.records.to_republish.len().saturating_sub(REPUBLISH_BATCH);
        for key in self.records.to_republish.split_off(rest) {
            let kad = &mut self.swarm.behaviour_mut().kad;
            // This node may have stopped providing the key.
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
    use crate::{Node, Preset, driver::Command};

    fn key(number: u32) -> ProviderKey {
        Domain::new("aether 2026-12 provider test").hash(&number.to_be_bytes())
    }

    /// Starts a node that provides `keys` keys while alone, then a second node that joins it.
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
