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

/// Returns a time after all earlier writes.
#[expect(clippy::disallowed_methods, reason = "entries are dated by the real clock")]
async fn moment() -> SystemTime {
    tokio::time::sleep(Duration::from_millis(5)).await;
    SystemTime::now()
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
    read(&album, "note").await;
    until("the name arrives", async || album.attachments().get("photo").unwrap().is_some()).await;
    assert_eq!(album.attachments().read("photo").await.unwrap(), "pixels");
    assert_eq!(album.role_of(&friend.id()).await, None);
}
