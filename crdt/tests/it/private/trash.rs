//! What a space loses, and gets back.

use std::time::SystemTime;

use aether_crdt::{TrashError, TrashKind, proto::document::content::Content};

use super::{people::person, *};

async fn set_title(space: &Space, document: &str, title: &'static str) {
    space
        .document(document)
        .commit(move |edit| edit.put(ObjId::Root, "title", title))
        .await
        .unwrap();
}

async fn content(space: &Space, document: &str) -> Content {
    space.document(document).content().await.unwrap()
}

/// Returns a time between all earlier and all later writes.
#[expect(clippy::disallowed_methods, reason = "entries are dated by the real clock")]
async fn moment() -> SystemTime {
    tokio::time::sleep(Duration::from_millis(100)).await;
    let now = SystemTime::now();
    tokio::time::sleep(Duration::from_millis(100)).await;
    now
}

#[tokio::test]
async fn each_kind_of_loss_is_listed_and_restored_by_its_id() {
    let device = Device::new().await;
    let space = device.create("diary").await;
    write(&space, "note").await;
    space.attachments().put("photo", "image/png", "pixels").await.unwrap();
    set_title(&space, "plan", "trip").await;
    let plan = content(&space, "plan").await;
    space.map::<String, String>(MARKER).remove(&"note".to_owned()).await.unwrap();
    space.attachments().put("photo", "image/png", "noise").await.unwrap();
    space.delete_document("plan").await.unwrap();
    space.attachments().sweep().await.unwrap();

    let trash = space.trash();
    let mut items = trash.list(10).await.unwrap();
    items.sort_by_key(|item| item.name.clone());
    let listed =
        Vec::from_iter(items.iter().map(|item| (item.kind, &*item.name, item.is_replaced)));
    let expected = [
        (TrashKind::Value, "note", false),
        (TrashKind::File, "photo", true),
        (TrashKind::Document, "plan", false),
    ];
    assert_eq!(listed, expected);
    for item in &items {
        trash.restore(&item.id).await.unwrap();
    }
    assert!(has(&space, "note"));
    assert_eq!(space.attachments().read("photo").await.unwrap(), "pixels");
    assert_eq!(content(&space, "plan").await, plan);
    assert!(matches!(trash.restore(&items[0].id).await, Err(TrashError::NotFound(_))));

    space.compact(|_| {}).await.unwrap();
    until("the trash is empty", async || trash.list(10).await.unwrap().is_empty()).await;
    let is_freed = async || space.attachments().status().await.unwrap().stored == 4096;
    until("the replaced file is freed", is_freed).await;
}

#[tokio::test]
async fn what_a_thief_has_done_is_undone_and_later_writes_stay() {
    let (laptop, words) = person("Ada").await;
    let stolen = laptop.create("diary").await;
    for key in ["deleted", "replaced", "rewritten"] {
        write(&stolen, key).await;
    }
    stolen.attachments().put("photo", "image/png", "pixels").await.unwrap();
    set_title(&stolen, "plan", "trip").await;
    let plan = content(&stolen, "plan").await;
    let phone = laptop.link(&words, NodeKind::Device, "phone").await;
    let diary = phone.space("diary").await;
    deliver(&stolen, 1).await;

    let theft = moment().await;
    let notes = |space: &Space| space.map::<String, String>(MARKER);
    notes(&stolen).remove(&"deleted".to_owned()).await.unwrap();
    for key in ["replaced", "replaced", "rewritten"] {
        notes(&stolen).put(&key.to_owned(), &"junk".to_owned()).await.unwrap();
    }
    stolen.attachments().remove("photo").await.unwrap();
    set_title(&stolen, "plan", "junk").await;
    deliver(&stolen, 1).await;
    diary.attachments().sweep().await.unwrap();
    notes(&diary).put(&"rewritten".to_owned(), &"mine".to_owned()).await.unwrap();
    phone.people.remove(&words, &laptop.id(), true).await.unwrap();

    let restored = diary.trash().undo(laptop.id(), theft).await.unwrap();
    assert_eq!((restored.values, restored.files), (2, 1));
    assert_eq!(restored.overwritten, ["rewritten"]);
    assert!(has(&diary, "deleted") && has(&diary, "replaced") && !has(&diary, "rewritten"));
    assert_eq!(diary.attachments().read("photo").await.unwrap(), "pixels");
    assert_eq!(content(&diary, "plan").await, plan);
    let again = diary.trash().undo(laptop.id(), theft).await.unwrap();
    assert_eq!((again.values, again.files, again.documents.len()), (0, 0, 0));
}

