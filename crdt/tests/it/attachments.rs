//! Files of spaces, on real nodes.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use aether_core::BlobId;
use aether_crdt::{
    Attachment, AttachmentConfig, AttachmentError, Attachments, Mode, Role, Space, Spaces,
    proto::attachments::Request,
};
use aether_mesh::{Node, Preset, blobs::proto::frame::Frame};
use aether_wait::{soon, until};
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const TIMEOUT: Duration = Duration::from_secs(90);
const JPEG: &str = "image/jpeg";
/// Ten blocks of a quota, and three chunk groups of a transfer.
const SIZE: usize = 40_960;

async fn named(files: &Attachments, name: &str) -> Attachment {
    until("the name arrives", async || files.get(name).unwrap().is_some()).await;
    files.get(name).unwrap().unwrap()
}

fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        fs::create_dir_all(to).unwrap();
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            copy(&entry.path(), &to.join(entry.file_name()));
        }
    } else if !from.ends_with("lock") {
        fs::copy(from, to).unwrap();
    }
}

fn fetch_request(space: &Space, file: &Attachment) -> Vec<u8> {
    let mut request = Request::Fetch(space.id()).frame();
    Frame::Get(file.id).encode(&mut request);
    request
}

struct Device {
    spaces: Spaces,
    node: Node,
    data: TempDir,
}

impl Device {
    async fn new(mesh: &str) -> Self {
        Self::start(mesh, TempDir::new().unwrap(), |_| {}).await
    }

    async fn start(mesh: &str, data: TempDir, change: fn(&mut AttachmentConfig)) -> Self {
        let node = Node::builder(Preset::Local).mesh(mesh).data(data.path()).spawn().await.unwrap();
        let mut config = AttachmentConfig::default();
        change(&mut config);
        Self { spaces: Spaces::open_with_attachments(&node, config).await.unwrap(), node, data }
    }

    async fn stop(self) -> TempDir {
        self.node.shutdown().await;
        self.data
    }

    async fn join(&self, space: &Space) -> Space {
        self.spaces.join(&space.ticket().await.unwrap().to_string()).await.unwrap()
    }

    /// Gets what another node has of a space, without a connection.
    async fn import(&self, space: &Space) -> Space {
        let archive = self.data.path().join("archive");
        space.export(fs::File::create(&archive).unwrap(), |_| {}).await.unwrap();
        self.spaces.import(fs::File::open(&archive).unwrap()).await.unwrap().0
    }

    fn folder(&self, space: &Space) -> PathBuf {
        self.data.path().join("attachments").join(space.id().to_string())
    }

    fn path(&self, space: &Space, id: BlobId) -> PathBuf {
        self.folder(space).join("blobs").join(id.to_string())
    }

    /// Whether a node answers a question about a file, and a request for it.
    async fn is_answered(&self, by: &Self, space: &Space, file: &Attachment) -> [bool; 2] {
        let ask = Request::Ask(space.id(), vec![(file.id, file.size)]).frame();
        let fetch = fetch_request(space, file);
        [
            soon("an answer", self.request(by, &ask)).await,
            soon("an answer", self.request(by, &fetch)).await,
        ]
    }

