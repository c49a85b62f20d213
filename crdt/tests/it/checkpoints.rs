//! Checkpoints, and renewed documents, on real nodes.

use std::sync::{Arc, Mutex};

use aether_crdt::{
    CompactError, Document, DocumentError, Mode, Space, Spaces, TrashKind,
    proto::{
        document::{content::ObjId, template::Template},
        id::Position,
    },
};
use futures::FutureExt as _;

use crate::{
    compaction::Shared,
    spaces::{node, until},
};

/// Overwrites one key with 4 MB in all, which is more than a checkpoint spares.
async fn overwrite(space: &Space) {
    for round in 0..40 {
        let value = round.to_string() + &"x".repeat(100_000);
        space.map::<u32, String>("status").put(&1, &value).await.unwrap();
    }
}

async fn until_equal(one: &Space, other: &Space) {
    until("both have the same", async || {
        one.status().await.unwrap().digest == other.status().await.unwrap().digest
            && one.state_hash().unwrap() == other.state_hash().unwrap()
    })
    .await;
}

async fn until_at_most(space: &Space, bytes: u64) {
    until("the old values are gone", async || {
        let archive = Arc::new(Mutex::new(Vec::new()));
        let exported = space.export(Shared(archive.clone()), |_| {}).await;
        exported.is_ok() && archive.lock().unwrap().len() as u64 <= bytes
    })
    .await;
}

#[tokio::test]
async fn an_owner_drops_a_writers_old_values_unasked_and_all_copies_stay_equal() {
    let first = node("checkpoints", None).await;
    let second = node("checkpoints", Some(&first)).await;
    let space = Spaces::open(&first).await.unwrap().create("fleet").await.unwrap();
    let ticket = space.ticket().await.unwrap().to_string();
    let writer = Spaces::open(&second).await.unwrap().join(&ticket).await.unwrap();
    overwrite(&writer).await;
    overwrite(&writer).await;
    until_equal(&space, &writer).await;
    until_at_most(&writer, 5 << 20).await;

    assert!(matches!(writer.checkpoint().await, Err(CompactError::Owner)));
    space.checkpoint().await.unwrap();
    until_at_most(&writer, 300_000).await;
    until("the size says so", async || writer.footprint().await.unwrap().dead == 0).await;
    let size = writer.footprint().await.unwrap();
    assert!(size.has_checkpoints && size.live > 100_000, "{size:?}");

    let third = node("checkpoints", Some(&second)).await;
    let late = Spaces::open(&third).await.unwrap().join(&ticket).await.unwrap();
    until_equal(&space, &late).await;
    // Clients take the number of entries for the position that a watch begins at.
    let entries = late.status().await.unwrap().entries;
    assert_eq!(entries, space.status().await.unwrap().entries);
    let mut watch = late.map::<u32, String>("status").watch(Some(Position::from_number(entries)));
    assert!(watch.next().now_or_never().is_none());
    let archive = Arc::new(Mutex::new(Vec::new()));
    late.export(Shared(archive.clone()), |_| {}).await.unwrap();
    let archive = std::io::Cursor::new(archive.lock().unwrap().clone());
    let fourth = node("elsewhere", None).await;
    let (imported, _) = Spaces::open(&fourth).await.unwrap().import(archive).await.unwrap();
    until_equal(&space, &imported).await;
    let value = imported.map::<u32, String>("status").get(&1).unwrap().unwrap();
    assert!(value.starts_with("39x"));
}

#[tokio::test]
async fn a_space_whose_key_all_members_have_gets_checkpoints_too() {
    let first = node("shared checkpoints", None).await;
    let second = node("shared checkpoints", Some(&first)).await;
    let one = Spaces::open(&first).await.unwrap().open_shared("fleet", &[7; 32]).await.unwrap();
    let other = Spaces::open(&second).await.unwrap().open_shared("fleet", &[7; 32]).await.unwrap();
    overwrite(&one).await;
    overwrite(&other).await;
    until_equal(&one, &other).await;
    until_at_most(&one, 6 << 20).await;
    other.checkpoint().await.unwrap();
    until_at_most(&one, 500_000).await;
    until_equal(&one, &other).await;
}

fn notes(space: &Space, name: &str) -> Document {
    space.document_from(name, &Template::text())
}

