//! Migrating, finding, listing and deleting documents on real nodes.

use std::{io::Seek as _, time::Duration};

use aether_crdt::{
    ChangeError, ContentsEvent, ContentsWatch, Document, DocumentError, Role, Space, Spaces,
    document::{Hydrate, Kind, ObjId, Reconcile, Template, Text},
};
use aether_mesh::Node;
use tokio::time::timeout;

use crate::spaces::{node, until};

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default, Hydrate, Reconcile)]
struct NoteV1 {
    body: Text,
}

#[derive(Debug, Default, Hydrate, Reconcile)]
struct Note {
    body: Text,
    tags: Vec<String>,
}

fn first() -> Template {
    Template::of(&NoteV1::default()).unwrap()
}

/// A node without peers, so that the test decides what it learns and when.
struct Device {
    node: Node,
    spaces: Spaces,
    space: Space,
}

impl Device {
    async fn new() -> Self {
        let node = node("versions", None).await;
        let spaces = Spaces::open(&node).await.unwrap();
        let space = spaces.open_shared("notes", &[1; 32]).await.unwrap();
        Self { node, spaces, space }
    }

    /// Returns a device that has the space, from an archive.
    async fn pair(&self) -> Self {
        let mut device = Self::new().await;
        device.space = device.pull(self).await;
        device
    }

    async fn pull(&self, other: &Self) -> Space {
        let mut file = tempfile::tempfile().unwrap();
        other.space.export(file.try_clone().unwrap(), |_| {}).await.unwrap();
        file.rewind().unwrap();
        self.spaces.import(file).await.unwrap().0
    }

    fn diary(&self) -> Document {
        self.space.document_from("diary", &first().migrate(&Note::default()).unwrap())
    }

    async fn tag(&self, tag: &'static str) {
        let diary = self.diary();
        push(&diary, tag).await.unwrap();
        diary.durable().await.unwrap();
    }

    async fn has_tags(&self, expected: &[&str]) {
        until("the tags", async || {
            let mut tags = self.diary().read::<Note>().await.unwrap().tags;
            tags.sort();
            tags == expected
        })
        .await;
    }

    fn documents(&self) -> Vec<String> {
        self.space.contents().unwrap().documents
    }
}

async fn push(document: &Document, tag: &'static str) -> Result<(), ChangeError> {
    let push = move |note: &mut Note| {
        note.tags.push(tag.into());
        Ok(())
    };
    document.update(push).await
}

async fn expect(watch: &mut ContentsWatch, expected: &[ContentsEvent]) {
    for event in expected {
        assert_eq!(timeout(TIMEOUT, watch.next()).await.unwrap().unwrap().unwrap(), *event);
    }
}

#[tokio::test]
async fn a_node_without_the_application_lists_finds_and_relays_a_migrated_document() {
    let laptop = Device::new().await;
    let phone = Device::new().await;
    let server = Device::new().await;
    let mut watch = server.space.watch_contents();
    laptop.tag("home").await;
    phone.tag("tax").await;
    for device in [&laptop, &phone] {
        server.pull(device).await;
        expect(&mut watch, &[ContentsEvent::Document("diary".into())]).await;
    }
    assert_eq!(server.documents(), ["diary"]);
    assert!(server.space.find_document("other").await.unwrap().is_none());
    let found = server.space.find_document("diary").await.unwrap().unwrap();
    assert_eq!(found.template(), &first());
    assert_eq!(found.read::<Note>().await.unwrap().tags.len(), 2);
    phone.pull(&server).await;
    phone.has_tags(&["home", "tax"]).await;
}

#[tokio::test]
async fn maps_are_listed_by_their_first_put_and_watched() {
    let Device { space, .. } = &Device::new().await;
    space.map::<u32, u32>("older").put(&1, &1).await.unwrap();
    let mut watch = space.watch_contents();
    space.map::<u32, u32>("never put").remove(&1).await.unwrap();
    for name in ["aether internal", &"long".repeat(300), "older", "newer"] {
        space.map::<u32, u32>(name).put(&1, &2).await.unwrap();
    }
    expect(&mut watch, &["older", "newer"].map(|name| ContentsEvent::Map(name.into()))).await;
    assert_eq!(space.contents().unwrap().maps, ["newer", "older"]);
    assert_eq!(space.contents_up_to(1).unwrap().maps, ["newer"]);
}

#[tokio::test]
async fn another_template_is_an_error_or_a_warning() {
    let device = Device::new().await;
    device.tag("home").await;
    let other = device.space.document_from("diary", &Template::of(&Note::default()).unwrap());
    assert!(matches!(other.read::<Note>().await, Err(DocumentError::OtherTemplate { .. })));
    assert!(push(&other, "tax").await.unwrap_err().to_string().contains("Template::migrate"));
    assert!(device.space.warnings().await.unwrap().concat().contains("\"diary\""));
    other.create().await.unwrap();
    push(&other, "tax").await.unwrap();
    other.durable().await.unwrap();
    let found = device.space.find_document("diary").await;
    assert!(matches!(found, Err(DocumentError::Ambiguous { count: 2, .. })), "{found:?}");
    other.delete().await.unwrap();
    assert_eq!(device.documents(), ["diary"]);
    device.has_tags(&["home"]).await;
}

