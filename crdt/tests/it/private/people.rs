//! People who link, lose and recover devices.

use super::*;

pub(super) async fn person(name: &str) -> (Device, Words) {
    let device = Device::new().await;
    let words = device.people.create(name, "laptop").await.unwrap();
    (device, words)
}

/// A lost device has no role as soon as its card arrives, and is a member until an admin has acted.
async fn until_expelled(space: &Space, device: &Device) {
    let is_gone =
        async || space.members().await.unwrap().iter().all(|one| one.peer() != device.id());
    until("the device is expelled", is_gone).await;
}

async fn recover(words: &Words, from: &Device) -> (Device, Vec<Option<String>>) {
    let device = Device::new().await;
    let addresses = from.node.addresses().await.unwrap();
    let reports = device.people.recover(words, "new", addresses).await.unwrap();
    (device, reports.into_iter().map(|report| report.problem).collect())
}

#[tokio::test]
async fn the_words_remove_the_first_device_and_then_outlive_all() {
    let (laptop, words) = person("Ada").await;
    let diary = laptop.create("diary").await;
    write(&diary, "first").await;
    diary.attachments().put("photo", "image/png", "pixels").await.unwrap();
    let keeper = laptop.link(&words, NodeKind::Keeper, "server").await;
    let phone = laptop.link(&words, NodeKind::Device, "phone").await;
    let on_phone = phone.space("diary").await;
    assert!(has(&on_phone, "first"));

    // A thief can neither remove the phone nor compact, but expels the keeper and lets someone in.
    assert!(diary.remove(&phone.id()).await.is_err() && diary.compact(|_| {}).await.is_err());
    deliver(&diary, 2).await;
    let accomplice =
        aether_mesh::identity::peer_id(&aether_core::SecretKey::from_bytes([9; 32]).public());
    diary.remove(&keeper.id()).await.unwrap();
    diary.grant(&accomplice, Role::Reader).await.unwrap();
    until_role(&on_phone, accomplice, Some(Role::Reader)).await;
    // No member is left to sync with.
    let refused = phone.people.remove(&words, &laptop.id(), false).await;
    assert!(matches!(refused, Err(PeopleError::NotSynced(_))));
    let reports = phone.people.remove(&words, &laptop.id(), true).await.unwrap();
    assert_eq!(reports[0].admitted.iter().map(|one| one.peer).collect::<Vec<_>>(), [accomplice]);
    write(&on_phone, "second").await;
    deliver(&on_phone, 1).await;
    until("the laptop is told", async || !laptop.people.warnings().is_empty()).await;
    assert!(!has(&diary, "second"));
    assert!(has(&laptop.spaces.copy(&diary, "rescued", Mode::Granted).await.unwrap(), "first"));
    laptop.node.shutdown().await;
    phone.node.shutdown().await;

    let (new, problems) = recover(&words, &keeper).await;
    assert_eq!(problems, [None]);
    let diary = new.space("diary").await;
    assert!(has(&diary, "first") && has(&diary, "second"));
    assert_eq!(diary.attachments().read("photo").await.unwrap(), "pixels");
    assert_eq!(new.people.me().unwrap().name, "Ada");
    new.people.remove(&words, &phone.id(), false).await.unwrap();
    assert_eq!(diary.role_of(&phone.id()).await, None);
    write(&diary, "first").await;
    assert!(diary.as_owner(&words).unwrap().compact(|_| {}).await.unwrap().entries > 0);
    assert!(!keeper.has_marker_in_rows());
}

#[tokio::test]
async fn a_friends_space_follows_the_person_through_a_recovery_and_an_expulsion() {
    let (host, _) = person("Ada").await;
    let space = host.create("trip").await;
    write(&space, "plan").await;
    let (laptop, words) = person("Bo").await;
    read(&laptop.invited(&space, Role::Reader).await, "plan").await;
    let keeper = laptop.link(&words, NodeKind::Keeper, "server").await;
    until_role(&keeper.space("trip").await, keeper.id(), Some(Role::Reader)).await;
    laptop.node.shutdown().await;

    let (new, _) = recover(&words, &keeper).await;
    read(&new.space("trip").await, "plan").await;
    new.people.remove(&words, &laptop.id(), false).await.unwrap();
    until_expelled(&space, &laptop).await;
    let listed = space
        .people()
        .await
        .unwrap()
        .into_iter()
        .map(|one| format!("{} {:?} {:?}", one.person.unwrap().name, one.name, one.role));
    let expected = [
        "Ada None Some(Owner)",
        "Ada Some(\"laptop\") Some(Admin)",
        "Bo None Some(Reader)",
        "Bo Some(\"laptop\") None",
        "Bo Some(\"new\") Some(Reader)",
        "Bo Some(\"server\") None",
    ];
    assert_eq!(listed.collect::<Vec<_>>(), expected);

    space.remove(&words.person()).await.unwrap();
    assert_eq!([space.role_of(&new.id()).await, space.role_of(&keeper.id()).await], [None; 2]);
    assert!(space.grant(&words.person(), Role::Reader).await.is_err());
    write(&new.invited(&space, Role::Writer).await, "back").await;
    read(&space, "back").await;
    assert_eq!(space.role_of(&laptop.id()).await, None);
}

