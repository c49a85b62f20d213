//! The authors of edits, and the lasting lanes in which guests write.

use aether_crdt::{
    Document, LaneError, LastingLane, Mode, Space, document::ObjId,
    proto::document::change::detached,
};
use automerge::{AutoCommit, ROOT, transaction::Transactable as _};

use crate::expelling::{device, send};

fn page(space: &Space, document: &Document, lane: &LastingLane) -> AutoCommit {
    let (node, lane) = lane.as_bytes().split_first_chunk().unwrap();
    let node = aether_core::PublicKey::from_bytes(*node);
    AutoCommit::new().with_actor(detached::actor(&space.id(), &document.id(), &node, lane).0.into())
}

fn edit(page: &mut AutoCommit, key: &str) -> Vec<Vec<u8>> {
    page.put(ROOT, key, 1).unwrap();
    vec![page.get_last_local_change().unwrap().raw_bytes().to_vec()]
}

async fn guests(document: &Document) -> Vec<String> {
    let all = document.authors().await.unwrap().into_iter();
    let mut all: Vec<_> = all.map(|one| one.author.guest.unwrap_or_default()).collect();
    all.sort();
    all
}

#[tokio::test]
async fn a_lasting_lane_outlives_its_feed_and_is_one_users() {
    let (node, spaces) = device("lasting host").await;
    let (_friend, friend) = device("lasting friend").await;
    let space = spaces.create_as("notes", Mode::Open).await.unwrap();
    let document = space.document("note");
    let (lane, pass) = space.lease_lasting_lane("tab", Some("Ben")).await.unwrap();
    let mut tab = page(&space, &document, &lane);
    let first = edit(&mut tab, "first");
    document.submit_in(lane.clone(), first.clone()).await.unwrap();
    for holder in 0..130 {
        assert_ne!(
            space.lease_lane(&holder.to_string()).await.unwrap().to_bytes(),
            lane.as_bytes()
        );
    }
    let at_friend = send(&space, &friend).await;

    // The node loses the space, and starts a new feed.
    let ticket = space.ticket().await.unwrap().to_string();
    spaces.delete(space.id()).await.unwrap();
    let space = spaces.join(&ticket).await.unwrap();
    let document = space.document("note");
    let free =
        [LastingLane::free_prefix(&node.secret_key().public(), Some("Ben")), vec![7; 8]].concat();
    for (bytes, user) in
        [lane.as_bytes(), &free].into_iter().flat_map(|bytes| [(bytes, None), (bytes, Some("Eve"))])
    {
        let taken = space.lasting_lane(bytes.to_vec(), pass.as_ref(), user);
        assert!(matches!(taken, Err(LaneError::Foreign)), "{user:?}");
    }
    let lane = space.lasting_lane(lane.as_bytes().to_vec(), pass.as_ref(), Some("Ben")).unwrap();
    document.submit_in(lane, [first, edit(&mut tab, "second")].concat()).await.unwrap();
    let free = space.lasting_lane(free, &[], Some("Ben")).unwrap();
    let offline = edit(&mut page(&space, &document, &free), "third");
    document.submit_in(free, offline).await.unwrap();

    send(&at_friend, &spaces).await;
    let there = send(&space, &friend).await.document("note");
    assert_eq!(there.version().await.unwrap(), document.version().await.unwrap());
    assert_eq!(guests(&there).await, ["Ben"; 3]);
    assert!(there.history().await.unwrap().iter().all(|revision| revision.counts));
}

#[tokio::test]
async fn a_guests_edit_shares_no_change_with_the_nodes() {
    let (_node, spaces) = device("guest edits").await;
    let document = spaces.create("notes").await.unwrap().document("note");
    for (key, guest) in [("a", None), ("b", Some("Ben")), ("c", None)] {
        let handle = document.clone().for_guest(guest);
        handle.change(move |edit| edit.put(ObjId::Root, key, "text").map(drop)).await.unwrap();
    }
    document.durable().await.unwrap();
    assert_eq!(guests(&document).await, ["", "", "Ben"]);
}

#[tokio::test]
async fn a_value_keeps_its_author_through_a_compaction_and_not_through_an_overwrite() {
    let (owner_node, owner) = device("bylines owner").await;
    let (host_node, host) = device("bylines host").await;
    let at_owner = owner.create_as("notes", Mode::Open).await.unwrap();
    let at_host = send(&at_owner, &host).await;
    let map = at_host.map::<u8, String>("posts");
    let batch = |key| {
        map.batch().put(&key, &"stays".to_owned()).unwrap().put(&0, &"goes".repeat(9999)).unwrap()
    };
    map.write_as(batch(1), Some("Ben")).await.unwrap();
    map.write_as(batch(2), Some("Ben")).await.unwrap();
    map.write(batch(3)).await.unwrap();
    map.remove(&0).await.unwrap();
    host.people().create("Ada", "laptop").await.unwrap();
    at_host.introduce().await.unwrap();

    let map = send(&at_host, &owner).await.map::<u8, String>("posts");
    let author = |key| map.author(&key).unwrap().map(|author| (author.node, author.guest));
    assert_eq!(at_owner.person_of(&host_node.id()).await.unwrap().unwrap().name, "Ada");
    assert_eq!(author(3), Some((host_node.id(), None)));
    map.put(&2, &"stays".to_owned()).await.unwrap();
    assert!(at_owner.compact(|_| {}).await.unwrap().entries > 0);
    assert_eq!(author(1), Some((host_node.id(), Some("Ben".to_owned()))));
    assert_eq!(author(2), Some((owner_node.id(), None)));
    assert_eq!([author(0), author(3)], [None, None]);
}
