//! Edits that build on those of a member who is then removed, on real nodes. The nodes exchange
//! archives, so that each knows exactly what the test says.

use std::fs::File;

use aether_crdt::{Document, Role, Space, Spaces, document::ObjId};
use aether_mesh::Node;
use automerge::{AutoCommit, ROOT, transaction::Transactable as _};

use crate::spaces::{node, until};

pub(crate) async fn send(space: &Space, to: &Spaces) -> Space {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("archive");
    space.export(File::create(&path).unwrap(), |_| {}).await.unwrap();
    to.import(File::open(&path).unwrap()).await.unwrap().0
}

pub(crate) async fn device(mesh: &str) -> (Node, Spaces) {
    let node = node(mesh, None).await;
    let spaces = Spaces::open(&node).await.unwrap();
    (node, spaces)
}

async fn put(document: &Document, key: &'static str) {
    document.commit(move |edit| edit.put(ObjId::Root, key, "text").map(drop)).await.unwrap();
}

async fn has(document: &Document, key: &'static str) -> bool {
    document.view(move |view| view.get(ObjId::Root, key).unwrap().is_some()).await.unwrap()
}

#[tokio::test]
async fn edits_drafts_and_lanes_survive_the_removal_of_their_base() {
    const NAMES: [&str; 4] = ["closed", "open", "draft", "lane"];
    let (_laptop, laptop) = device("expelling laptop").await;
    let (lost, phone) = device("expelling phone").await;
    let (helper, friend) = device("expelling friend").await;
    let at_laptop = laptop.create("notes").await.unwrap();
    for writer in [&lost, &helper] {
        at_laptop.grant(&writer.id(), Role::Writer).await.unwrap();
    }
    let at_phone = send(&at_laptop, &phone).await;
    let on_phone = NAMES.map(|name| at_phone.document(name));
    for document in &on_phone {
        put(document, "phone").await;
    }
    let phones_change = on_phone[0].history().await.unwrap().remove(0);

    let at_friend = send(&at_phone, &friend).await;
    let [closed, open, drafted, in_lane] = NAMES.map(|name| at_friend.document(name));
    put(&closed, "friend").await;
    drop(closed);
    open.change(|edit| edit.put(ObjId::Root, "friend", "text").map(drop)).await.unwrap();
    let draft = drafted.draft(None).await.unwrap();
    draft.change(|edit| edit.put(ObjId::Root, "friend", "text").map(drop)).await.unwrap();
    let lane = at_friend.lease_lane("page").await.unwrap();
    let batch = in_lane.changes_since(Vec::new()).await.unwrap().next().await.unwrap();
    let page = AutoCommit::load(&batch.changes[0].bytes).unwrap();
    let mut page = page.with_actor(in_lane.actor_of(&lane).0.into());
    page.put(ROOT, "friend", "text").unwrap();

    at_laptop.remove(&lost.id()).await.unwrap();
    send(&at_laptop, &friend).await;
    send(&at_laptop, &phone).await;
    for document in [&drafted, &in_lane, &on_phone[0]] {
        until("the edit that nobody built on is gone", async || !has(document, "phone").await)
            .await;
    }
    assert!(draft.merge().await.unwrap());
    let change = page.get_last_local_change().unwrap().raw_bytes().to_vec();
    in_lane.submit("page", vec![change]).await.unwrap();
    open.durable().await.unwrap();
    drafted.durable().await.unwrap();

    send(&at_friend, &laptop).await;
    for space in [&at_friend, &at_laptop] {
        for name in NAMES {
            let document = space.document(name);
            assert!(has(&document, "friend").await, "{name}");
            let history = document.history().await.unwrap();
            assert_eq!(history.len(), 2, "{name}");
            assert!(name != "closed" || history.contains(&phones_change), "{history:?}");
            for revision in history {
                assert!(revision.counts, "{name}");
                document.view_at(vec![revision.change], |_| ()).await.unwrap();
            }
        }
    }
}
