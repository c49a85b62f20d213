//! Private spaces, people and invites, on real nodes.

mod invites;
mod people;
mod tickets;
mod trash;

use std::time::Duration;

use aether_crdt::{
    AttachmentConfig, Changed, Mode, NodeKind, OpenError, People, PeopleError, ProblemKind, Role,
    Space, Spaces, Words,
    proto::document::{content::ObjId, template::Template},
};
use aether_mesh::{Node, PeerId, Preset};
use tempfile::TempDir;

use crate::spaces::until;

const HOUR: Duration = Duration::from_secs(3600);
const MARKER: &str = "f3a9-marker-77c1";

struct Device {
    spaces: Spaces,
    people: People,
    node: Node,
    data: TempDir,
}

impl Device {
    async fn new() -> Self {
        Self::start(TempDir::new().unwrap(), None).await
    }

    async fn start(data: TempDir, seed: Option<&Self>) -> Self {
        Self::start_with(data, seed, AttachmentConfig::default()).await
    }

    async fn start_with(data: TempDir, seed: Option<&Self>, files: AttachmentConfig) -> Self {
        let mut builder = Node::builder(Preset::Local).mesh("private").data(data.path());
        if let Some(seed) = seed {
            builder = builder.seeds(seed.node.addresses().await.unwrap());
        }
        let node = builder.spawn().await.unwrap();
        let spaces = Spaces::open_with_attachments(&node, files).await.unwrap();
        Self { people: spaces.people(), spaces, node, data }
    }

    async fn stop(self) -> TempDir {
        let Self { spaces, people, node, data } = self;
        node.shutdown().await;

        drop((spaces, people, node));

        data
    }

    fn id(&self) -> PeerId {
        self.node.id()
    }

    async fn create(&self, name: &str) -> Space {
        self.spaces.create_as(name, Mode::Private).await.unwrap()
    }

    async fn space(&self, name: &str) -> Space {
        until("the space appears", async || self.spaces.get(name).await.is_ok()).await;
        self.spaces.get(name).await.unwrap()
    }

    async fn join(&self, space: &Space) -> Space {
        self.spaces.join(&space.ticket().await.unwrap().to_string()).await.unwrap()
    }

    async fn invited(&self, space: &Space, role: Role) -> Space {
        self.spaces.join(&space.invite(role, HOUR).await.unwrap().0).await.unwrap()
    }

    async fn link(&self, words: &Words, kind: NodeKind, name: &str) -> Self {
        let new = Self::new().await;
        new.people.join(&self.people.link(words, kind).await.unwrap(), kind, name).await.unwrap();
        new
    }

    fn has_marker_in_rows(&self) -> bool {
        let store = self.node.store();
        let keyspaces = store.keyspaces().into_iter().map(|name| store.keyspace(&name).unwrap());
        let mut rows =
            keyspaces.flat_map(|rows| rows.prefix(b"").collect::<Vec<_>>()).map(Result::unwrap);
        rows.any(|(key, value)| {
            String::from_utf8_lossy(&[&*key, &*value].concat()).contains(MARKER)
        })
    }
}

async fn write(space: &Space, key: &str) {
    space.map::<String, String>(MARKER).put(&key.to_owned(), &MARKER.repeat(2)).await.unwrap();
}

fn has(space: &Space, key: &str) -> bool {
    space.map::<String, String>(MARKER).get(&key.to_owned()).unwrap() == Some(MARKER.repeat(2))
}

async fn read(space: &Space, key: &str) {
    until(&format!("{key} arrives"), async || has(space, key)).await;
}

async fn deliver(space: &Space, nodes: usize) {
    let is_held = async || {
        space.synced_to(nodes).await.unwrap();
        space.attachments().synced(nodes).await.is_ok()
    };
    until("the writes arrive", is_held).await;
}

async fn until_role(space: &Space, node: PeerId, role: Option<Role>) {
    until(&format!("the role is {role:?}"), async || space.role_of(&node).await == role).await;
}