#[tokio::test]
async fn what_only_a_keeper_had_of_an_expelled_member_is_restored_with_its_files() {
    let (laptop, words) = person("Ada").await;
    let album = laptop.create("album").await;
    let keeper = laptop.link(&words, NodeKind::Keeper, "server").await;
    let friend = Device::new().await;
    let at_friend = friend.invited(&album, Role::Writer).await;
    deliver(&album, 2).await;
    drop(album);
    let laptop = laptop.stop().await;
    write(&at_friend, "note").await;
    at_friend.attachments().put("photo", "image/png", "pixels").await.unwrap();
    deliver(&at_friend, 1).await;
    friend.node.shutdown().await;
    let keeper = keeper.stop().await;

    let laptop = Device::start(laptop, None).await;
    let album = laptop.space("album").await;
    album.remove(&friend.id()).await.unwrap();
    let keeper = Device::start(keeper, Some(&laptop)).await;
    let trash = album.trash();
    until("the keeper reports them", async || !trash.revoked().await.unwrap().is_empty()).await;
    keeper.space("album").await.attachments().sweep().await.unwrap();
    let item = trash.revoked().await.unwrap().remove(0);
    assert_eq!((item.device, item.holder), (friend.id(), Some(keeper.id())));
    trash.restore(&item.id).await.unwrap();
    assert!(has(&album, "note"));
    assert_eq!(album.attachments().read("photo").await.unwrap(), "pixels");
    assert_eq!(album.role_of(&friend.id()).await, None);
}

#[tokio::test]
async fn too_early_a_time_brings_back_first_values_and_a_better_one_corrects_them() {
    let (laptop, words) = person("Ada").await;
    let stolen = laptop.create("diary").await;
    let phone = laptop.link(&words, NodeKind::Device, "phone").await;
    let diary = phone.space("diary").await;
    let count = |space: &Space| space.register::<u32>("count");
    count(&stolen).set(&1).await.unwrap();
    count(&stolen).set(&2).await.unwrap();
    stolen.attachments().put("photo", "image/png", "pixels").await.unwrap();
    for name in ["deleted", "edited"] {
        set_title(&stolen, name, "trip").await;
    }
    let plan = content(&stolen, "edited").await;
    deliver(&stolen, 1).await;
    let theft = moment().await;
    count(&stolen).set(&666).await.unwrap();
    stolen.attachments().remove("photo").await.unwrap();
    stolen.delete_document("deleted").await.unwrap();
    set_title(&stolen, "edited", "junk").await;
    deliver(&stolen, 1).await;

    let restored = diary.trash().undo(laptop.id(), SystemTime::UNIX_EPOCH).await.unwrap();
    assert_eq!((restored.files, count(&diary).get().unwrap()), (1, Some(1)));
    assert_eq!([restored.documents, restored.recent], [["deleted"], ["edited"]]);
    let listed = diary.trash().list(10).await.unwrap();
    assert!(listed.iter().all(|item| item.kind == TrashKind::Value), "{listed:?}");
    diary.trash().undo(laptop.id(), theft).await.unwrap();
    assert_eq!(count(&diary).get().unwrap(), Some(2));
    assert_eq!(
        [content(&diary, "deleted").await, content(&diary, "edited").await],
        [plan.clone(), plan]
    );
}

#[tokio::test]
async fn a_compaction_frees_a_deleted_file_whose_entry_has_to_stay() {
    let [device, keeper] = [Device::new().await, Device::new().await];
    let space = device.create("album").await;
    space.grant_keeper(&keeper.id()).await.unwrap();
    let kept = keeper.join(&space).await.attachments();
    let files = space.attachments();
    let names = Vec::from_iter((0..8).map(|number| number.to_string()));
    let puts = || names.iter().map(|name| files.put(name, "text/plain", name.clone()));
    futures::future::try_join_all(puts()).await.unwrap();
    deliver(&space, 1).await;
    let before = moment().await;
    for name in &names {
        files.remove(name).await.unwrap();
    }
    // The restored names share one entry.
    space.trash().undo(device.id(), before).await.unwrap();
    files.remove("0").await.unwrap();
    deliver(&space, 1).await;
    kept.sweep().await.unwrap();
    moment().await;
    space.compact(|_| {}).await.unwrap();
    for files in [files, kept] {
        until("it is freed", async || files.status().await.unwrap().stored == 7 * 4096).await;
    }
}
