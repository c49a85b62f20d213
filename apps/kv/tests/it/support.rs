//! Nodes and stores for tests.

use std::time::Duration;

use aether_kv::{Options, Store, rpc::KeyValue};
use aether_mesh::{Node, Preset};
pub(crate) use aether_wait::{soon, until};

/// A generous timeout, since a shared machine may be slow.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn options() -> Options {
    let mut options = Options::default();
    options.group.timeout = TIMEOUT;
    options
}

pub(crate) async fn node() -> Node {
    Node::builder(Preset::Local).mesh("kv").spawn().await.unwrap()
}

/// Returns a store of one member.
pub(crate) async fn single() -> Store {
    Store::create(&node().await, "test", 1, options()).await.unwrap()
}

/// Starts a store with up to three voters. Additional members are learners.
pub(crate) async fn cluster(members: usize, options: Options) -> Vec<(Node, Store)> {
    let first = node().await;
    let founder = Store::create(&first, "test", 3, options).await.unwrap();
    let ticket = founder.ticket(&first).await.unwrap();
    let mut all = vec![(first, founder)];
    while all.len() < members {
        let node = node().await;
        let voters = 3.min(all.len() + 1);
        let store = Store::join(&node, &ticket, options).await.unwrap();
        let joined = store.wait_for(|status| {
            status.membership.contains(&status.me) && status.membership.voters.len() == voters
        });
        soon("the new member to join", joined).await.unwrap();
        all.push((node, store));
    }
    all
}

/// Returns `key=value` for each key, separated by spaces.
pub(crate) fn text<'a>(kvs: impl IntoIterator<Item = &'a KeyValue>) -> String {
    let pair = |kv: &KeyValue| format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii());
    kvs.into_iter().map(pair).collect::<Vec<_>>().join(" ")
}
