//! Editors with their own Automerge, writing in leased lanes.

use aether_crdt::{
    Document, Lane, LaneError, Mode, Spaces,
    document::{Kind, ObjId, Template},
};
use automerge::{AutoCommit, ROOT, transaction::Transactable as _};

use crate::spaces::node_on_disk;

fn editor(document: &Document, lane: &Lane) -> AutoCommit {
    AutoCommit::new().with_actor(document.actor_of(lane).0.into())
}

fn write(editor: &mut AutoCommit, key: &str) -> Vec<u8> {
    editor.put(ROOT, key, 1).unwrap();
    editor.get_last_local_change().unwrap().raw_bytes().to_vec()
}

#[tokio::test]
async fn a_lease_survives_a_restart_and_no_other_writer_gets_its_slot() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (lane, unsent) = {
        let node = node_on_disk("lanes", &data).await;
        let space = Spaces::open(&node).await.unwrap().create("office").await.unwrap();
        let lane = space.lease_lane("page").await.unwrap();
        let document = space.document("notes");
        let mut page = editor(&document, &lane);
        document.submit("page", vec![write(&mut page, "sent")]).await.unwrap();
        node.shutdown().await;
        (lane, write(&mut page, "unsent"))
    };
    let node = node_on_disk("lanes", &data).await;
    let space = Spaces::open(&node).await.unwrap().get("office").await.unwrap();
    let document = space.document("notes");
    document.commit(|edit| edit.put_object(ObjId::Root, "own", Kind::Map)).await.unwrap();
    assert_ne!(space.lease_lane("other").await.unwrap(), lane);
    let mut drafts = Vec::new();
    while let Ok(draft) = document.draft(None).await {
        drafts.push(draft);
    }
    assert_eq!(drafts.len(), 253);
    assert_eq!(space.lease_lane("page").await.unwrap(), lane);
    document.submit("page", vec![unsent]).await.unwrap();

    let late = space.lease_lane("late").await.unwrap();
    let refused = document.submit("late", vec![write(&mut editor(&document, &late), "a")]).await;
    assert!(matches!(refused, Err(LaneError::Exhausted)), "a draft has this slot: {refused:?}");
}

#[tokio::test]
async fn only_the_next_change_of_the_lane_is_signed_and_only_once() {
    let folder = tempfile::tempdir().unwrap();
    let node = node_on_disk("lanes", &folder.path().join("data")).await;
    let space = Spaces::open(&node).await.unwrap().create("office").await.unwrap();
    let document = space.document("notes");
    let mut batches = document.changes_since(Vec::new()).await.unwrap();
    assert!(batches.next().await.unwrap().changes.is_empty());

    let lane = space.lease_lane("page").await.unwrap();
    let mut page = editor(&document, &lane);
    let [first, second, third] = ["a", "b", "c"].map(|key| write(&mut page, key));
    let twin = write(&mut editor(&document, &lane), "twin");
    let stranger = write(&mut AutoCommit::new(), "stranger");
    for invalid in [third, twin, stranger, b"junk".to_vec()] {
        let refused = document.submit("page", vec![first.clone(), invalid]).await;
        assert!(matches!(refused, Err(LaneError::Refused { index: 1, .. })), "{refused:?}");
        assert_eq!(document.history().await.unwrap().len(), 1);
    }
    assert_eq!(batches.next().await.unwrap().changes[0].bytes, first);

    for newer in 1..=128 {
        assert_eq!(space.lease_lane(&newer.to_string()).await.unwrap() == lane, newer == 128);
    }
    assert!(matches!(document.submit("page", vec![second]).await, Err(LaneError::NotLeased)));
}

#[test]
fn a_template_is_a_first_change_of_the_template_actor() {
    let text = Template::text();
    assert_eq!(Template::from_change(text.change().unwrap().1).unwrap(), text);
    assert!(Template::from_change(&write(&mut AutoCommit::new(), "a")).is_err());
}

#[tokio::test]
async fn slots_that_run_low_are_warned_of_and_freed_by_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    for (feeds, count) in [(1, 100), (2, 0)] {
        let node = node_on_disk("lanes", &data).await;
        let spaces = Spaces::open(&node).await.unwrap();
        let space = if feeds == 1 {
            spaces.create_as("office", Mode::Open).await
        } else {
            spaces.get("office").await
        };
        let space = space.unwrap();
        let document = space.document("notes");
        let mut drafts = Vec::new();
        for _ in 0..count {
            drafts.push(document.draft(None).await.unwrap());
        }
        document.commit(|edit| edit.put_object(ObjId::Root, "own", Kind::Map)).await.unwrap();
        let warnings = space.warnings().await.unwrap();
        assert_eq!(warnings.iter().any(|warning| warning.contains("actor slots")), count > 0);
        assert_eq!(space.status().await.unwrap().feeds, feeds);
        node.shutdown().await;
    }
}
