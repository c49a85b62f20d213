//! Starting sessions: the peer's version, and reopening a space while offers are in flight.

use super::*;
use crate::replication::link::{VERSION, tag};

#[tokio::test]
async fn reopening_while_offers_cross_keeps_the_link() {
    for keys in [[1, 2], [2, 1]] {
        let home = tempfile::tempdir().unwrap();
        let [mut one, mut other] =
            keys.map(|key| open(&home.path().join(key.to_string()), key, None));
        let _written = one.put(b"key", 1);
        one.settle().await;
        one.link(&other);
        other.link(&one);
        one.driver.withdraw(genesis().space_id());
        one.driver.offer_to_all(genesis().space_id());
        exchange(&mut one, &mut other).await;
        assert_eq!([one.status().peers, other.status().peers], [1, 1]);
        assert_eq!(other.status().entries, 1);
    }
}

#[tokio::test]
async fn only_a_peer_with_a_supported_version_gets_a_session() {
    let home = tempfile::tempdir().unwrap();
    let [mut node, peer] = [1, 2].map(|key| open(&home.path().join(key.to_string()), key, None));
    let offer = Frame::Offer(tag(&genesis().space_id(), &peer.key.public(), &node.key.public()));
    let versions = [(None, 0), (Some(VERSION - 1), 0), (Some(VERSION), 1), (Some(VERSION + 1), 1)];
    for (version, sessions) in versions {
        node.link(&peer);
        for frame in version.map(Frame::Version).into_iter().chain([offer.clone()]) {
            node.driver.on_event(Event::Frame { peer: peer.peer(), number: 1, frame });
        }
        assert_eq!(node.status().peers, sessions, "version {version:?}");
    }
}