#[tokio::test]
async fn laptops_that_are_never_on_together_converge_through_a_blind_keeper() {
    let keeper = Device::new().await;
    let second = Device::new().await;
    let second_id = second.id();
    let second = second.stop().await;
    let first = Device::new().await;
    let space = first.create("diary").await;
    write(&space, MARKER).await;
    space.attachments().put(MARKER, "text/plain", MARKER).await.unwrap();
    space.grant_keeper(&keeper.id()).await.unwrap();
    space.grant(&second_id, Role::Writer).await.unwrap();
    let kept = keeper.join(&space).await;
    deliver(&space, 1).await;
    drop(space);
    let first = first.stop().await;

    let second = Device::start(second, None).await;
    let space = second.join(&kept).await;
    read(&space, MARKER).await;
    until("the name arrives", async || space.attachments().get(MARKER).unwrap().is_some()).await;
    assert_eq!(space.attachments().read(MARKER).await.unwrap(), MARKER);
    let mut watch = space.map::<String, String>(MARKER).watch(Some(Default::default()));
    assert_eq!(watch.next().await.unwrap().unwrap(), Changed::Rebuilt, "the keys came late");
    space.attachments().remove(MARKER).await.unwrap();
    write(&space, "answer").await;
    deliver(&space, 1).await;
    second.node.shutdown().await;

    let first = Device::start(first, Some(&keeper)).await;
    read(&first.space("diary").await, "answer").await;
    assert!(first.has_marker_in_rows() && !keeper.has_marker_in_rows());
    assert_eq!(kept.status().await.unwrap().role.as_deref(), Some("keeper"));
    assert_eq!(kept.standing().await.unwrap().problems[0].kind, ProblemKind::Keeper);
    kept.attachments().sweep().await.unwrap();
    assert_eq!(kept.attachments().status().await.unwrap().stored, 4096, "it is in the trash");
    first.space("diary").await.compact(|_| {}).await.unwrap();
    let is_freed = async || kept.attachments().status().await.unwrap().stored == 0;
    until("the keeper frees the file", is_freed).await;
}

#[tokio::test]
async fn encrypted_files_are_read_whole_and_in_ranges() {
    const CHUNK: u64 = 64 << 10;
    let device = Device::new().await;
    let files = device.create("files").await.attachments();
    for size in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK] {
        let content: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
        let file = files.put("file", "text/plain", content.clone()).await.unwrap();
        assert_eq!(file.size, size);
        let opened = files.open(&file).await.unwrap();
        for range in [0..u64::MAX, 1..2, CHUNK - 1..CHUNK + 1, CHUNK..2 * CHUNK] {
            let expected = &content[range.start.min(size) as usize..range.end.min(size) as usize];
            assert!(opened.read(range.clone()).await.unwrap() == expected, "{range:?} of {size}");
        }
        let path = device.data.path().join("saved");
        opened.save(&path).await.unwrap();
        assert!(std::fs::read(path).unwrap() == content, "{size}");
    }
}

#[tokio::test]
async fn a_keeper_frees_a_file_that_lost_its_name_without_notice() {
    let [device, keeper] = [Device::new().await, Device::new().await];
    let space = device.create("files").await;
    space.grant_keeper(&keeper.id()).await.unwrap();
    let kept = keeper.join(&space).await;
    for name in ["goes", "stays"] {
        space.attachments().put(name, "text/plain", name).await.unwrap();
    }
    deliver(&space, 1).await;
    space.map::<String, ()>("aether attachments").remove(&"goes".to_owned()).await.unwrap();
    space.attachments().sweep().await.unwrap();
    deliver(&space, 1).await;
    kept.trash().empty().await.unwrap();
    until("one file is left", async || kept.attachments().status().await.unwrap().stored == 4096)
        .await;
}

#[tokio::test]
async fn presence_reaches_a_reader_and_no_keeper() {
    let [owner, reader, keeper] = [Device::new().await, Device::new().await, Device::new().await];
    let space = owner.create("room").await;
    space.grant_keeper(&keeper.id()).await.unwrap();
    let kept = keeper.join(&space).await;
    let overheard = kept.presence::<String>("here");
    let said = space.presence::<String>("here");
    said.set(&MARKER.to_owned()).await.unwrap();
    deliver(&space, 1).await;
    let heard = reader.invited(&space, Role::Reader).await.presence::<String>("here");
    until("the reader hears", async || !heard.others().await.unwrap().is_empty()).await;
    deliver(&space, 2).await;
    assert!(overheard.others().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_copy_makes_an_existing_space_private_and_recoverable() {
    let device = Device::new().await;
    let old = device.spaces.create_as("old", Mode::Granted).await.unwrap();
    assert!(old.grant_keeper(&device.id()).await.is_err());
    write(&old, "key").await;
    old.counter::<u32>("visits").add(&7, 3).await.unwrap();
    old.attachments().put("file", "text/plain", "content").await.unwrap();
    let text = Template::text();
    old.document_from("note", &text)
        .commit(|edit| edit.put(ObjId::Root, "title", "Rome"))
        .await
        .unwrap();
    let words = device.people.create("Ada", "laptop").await.unwrap();

    let new = device.spaces.copy(&old, "new", Mode::Private).await.unwrap();
    assert!(has(&new, "key") && new.as_owner(&words).is_ok() && old.as_owner(&words).is_err());
    assert_eq!(new.contents().unwrap(), old.contents().unwrap());
    assert_eq!(new.counter::<u32>("visits").get(&7).unwrap(), 3);
    assert_eq!(new.attachments().read("file").await.unwrap(), "content");
    assert!(new.document_from("note", &text).copied_from().await.unwrap().is_some());
}
