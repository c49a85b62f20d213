//! A cache that keeps topics joined between requests.
//!
//! If a topic were joined only for the duration of one request, the node would have no neighbours
//! in it yet, and would leave it before the message was sent. The most recently used topics
//! therefore stay joined. Each event stream also keeps one topic joined, and the total stays below
//! the node's topic limit.

use std::collections::BTreeMap;

use aether_mesh::{Node, Topic, TopicError};
use tokio::sync::Mutex;

/// Maximum number of cached topics.
const MAX_CACHED: usize = 32;

/// The most recently used topics.
#[derive(Debug, Default)]
pub(crate) struct TopicCache(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    uses: u64,
    topics: BTreeMap<String, (u64, Topic<String>)>,
}

impl TopicCache {
    /// Joins a topic or reuses its handle. A full cache evicts the least recently used topic.
    pub(crate) async fn open(&self, node: &Node, name: &str) -> Result<Topic<String>, TopicError> {
        let mut inner = self.0.lock().await;
        inner.uses += 1;
        let now = inner.uses;
        if let Some((used, topic)) = inner.topics.get_mut(name) {
            *used = now;
            return Ok(topic.clone());
        }
        if inner.topics.len() >= MAX_CACHED {
            let oldest = inner.topics.iter().min_by_key(|(_, (used, _))| *used);
            let oldest = oldest.map(|(name, _)| name.clone());
            oldest.and_then(|name| inner.topics.remove(&name));
        }
        let topic = node.topic::<String>(name).await?;
        inner.topics.insert(name.to_owned(), (now, topic.clone()));
        Ok(topic)
    }
}

#[cfg(test)]
mod tests {
    use aether_mesh::Preset;

    use super::*;

    #[tokio::test]
    async fn the_ones_used_last_stay() {
        let node =
            Node::builder(Preset::Local).mesh("kept").listen::<&str>([]).spawn().await.unwrap();
        let cache = TopicCache::default();
        for number in 0..MAX_CACHED {
            cache.open(&node, &number.to_string()).await.unwrap();
        }
        cache.open(&node, "0").await.unwrap();
        cache.open(&node, "one more").await.unwrap();
        let inner = cache.0.lock().await;
        assert_eq!(inner.topics.len(), MAX_CACHED);
        assert!(inner.topics.contains_key("0"), "it was used again");
        assert!(!inner.topics.contains_key("1"), "it was unused for longest");
        node.shutdown().await;
    }
}