#[tokio::test]
async fn a_code_links_one_node_of_its_kind_and_needs_the_right_words() {
    let (laptop, words) = person("Ada").await;
    let (stranger, other_words) = person("Bo").await;
    let refused = laptop.people.link(&other_words, NodeKind::Device).await;
    assert!(matches!(refused, Err(PeopleError::OtherWords(_))));
    assert!(matches!(laptop.people.create("Eve", "x").await, Err(PeopleError::Taken(_))));
    let code = laptop.people.link(&words, NodeKind::Device).await.unwrap();
    let join = async |device: &Device, kind| device.people.join(&code, kind, "phone").await;
    let phone = Device::new().await;
    assert!(matches!(join(&stranger, NodeKind::Device).await, Err(PeopleError::Taken(_))));
    assert!(matches!(join(&phone, NodeKind::Keeper).await, Err(PeopleError::OtherCode(_))));
    join(&phone, NodeKind::Device).await.unwrap();
    assert!(matches!(
        join(&Device::new().await, NodeKind::Device).await,
        Err(PeopleError::Refused(_))
    ));
    assert!(matches!(
        phone.people.remove(&words, &phone.id(), true).await,
        Err(PeopleError::Itself)
    ));
    let before = phone.people.me();
    assert_eq!(Device::start(phone.stop().await, None).await.people.me(), before);
}

#[tokio::test]
async fn a_keeper_takes_later_spaces_and_deletes_forgotten_ones() {
    let (laptop, words) = person("Ada").await;
    let keeper = laptop.link(&words, NodeKind::Keeper, "server").await;
    let [goes, stays] = [laptop.create("goes").await, laptop.create("stays").await];
    deliver(&goes, 1).await;
    deliver(&stays, 1).await;
    laptop.people.forget_space(&words, goes.id()).await.unwrap();
    until("one is left", async || keeper.spaces.list().await.unwrap().len() == 1).await;
    let phone = laptop.link(&words, NodeKind::Device, "tablet").await;
    phone.join(&goes).await;
    write(&goes, "late").await;
    deliver(&goes, 1).await;
    phone.node.shutdown().await;
    keeper.people.stop_keeping(&words.person()).await.unwrap();
    assert!(keeper.spaces.list().await.unwrap().is_empty());
    let phone = laptop.link(&words, NodeKind::Device, "phone").await;
    until("the laptop warns", async || !laptop.people.warnings().is_empty()).await;

    keeper.node.shutdown().await;
    let refused = laptop.people.remove(&words, &phone.id(), false).await;
    assert!(matches!(refused, Err(PeopleError::NotSynced(_))));
    laptop.people.remove(&words, &phone.id(), true).await.unwrap();
}

#[tokio::test]
async fn an_admin_that_is_behind_expels_a_lost_device_only_after_it_has_caught_up() {
    let host = Device::new().await;
    let space = host.create("trip").await;
    let (laptop, words) = person("Bo").await;
    let keeper = laptop.link(&words, NodeKind::Keeper, "server").await;
    let phone = laptop.link(&words, NodeKind::Device, "phone").await;
    let on_laptop = laptop.invited(&space, Role::Writer).await;
    deliver(&space, 3).await;
    drop(space);
    let [host, phone] = [host.stop().await, phone.stop().await];
    write(&on_laptop, "last words").await;
    deliver(&on_laptop, 1).await;
    laptop.node.shutdown().await;
    let keeper = keeper.stop().await;

    let phone = Device::start(phone, None).await;
    let reports = phone.people.remove(&words, &laptop.id(), false).await.unwrap();
    assert!(reports[0].problem.as_ref().unwrap().contains("still reads"));
    let host = Device::start(host, Some(&phone)).await;
    let space = host.space("trip").await;
    until("the host knows", async || !space.people_warnings().is_empty()).await;
    let _keeper = Device::start(keeper, Some(&host)).await;
    until_role(&space, laptop.id(), None).await;
    read(&space, "last words").await;
}

#[tokio::test]
async fn the_words_open_an_export_without_any_other_node() {
    let (laptop, words) = person("Ada").await;
    let diary = laptop.create("diary").await;
    write(&diary, "first").await;
    let path = laptop.data.path().join("diary.space");
    diary.export(std::fs::File::create(&path).unwrap(), |_| {}).await.unwrap();
    laptop.node.shutdown().await;

    let new = Device::new().await;
    new.spaces.import(std::fs::File::open(&path).unwrap()).await.unwrap();
    let diary = new.space("diary").await;
    assert!(!has(&diary, "first"));
    new.people.recover(&words, "new", Vec::new()).await.unwrap();
    assert!(has(&diary, "first"));
    write(&diary, "second").await;
}