    async fn request(&self, to: &Self, request: &[u8]) -> bool {
        loop {
            if let Ok(mut stream) = self.node.open_stream(to.node.id(), "attachments/1").await {
                let is_sent = stream.write_all(request).await.and(stream.flush().await).is_ok();
                return is_sent && stream.read_u8().await.is_ok();
            }
            self.node.dial_all(to.node.addresses().await.unwrap()).await.unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

#[tokio::test]
async fn files_reach_a_phone_through_a_server_and_go_with_their_last_name() {
    let laptop = Device::new("files follow").await;
    let server = Device::new("files follow").await;
    let phone = Device::new("files follow").await;
    let space = laptop.spaces.create_as("notes", Mode::Granted).await.unwrap();
    space.grant(&server.node.id(), Role::Reader).await.unwrap();
    space.grant(&phone.node.id(), Role::Writer).await.unwrap();
    let file = space.attachments().put("a/one", JPEG, vec![1; SIZE]).await.unwrap();
    space.attachments().put("a/two", JPEG, vec![1; SIZE]).await.unwrap();
    space.attachments().put("empty", "text/plain", Vec::new()).await.unwrap();
    let served = server.join(&space).await;
    soon("synchronization", space.attachments().synced(1)).await.unwrap();
    laptop.stop().await;

    let files = phone.join(&served).await.attachments().look_for(TIMEOUT);
    named(&files, "empty").await;
    assert_eq!(files.list("a/", None, 1).unwrap(), std::slice::from_ref(&file));
    assert_eq!(files.list("a/", Some("a/one"), 9).unwrap().len(), 1);
    assert_eq!(files.read("a/one").await.unwrap(), vec![1; SIZE]);
    assert!(files.read("empty").await.unwrap().is_empty());
    assert!(server.node.blobs().list().is_empty() && phone.node.blobs().list().is_empty());

    let refused = served.attachments().put("mine", JPEG, vec![2]).await;
    assert!(matches!(refused, Err(AttachmentError::Space(_))), "{refused:?}");
    until("a refused file goes", async || !server.path(&served, BlobId::of(&[2])).exists()).await;

    files.remove("a/one").await.unwrap();
    files.sweep().await.unwrap();
    assert!(phone.path(&served, file.id).exists());
    files.remove("a/two").await.unwrap();
    for device in [&phone, &server] {
        until("the file goes", async || !device.path(&served, file.id).exists()).await;
    }
}

#[tokio::test]
async fn only_a_node_that_may_read_is_answered() {
    let owner = Device::new("files private").await;
    let other = Device::new("files private").await;
    let space = owner.spaces.create_as("notes", Mode::Granted).await.unwrap();
    let file = space.attachments().put("passport", JPEG, vec![1; SIZE]).await.unwrap();
    assert_eq!(other.is_answered(&owner, &space, &file).await, [false; 2]);
    space.grant(&other.node.id(), Role::Reader).await.unwrap();
    soon("an answer", async {
        while other.is_answered(&owner, &space, &file).await != [true; 2] {}
    })
    .await;
    let mut running = other.node.open_stream(owner.node.id(), "attachments/1").await.unwrap();
    running.write_all(&fetch_request(&space, &file)).await.unwrap();
    running.flush().await.unwrap();
    soon("the first byte", running.read_u8()).await.unwrap();
    space.remove(&other.node.id()).await.unwrap();
    // An expulsion ends the stream, cleanly or not.
    let _ = soon("the end of the stream", running.read_to_end(&mut Vec::new())).await;
    assert_eq!(other.is_answered(&owner, &space, &file).await, [false; 2]);

    drop(space);
    let owner = Device::start("files private", owner.stop().await, |_| {}).await;
    let space = owner.spaces.get("notes").await.unwrap();
    owner.node.dial_all(other.node.addresses().await.unwrap()).await.unwrap();
    assert_eq!(other.is_answered(&owner, &space, &file).await, [false; 2]);
    assert_eq!(space.attachments().read("passport").await.unwrap(), vec![1; SIZE]);
}

#[tokio::test]
async fn a_foreign_id_or_a_false_size_yields_nothing() {
    let device = Device::new("files false").await;
    let secret = device.spaces.create_as("secret", Mode::Granted).await.unwrap();
    let open = device.spaces.create_as("open", Mode::Open).await.unwrap();
    let foreign = secret.attachments().put("passport", JPEG, vec![1; 9]).await.unwrap();
    let files = open.attachments().look_for(Duration::ZERO);
    let own = files.put("own", JPEG, vec![2; 9]).await.unwrap();
    let rows = open.map::<String, serde_json::Value>("aether attachments").borrowed();
    let row = |id: BlobId, size: u64| {
        let id = id.to_string();
        json!({ "id": id, "size": size, "media_type": JPEG, "later": 1 })
    };
    for (id, size) in [(foreign.id, 9), (own.id, 8), (own.id, 10), (own.id, u64::MAX)] {
        rows.put("false", &row(id, size)).await.unwrap();
        let opened = files.open(&named(&files, "false").await).await;
        assert!(matches!(opened, Err(AttachmentError::Unavailable(_))), "{size}: {opened:?}");
    }
    rows.put("../up", &row(own.id, 9)).await.unwrap();
    rows.put("false", &7.into()).await.unwrap();
    assert_eq!(files.list("", None, 9).unwrap(), [own]);

    // Equal bytes in two spaces and among the node's blobs are three files.
    files.put("same", JPEG, vec![1; 9]).await.unwrap();
    device.node.blobs().add_bytes(vec![1; 9]).await.unwrap();
    device.spaces.delete(secret.id()).await.unwrap();
    assert!(secret.attachments().put("late", JPEG, vec![3]).await.is_err());
    assert!(!device.folder(&secret).exists());
    assert_eq!(files.read("same").await.unwrap(), vec![1; 9]);
    assert_eq!(device.node.blobs().read(foreign.id, 0..9).await.unwrap(), vec![1; 9]);
}

#[tokio::test]
async fn on_demand_only_copies_of_others_make_room() {
    let server = Device::new("files on demand").await;
    let small = |config: &mut AttachmentConfig| {
        config.on_demand = true;
        config.quota = 2 * SIZE as u64;
    };
    let phone = Device::start("files on demand", TempDir::new().unwrap(), small).await;
    let space = phone.spaces.create("photos").await.unwrap();
    let files = space.attachments().look_for(TIMEOUT);
    let own = files.put("own", JPEG, vec![0; SIZE]).await.unwrap();
    assert!(matches!(files.release("own").await, Err(AttachmentError::LastCopy(_))));
    let served = server.join(&space).await.attachments();
    let one = served.put("one", JPEG, vec![1; SIZE]).await.unwrap();
    let two = served.put("two", JPEG, vec![2; SIZE]).await.unwrap();
    named(&files, "two").await;
    soon("synchronization", files.synced(1)).await.unwrap();
    let local = || [&own, &one, &two].map(|file| files.is_local(file));
    assert_eq!(local(), [true, false, false]);
    assert_eq!(files.read("one").await.unwrap(), vec![1; SIZE]);
    assert_eq!(local(), [true, true, false]);
    files.keep("two").await.unwrap();
    assert_eq!(local(), [true, false, true]);
    assert!(matches!(files.read("one").await, Err(AttachmentError::Quota { .. })));
    assert!(matches!(files.put("more", JPEG, vec![3]).await, Err(AttachmentError::Quota { .. })));
    assert!(files.warnings().concat().contains("attachments.quota"));
    soon("the release", async { while files.release("own").await.is_err() {} }).await;
    let content = files.open(&one).await.unwrap();
    assert_eq!(content.read(20_000..u64::MAX).await.unwrap(), vec![1; SIZE - 20_000]);
    assert!(!files.is_local(&own));
}

#[tokio::test]
async fn a_full_quota_is_reported_and_fetching_resumes() {
    let laptop = Device::new("files full").await;
    let small = |config: &mut AttachmentConfig| config.space_quota = SIZE as u64;
    let server = Device::start("files full", TempDir::new().unwrap(), small).await;
    let space = laptop.spaces.create("photos").await.unwrap();
    let files = space.attachments();
    let served = server.join(&space).await.attachments();
    let one = files.put("one", JPEG, vec![1; SIZE]).await.unwrap();
    soon("synchronization", files.synced(1)).await.unwrap();
    let two = files.put("two", JPEG, vec![2; SIZE]).await.unwrap();
    let is_reported = || served.warnings().concat().contains("fit in attachments.space_quota");
    until("the server warns", async || is_reported()).await;
    assert!(served.is_local(&one) && served.status().await.unwrap().missing == 1);
    files.remove("one").await.unwrap();
    until("the server fetches", async || served.is_local(&two) && !is_reported()).await;

    // What holds a provider to the size in a name.
    let id = laptop.node.blobs().add_bytes(vec![3; SIZE]).await.unwrap().id();
    let limited = server.node.blobs().at_most(SIZE as u64 - 1).look_for(Duration::ZERO);
    assert!(limited.get(id).from(laptop.node.id()).await.is_err());
    assert_eq!(limited.store().used(), 0);
}

#[tokio::test]
async fn a_lost_copy_is_not_vouched_for_and_is_fetched_again() {
    let server = Device::new("files lost").await;
    let on_demand = |config: &mut AttachmentConfig| config.on_demand = true;
    let phone = Device::start("files lost", TempDir::new().unwrap(), on_demand).await;
    let space = phone.spaces.create("photos").await.unwrap();
    let files = space.attachments().look_for(TIMEOUT);
    let served = server.join(&space).await;
    let id = files.put("one", JPEG, vec![1; SIZE]).await.unwrap().id;
    let path = server.path(&space, id);
    let rot = || {
        let mut file = fs::File::options().write(true).open(&path).unwrap();
        std::io::Write::write_all(&mut file, b"rot").unwrap();
    };
    let delete = || fs::remove_file(&path).unwrap();
    let move_folder = || fs::rename(server.folder(&space), server.data.path().join("x")).unwrap();
    let mut losses = vec![&rot as &dyn Fn(), &delete];
    // Windows refuses to move a folder that is in use.
    if cfg!(unix) {
        losses.push(&move_folder);
    }
    for lose in losses {
        files.keep("one").await.unwrap();
        soon("synchronization", files.synced(1)).await.unwrap();
        lose();
        soon("the release", async { while files.release("one").await.is_err() {} }).await;
        assert_eq!(fs::read(&path).unwrap()[..SIZE], [1; SIZE]);
    }

    phone.stop().await;
    rot();
    served.export(std::io::sink(), |_| {}).await.unwrap();
    let served = served.attachments();
    until("the server warns", async || served.warnings().concat().contains("\"one\"")).await;
    served.put("one", JPEG, vec![1; SIZE]).await.unwrap();
    assert_eq!(served.read("one").await.unwrap(), vec![1; SIZE]);
}

#[tokio::test]
async fn a_start_finishes_what_a_kill_interrupted() {
    let device = Device::new("files killed").await;
    let saved = TempDir::new().unwrap();
    let root = device.data.path().join("attachments");
    let mut all = Vec::new();
    for name in ["removed", "deleted", "spared", "lost"] {
        let space = device.spaces.create(name).await.unwrap();
        space.attachments().put("file", JPEG, vec![1]).await.unwrap();
        all.push(space);
    }
    copy(&root, saved.path());
    all[0].attachments().remove("file").await.unwrap();
    all[0].attachments().sweep().await.unwrap();
    for space in [&all[1], &all[3]] {
        device.spaces.delete(space.id()).await.unwrap();
    }
    for space in &all[1..3] {
        fs::write(root.join(format!("{}.deleting", space.id())), "").unwrap();
    }
    let paths: Vec<_> =
        all.into_iter().map(|space| device.path(&space, BlobId::of(&[1]))).collect();
    let data = device.stop().await;
    copy(saved.path(), &root);
    let _device = Device::start("files killed", data, |_| {}).await;
    until("the file without a name goes", async || !paths[0].exists()).await;
    assert_eq!([1, 2, 3].map(|number| paths[number].exists()), [false, true, true]);
}

#[tokio::test]
async fn a_file_outlasts_the_removal_of_the_admin_who_admitted_its_author() {
    let owner = Device::new("files of an owner").await;
    let admin = Device::new("files of an admin").await;
    let friend = Device::new("files of a friend").await;
    let space = owner.spaces.create_as("notes", Mode::Granted).await.unwrap();
    space.attachments().put("older", JPEG, vec![2]).await.unwrap();
    space.grant(&admin.node.id(), Role::Admin).await.unwrap();
    let admitting = admin.import(&space).await;
    admitting.grant(&friend.node.id(), Role::Writer).await.unwrap();
    let files = friend.import(&admitting).await.attachments();
    let file = files.put("only copy", JPEG, vec![1]).await.unwrap();

    space.remove(&admin.node.id()).await.unwrap();
    friend.import(&space).await;
    until("the name is revoked", async || files.get("only copy").unwrap().is_none()).await;
    files.sweep().await.unwrap();
    assert!(matches!(
        soon("synchronization", files.synced(1)).await,
        Err(AttachmentError::Space(_))
    ));
    space.grant(&friend.node.id(), Role::Writer).await.unwrap();
    friend.import(&space).await;
    named(&files, "only copy").await;
    assert!(files.is_local(&file));
    files.remove("only copy").await.unwrap();
    until("the file goes", async || !files.is_local(&file)).await;
}

#[tokio::test]
async fn an_archive_carries_the_files() {
    let device = Device::new("files exported").await;
    let space = device.spaces.create("notes").await.unwrap();
    let sizes = [0, 1, 256 << 10, (256 << 10) + 1];
    for size in sizes {
        space.attachments().put(&size.to_string(), JPEG, vec![7; size]).await.unwrap();
    }
    let archive = device.data.path().join("archive");
    let contents = space.export(fs::File::create(&archive).unwrap(), |_| {}).await.unwrap();
    device.spaces.delete(space.id()).await.unwrap();
    for _ in 0..2 {
        let (space, imported) =
            device.spaces.import(fs::File::open(&archive).unwrap()).await.unwrap();
        assert_eq!(imported.bytes, contents.bytes);
        space.attachments().sweep().await.unwrap();
        for size in sizes {
            assert_eq!(space.attachments().read(&size.to_string()).await.unwrap(), vec![7; size]);
        }
    }
}

#[tokio::test]
async fn a_server_can_hold_a_deleted_file_while_its_deletion_may_be_revoked() {
    let owner = Device::new("files of a laptop").await;
    let phone = Device::new("files of a thief").await;
    let holding = |config: &mut AttachmentConfig| config.keep_deleted = true;
    let server = Device::start("files of a server", TempDir::new().unwrap(), holding).await;
    let space = owner.spaces.create_as("album", Mode::Granted).await.unwrap();
    space.grant(&phone.node.id(), Role::Writer).await.unwrap();
    space.grant(&server.node.id(), Role::Reader).await.unwrap();
    let file = space.attachments().put("rome", JPEG, vec![1]).await.unwrap();
    server.import(&space).await;
    let stolen = phone.import(&space).await;
    stolen.attachments().remove("rome").await.unwrap();
    let files = server.import(&stolen).await.attachments();
    until("the name goes", async || files.get("rome").unwrap().is_none()).await;
    files.sweep().await.unwrap();

    // The server has the last copy.
    fs::remove_file(owner.path(&space, file.id)).unwrap();
    space.remove(&phone.node.id()).await.unwrap();
    server.import(&space).await;
    named(&files, "rome").await;
    assert_eq!(files.read("rome").await.unwrap(), vec![1]);

    space.attachments().remove("rome").await.unwrap();
    server.import(&space).await;
    space.compact(|_| {}).await.unwrap();
    server.import(&space).await;
    until("the file goes", async || !server.path(&space, file.id).exists()).await;
}