async fn append(document: &Document, words: &'static str) {
    let written = document.commit(move |edit| {
        let text = edit.view()?.get(ObjId::Root, "text")?.unwrap().object().unwrap();
        let end = edit.view()?.length(text)?;
        edit.splice_text(text, end, 0, words)
    });
    written.await.unwrap();
}

/// Gives a space the entries of another replica, which it can't reach.
async fn carry(from: &Space, to: &Spaces) -> Space {
    let archive = Arc::new(Mutex::new(Vec::new()));
    from.export(Shared(archive.clone()), |_| {}).await.unwrap();
    let archive = std::io::Cursor::new(archive.lock().unwrap().clone());
    to.import(archive).await.unwrap().0
}

#[tokio::test]
async fn a_renewed_document_keeps_its_name_and_the_edits_of_a_node_that_was_away() {
    let first = node("renewing", None).await;
    let second = node("away", None).await;
    let one = Spaces::open(&first).await.unwrap();
    let space = one.create_as("office", Mode::Open).await.unwrap();
    let earlier = notes(&space, "notes");
    append(&earlier, "one").await;
    append(&earlier, " two").await;
    let content = earlier.content().await.unwrap();
    let away = carry(&space, &Spaces::open(&second).await.unwrap()).await;
    append(&notes(&away, "notes"), " late").await;
    let late = notes(&away, "notes").content().await.unwrap();

    let renewed = earlier.renew().await.unwrap();
    assert!(matches!(earlier.content().await, Err(DocumentError::Deleted { .. })));
    assert_eq!(notes(&space, "notes").id(), renewed.id());
    assert_eq!(renewed.content().await.unwrap(), content);
    assert_eq!(renewed.history().await.unwrap().len(), 1);
    assert_eq!(space.contents().unwrap().documents, ["notes"]);

    space.compact(|_| {}).await.unwrap();
    assert!(space.late_edits().await.unwrap().is_empty());
    carry(&away, &one).await;
    assert_eq!(space.late_edits().await.unwrap(), ["notes"]);
    space.checkpoint().await.unwrap();
    let [item] = &space.trash().list(10).await.unwrap()[..] else { panic!("not one item") };
    assert_eq!(item.kind, TrashKind::Document);
    space.trash().restore(&item.id).await.unwrap();
    assert_eq!(notes(&space, "notes (restored)").content().await.unwrap(), late);
    assert!(space.late_edits().await.unwrap().is_empty());
    assert_eq!(notes(&space, "notes").content().await.unwrap(), content);

    space.delete_document("notes").await.unwrap();
    space.compact(|_| {}).await.unwrap();
    until("deleting the name has let all its history go", async || {
        space.trash().restore(&item.id).await.is_err()
    })
    .await;
}

#[tokio::test]
async fn small_removals_of_large_values_are_noticed() {
    let first = node("removing", None).await;
    let space = Spaces::open(&first).await.unwrap().create("fleet").await.unwrap();
    let map = space.map::<u32, String>("large");
    for key in [0].into_iter().chain(0..60) {
        map.put(&key, &"x".repeat(100_000)).await.unwrap();
    }
    until("it is counted", async || space.footprint().await.unwrap().dead > 0).await;
    let removals = (0..60).try_fold(map.batch(), |batch, key| batch.remove(&key));
    map.write(removals.unwrap()).await.unwrap();
    until("they count", async || space.footprint().await.unwrap().live < 3 << 20).await;
}

#[tokio::test]
async fn two_renewals_at_once_do_not_double_the_content() {
    let first = node("renewing twice", None).await;
    let second = node("apart", None).await;
    let one = Spaces::open(&first).await.unwrap();
    let space = one.create_as("office", Mode::Open).await.unwrap();
    append(&notes(&space, "notes"), "once").await;
    let content = notes(&space, "notes").content().await.unwrap();
    let apart = carry(&space, &Spaces::open(&second).await.unwrap()).await;
    let renewed = notes(&space, "notes").renew().await.unwrap();
    let mut other = notes(&apart, "notes").renew().await.unwrap();
    while other.id() == renewed.id() {
        other = other.renew().await.unwrap();
    }
    carry(&apart, &one).await;
    assert_eq!(notes(&space, "notes").content().await.unwrap(), content);
    notes(&space, "notes").renew().await.unwrap();
    assert_eq!(space.documents_named("notes").await.unwrap().len(), 1);
}