#[tokio::test]
async fn lists_whose_defaults_differ_are_joined() {
    let laptop = Device::new().await;
    let phone = laptop.pair().await;
    laptop.tag("home").await;
    let changed = first().migrate(&Note { tags: vec!["new".into()], ..Note::default() }).unwrap();
    let diary = phone.space.document_from("diary", &changed);
    push(&diary, "tax").await.unwrap();
    diary.durable().await.unwrap();
    laptop.pull(&phone).await;
    until("both tags", async || {
        let tags = laptop.diary().read::<Note>().await.unwrap().tags;
        ["home", "tax"].iter().all(|tag| tags.iter().any(|shown| shown == tag))
    })
    .await;
    assert_eq!(laptop.space.warnings().await.unwrap().concat(), "");
}

#[tokio::test]
async fn an_edit_of_a_replaced_list_is_reported_until_it_is_discarded() {
    let laptop = Device::new().await;
    laptop.tag("home").await;
    let phone = laptop.pair().await;
    phone.tag("tax").await;
    let diary = laptop.diary();
    diary.change(|edit| edit.put_object(ObjId::Root, "tags", Kind::List)).await.unwrap();
    laptop.pull(&phone).await;
    let warnings = async || {
        diary.read::<Note>().await.unwrap();
        laptop.space.warnings().await.unwrap().concat()
    };
    until("the warning", async || warnings().await.contains("tags")).await;

    let [hidden] = <[_; 1]>::try_from(diary.hidden_edits::<Note>().await.unwrap()).unwrap();
    assert!(hidden.to_string().contains("tax"), "{hidden}");
    diary.change(move |edit| edit.discard(&hidden)).await.unwrap();
    assert_eq!(warnings().await, "");
}

#[tokio::test]
async fn unrelated_templates_share_a_name_with_a_warning() {
    #[derive(Default, Hydrate, Reconcile)]
    struct Settings {
        size: u64,
    }
    let device = Device::new().await;
    device.tag("home").await;
    let other = device.space.document_from("diary", &Template::of(&Settings::default()).unwrap());
    let resize = |settings: &mut Settings| Ok(std::mem::replace(&mut settings.size, 12));
    assert_eq!(other.update(resize).await.unwrap(), 0);
    assert_eq!(other.read::<Settings>().await.unwrap().size, 12);
    assert!(device.space.warnings().await.unwrap().concat().contains("\"diary\""));
}

#[tokio::test]
async fn a_deletion_wins_ends_handles_and_frees_the_name() {
    let laptop = Device::new().await;
    let phone = Device::new().await;
    laptop.tag("first").await;
    phone.pull(&laptop).await;
    phone.tag("concurrent").await;
    let held = phone.diary();
    let mut patches = held.patches().await.unwrap();
    let mut watch = phone.space.watch_contents();
    assert!(laptop.space.delete_document("diary").await.unwrap());
    laptop.pull(&phone).await;
    phone.pull(&laptop).await;
    expect(&mut watch, &[ContentsEvent::DocumentDeleted("diary".into())]).await;
    while timeout(TIMEOUT, patches.next()).await.unwrap().is_some() {}
    for device in [&laptop, &phone] {
        assert!(device.documents().is_empty());
        assert!(device.space.find_document("diary").await.unwrap().is_none());
        assert!(!device.space.delete_document("diary").await.unwrap());
        device.tag("again").await;
    }
    phone.pull(&laptop).await;
    phone.has_tags(&["again", "again"]).await;
    assert_eq!(phone.documents(), ["diary"]);
    assert!(matches!(held.content().await, Err(DocumentError::Deleted { .. })));
    assert!(matches!(held.history().await, Err(DocumentError::Deleted { .. })));
    assert!(push(&held, "late").await.is_err() && held.durable().await.is_err());
    held.delete().await.unwrap();
    assert_eq!(phone.documents(), ["diary"], "an old handle doesn't delete the new document");
}

#[tokio::test]
async fn a_document_with_only_pending_edits_is_deleted() {
    let device = Device::new().await;
    for generation in 0..3 {
        let diary = device.diary();
        assert_eq!(diary.generation(), generation);
        push(&diary, "pending").await.unwrap();
        assert!(device.space.delete_document("diary").await.unwrap());
    }
    let text = device.space.document_from("diary", &Template::text());
    text.check_template().await.unwrap();
}

#[tokio::test]
async fn a_removal_hides_nothing_that_others_wrote() {
    let mut owner = Device::new().await;
    owner.space = owner.spaces.create("owned").await.unwrap();
    owner.tag("first").await;
    let mut thief = Device::new().await;
    let mut friend = Device::new().await;
    for writer in [&thief, &friend] {
        owner.space.grant(&writer.node.id(), Role::Writer).await.unwrap();
    }
    thief.space = thief.pull(&owner).await;
    thief.space.map::<u32, u32>("known").put(&1, &1).await.unwrap();
    owner.pull(&thief).await;
    thief.diary().delete().await.unwrap();
    thief.space.map::<u32, u32>("shared").put(&1, &1).await.unwrap();
    friend.space = friend.pull(&thief).await;
    friend.tag("second").await;
    friend.space.map::<u32, u32>("shared").put(&2, &2).await.unwrap();
    owner.space.remove(&thief.node.id()).await.unwrap();
    friend.pull(&owner).await;
    friend.has_tags(&["first"]).await;
    let both = friend.space.documents_named("diary").await.unwrap();
    assert_eq!(both[1].read::<Note>().await.unwrap().tags, ["second"]);
    until("the maps", async || friend.space.contents().unwrap().maps == ["known", "shared"]).await;
}