#[tokio::test]
async fn a_devices_writes_are_not_synced_until_its_keeper_has_them() {
    let (laptop, words) = person("Ada").await;
    let diary = laptop.create("diary").await;
    let keeper = laptop.link(&words, NodeKind::Keeper, "server").await.stop().await;
    write(&diary, "late").await;
    let friend = Device::new().await;
    read(&friend.invited(&diary, Role::Reader).await, "late").await;
    assert!(tokio::time::timeout(Duration::from_secs(2), diary.synced()).await.is_err());
    let _keeper = Device::start(keeper, Some(&laptop)).await;
    deliver(&diary, 2).await;
}

#[tokio::test]
async fn files_that_the_keeper_lacks_fail_a_wait_and_are_named_by_a_recovery() {
    let (laptop, words) = person("Ada").await;
    let album = laptop.create("album").await;
    let keeper = laptop.link(&words, NodeKind::Keeper, "server").await;
    let phone = laptop.link(&words, NodeKind::Device, "phone").await;
    deliver(&album, 2).await;
    let mut full = AttachmentConfig::default();
    full.quota = 1;
    let keeper = Device::start_with(keeper.stop().await, Some(&laptop), full).await;
    album.attachments().put("photo", "image/png", MARKER).await.unwrap();
    album.synced_to(2).await.unwrap();
    let on_phone = phone.space("album").await.attachments();
    until("the phone has it", async || on_phone.read("photo").await.is_ok()).await;
    assert!(album.attachments().are_missing_at_keeper(Duration::from_secs(2)).await);
    tokio::join!(laptop.node.shutdown(), phone.node.shutdown());
    let (_new, problems) = recover(&words, &keeper).await;
    assert!(problems[0].as_ref().unwrap().starts_with("1 of its files"), "{problems:?}");
}

#[tokio::test]
async fn an_expulsion_first_fetches_what_a_running_keeper_has_of_the_member() {
    let (laptop, words) = person("Ada").await;
    let album = laptop.create("album").await;
    let keeper = laptop.link(&words, NodeKind::Keeper, "server").await;
    let friend = Device::new().await;
    let at_friend = friend.invited(&album, Role::Writer).await;
    deliver(&album, 2).await;
    drop(album);
    let laptop = laptop.stop().await;
    for note in 0..200 {
        write(&at_friend, &note.to_string()).await;
    }
    deliver(&at_friend, 1).await;
    friend.node.shutdown().await;

    let laptop = Device::start(laptop, Some(&keeper)).await;
    until("the keeper is seen", async || !laptop.node.members().await.unwrap().is_empty()).await;
    let album = laptop.space("album").await;
    album.remove(&friend.id()).await.unwrap();
    read(&album, "199").await;
}

#[tokio::test]
async fn a_readers_removal_of_a_device_reaches_the_admin_through_a_keeper() {
    let (host, host_words) = person("Ada").await;
    let space = host.create("trip").await;
    let keeper = host.link(&host_words, NodeKind::Keeper, "server").await;
    let (laptop, words) = person("Bo").await;
    let phone = laptop.link(&words, NodeKind::Device, "phone").await;
    laptop.invited(&space, Role::Reader).await;
    write(&space, "plan").await;
    read(&phone.space("trip").await, "plan").await;
    deliver(&space, 3).await;
    drop(space);
    let host = host.stop().await;
    laptop.node.shutdown().await;

    phone.people.remove(&words, &laptop.id(), true).await.unwrap();
    until_role(&keeper.space("trip").await, laptop.id(), None).await;
    phone.node.shutdown().await;
    let host = Device::start(host, Some(&keeper)).await;
    let space = host.space("trip").await;
    until_expelled(&space, &laptop).await;
}

#[tokio::test]
async fn a_device_that_was_invited_before_it_had_a_person_brings_the_person_in() {
    let (host, _) = person("Ada").await;
    let space = host.create("trip").await;
    write(&space, "plan").await;
    let laptop = Device::new().await;
    read(&laptop.invited(&space, Role::Writer).await, "plan").await;
    let words = laptop.people.create("Bo", "laptop").await.unwrap();
    let phone = laptop.link(&words, NodeKind::Device, "phone").await;
    until_role(&space, phone.id(), Some(Role::Writer)).await;
    read(&phone.space("trip").await, "plan").await;
    phone.people.remove(&words, &laptop.id(), true).await.unwrap();
    until_expelled(&space, &laptop).await;
}
