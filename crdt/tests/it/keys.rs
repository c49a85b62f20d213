//! The forms in which collections accept keys.

use std::sync::Arc;

use aether_crdt::{Key, Map, Partitioning, Spaces};

use crate::spaces::node;

fn get_generic<K: Key>(map: &Map<K, u32>, key: &&K) -> Option<u32> {
    map.get(key).unwrap()
}

fn sendable<F: Future + Send>(future: F) -> F {
    future
}

#[tokio::test]
async fn borrowed_and_owned_keys_are_the_same_key() {
    let node = node("keys", None).await;
    let spaces = Spaces::open(&node).await.unwrap();
    let space = spaces.create("a").await.unwrap();
    let ada = "ada".to_owned();

    let ages = space.map::<String, u32>("ages");
    sendable(async { ages.put("ada", &36).await.unwrap() }).await;
    let found =
        [ages.get("ada"), ages.get(&ada), ages.get(&&ada), ages.get(&Arc::new(ada.clone()))];
    assert_eq!(found.map(Result::unwrap), [Some(36); 4]);
    assert_eq!(get_generic(&ages, &&ada), Some(36));
    // The key type is inferred from the argument, and the argument's from the key type.
    assert_eq!(space.map("ages").get(&ada).unwrap(), Some(36));
    let numbers = space.map::<u64, u32>("numbers");
    numbers.put(&1, &2).await.unwrap();
    assert_eq!(numbers.get(&1_u8.into()).unwrap(), Some(2));

    let (names, visits) = (space.set::<String>("names"), space.counter::<String>("visits"));
    names.insert("ada").await.unwrap();
    visits.add("ada", 2).await.unwrap();
    assert_eq!((names.contains(&ada).unwrap(), visits.get(&ada).unwrap()), (true, 2));

    let partitioning = Partitioning::new(1, 1).unwrap();
    let sharded = spaces.create_partitioned::<String, u32>("b", partitioning).await.unwrap();
    sharded.join_members().await.unwrap();
    sendable(async { sharded.put("ada", &36).await.unwrap() }).await;
    assert_eq!(sharded.get(&ada).await.unwrap(), Some(36));
}
