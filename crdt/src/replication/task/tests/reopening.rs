//! Closing and reopening a space while offers are in flight.

use super::*;
use crate::replication::{link::tag, proto::offers::tag_prefix};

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
async fn an_ambiguous_end_from_an_older_peer_replaces_the_link_once() {
    let home = tempfile::tempdir().unwrap();
    let [mut new, old] = [1, 2].map(|key| open(&home.path().join(key.to_string()), key, None));
    let theirs = tag(&genesis().space_id(), &old.key.public(), &new.key.public());
    for links in [0, 1] {
        new.link(&old);
        for frame in [Frame::Offer(theirs), Frame::End(tag_prefix(&theirs))] {
            new.driver.on_event(Event::Frame { peer: old.peer(), number: 1, frame });
        }
        assert_eq!((new.driver.links.len(), new.status().peers), (links, 0));
    }
}
