//! Sharing between the nodes of different private meshes.

use std::time::Duration;

use aether_core::{Domain, PublicKey};
use aether_crdt::{
    Mode, NodeKind, PartitionError, Partitioning, Role, Space, Spaces,
    proto::document::{content::ObjId, template::Template},
};
use aether_mesh::{Node, PeerId, Preset, Share, Stream, identity, overlay::proto::Subject};
use aether_wait::{soon, until};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const HOUR: Duration = Duration::from_secs(3600);

/// A machine, whose secret is that of its account.
struct Machine {
    spaces: Spaces,
    node: Node,
    secret: String,
    data: TempDir,
}

impl Machine {
    /// Starts the first machine of a new account.
    async fn new() -> Self {
        let secret = identity::peer_id(&identity::generate().unwrap().public()).to_string();
        Self::start(secret, TempDir::new().unwrap()).await
    }

    async fn start(secret: String, data: TempDir) -> Self {
        let builder = Node::builder(Preset::Local).secret(&secret).data(data.path());
        let node = builder.spawn().await.unwrap();
        Self { spaces: Spaces::open(&node).await.unwrap(), node, secret, data }
    }

    /// Restarts at new ports, and without seeds.
    async fn moved(self) -> Self {
        let Self { spaces, node, secret, data } = self;
        node.shutdown().await;
        drop((spaces, node));
        Self::start(secret, data).await
    }

    fn id(&self) -> PeerId {
        self.node.id()
    }

    async fn join(&self, space: &Space) -> Space {
        self.spaces.join(&space.ticket().await.unwrap().to_string()).await.unwrap()
    }

    async fn invited(&self, space: &Space) -> Space {
        self.spaces.join(&space.invite(Role::Writer, HOUR).await.unwrap().0).await.unwrap()
    }

    async fn space(&self, name: &str) -> Space {
        until("the space appears", async || self.spaces.get(name).await.is_ok()).await;
        self.spaces.get(name).await.unwrap()
    }

    fn share(&self, space: &Space) -> Share {
        self.node.share(Subject::new("space", space.id().as_hash().as_bytes()))
    }

    async fn until_knows(&self, space: &Space, other: &Self) {
        until("a contact", async || self.share(space).connected().contains(&other.id())).await;
    }
}

async fn write(space: &Space, key: &str) {
    space.map::<String, u8>("notes").put(&key.to_owned(), &1).await.unwrap();
}

async fn read(space: &Space, key: &str) {
    let notes = space.map::<String, u8>("notes");
    until(key, async || notes.get(&key.to_owned()).unwrap().is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_space_of_any_mode_goes_on_with_a_machine_that_has_left_the_mesh() {
    let desk = Machine::new().await;
    let laptop = Machine::start(desk.secret.clone(), TempDir::new().unwrap()).await;
    let modes = [Mode::Open, Mode::Readable, Mode::Granted, Mode::Private];
    for mode in modes {
        let ours = desk.spaces.create_as(&format!("{mode:?}"), mode).await.unwrap();
        write(&laptop.invited(&ours).await, "before").await;
        read(&ours, "before").await;
    }
    let desk = Machine { secret: "another secret".to_owned(), ..desk }.moved().await;
    desk.node.close_mesh().await.unwrap();
    let laptop = laptop.moved().await;
    laptop.node.dial_all(desk.node.addresses().await.unwrap()).await.unwrap();
    for mode in modes {
        write(&desk.space(&format!("{mode:?}")).await, "after").await;
        read(&laptop.space(&format!("{mode:?}")).await, "after").await;
    }
    assert!(desk.node.is_outsider(&laptop.id()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_friend_gets_all_of_a_space_of_any_mode() {
    let ada = Machine::new().await;
    let ben = Machine::new().await;
    for mode in [Mode::Open, Mode::Readable, Mode::Granted, Mode::Private] {
        let ours = ada.spaces.create_as(&format!("{mode:?}"), mode).await.unwrap();
        ours.attachments().put("photo", "image/png", "pixels").await.unwrap();
        let plan = ours.document_from("plan", &Template::text());
        plan.change(|edit| edit.put(ObjId::Root, "day", "monday")).await.unwrap();
        let theirs = match mode {
            Mode::Open => ben.join(&ours).await,
            _ => ben.invited(&ours).await,
        };
        write(&ours, "from Ada").await;
        read(&theirs, "from Ada").await;
        write(&theirs, "from Ben").await;
        read(&ours, "from Ben").await;
        assert_eq!(theirs.attachments().read("photo").await.unwrap(), "pixels");
        let plan = theirs.document_from("plan", &Template::text());
        let has_day = |view: &aether_crdt::proto::document::view::View<'_>| {
            view.get(ObjId::Root, "day").unwrap().is_some()
        };
        until("the document", async || plan.view(has_day).await.unwrap()).await;
        let here = theirs.presence::<u8>("here");
        here.set(&1).await.unwrap();
        let seen = ours.presence::<u8>("here");
        until("presence", async || seen.others().await.unwrap().len() == 1).await;
    }
    assert!(ada.node.is_outsider(&ben.id()) && ada.node.members().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_friend_writes_at_once_by_the_creators_ticket() {
    let ada = Machine::new().await;
    let ben = Machine::new().await;
    let ours = ada.spaces.create("trip").await.unwrap();
    write(&ben.join(&ours).await, "from Ben").await;
    read(&ours, "from Ben").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn friends_go_on_without_the_inviter_and_after_each_has_moved() {
    let ada = Machine::new().await;
    let mut ben = Machine::new().await;
    let mut cy = Machine::new().await;
    let space = ada.spaces.create_as("trip", Mode::Granted).await.unwrap();
    ben.invited(&space).await;
    cy.invited(&space).await;
    ben.until_knows(&space, &cy).await;
    cy.until_knows(&space, &ben).await;
    ada.node.shutdown().await;

    for round in ["first", "second"] {
        ben = ben.moved().await;
        let ours = ben.space("trip").await;
        ours.attachments().put(round, "text/plain", round).await.unwrap();
        write(&ours, round).await;
        let theirs = cy.space("trip").await;
        read(&theirs, round).await;
        assert_eq!(theirs.attachments().read(round).await.unwrap(), round);
        // The round trip gives the new address time to arrive.
        write(&theirs, &format!("{round} answer")).await;
        read(&ours, &format!("{round} answer")).await;
        std::mem::swap(&mut ben, &mut cy);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_ends_contact_and_presence_and_a_deletion_forgets_everybody() {
    let ada = Machine::new().await;
    let ben = Machine::new().await;
    let cy = Machine::new().await;
    let ours = ada.spaces.create_as("trip", Mode::Granted).await.unwrap();
    let bens = ben.invited(&ours).await;
    let cys = cy.invited(&ours).await;
    let here = ours.presence::<u8>("here");
    let heard = bens.presence::<u8>("here");
    let heard_by_cy = cys.presence::<u8>("here");
    here.set(&1).await.unwrap();
    until("presence", async || !heard.others().await.unwrap().is_empty()).await;
    cy.until_knows(&ours, &ben).await;

    ours.remove(&ben.id()).await.unwrap();
    for machine in [&ada, &cy] {
        until("Ben is gone", async || !machine.share(&ours).peers().contains(&ben.id())).await;
    }
    until("Ben is told", async || bens.standing().await.unwrap().role.is_none()).await;
    here.set(&2).await.unwrap();
    let hears = async |presence: &aether_crdt::Presence<u8>| {
        presence.others().await.unwrap().iter().any(|other| other.value == 2)
    };
    until("Cy hears it", async || hears(&heard_by_cy).await).await;
    assert!(!hears(&heard).await);

    cy.spaces.delete(ours.id()).await.unwrap();
    assert_eq!(cy.share(&ours).peers(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_spans_meshes_and_is_recovered_from_a_keepers_address() {
    let laptop = Machine::new().await;
    let friend = Machine::new().await;
    let keeper = Machine::new().await;
    let words = laptop.spaces.people().create("Ada", "laptop").await.unwrap();
    let diary = laptop.spaces.create_as("diary", Mode::Private).await.unwrap();
    write(&diary, "first").await;
    let trip = friend.spaces.create_as("trip", Mode::Private).await.unwrap();
    write(&trip, "plan").await;
    read(&laptop.invited(&trip).await, "plan").await;
    let code = laptop.spaces.people().link(&words, NodeKind::Keeper).await.unwrap();
    keeper.spaces.people().join(&code, NodeKind::Keeper, "server").await.unwrap();
    keeper.space("trip").await;
    keeper.until_knows(&trip, &friend).await;

    // A space that is created after a move reaches the keeper too.
    drop(diary);
    let laptop = laptop.moved().await;
    let later = laptop.spaces.create_as("later", Mode::Private).await.unwrap();
    later.attachments().put("photo", "image/png", "pixels").await.unwrap();
    soon("the keeper", later.synced()).await.unwrap();
    soon("the keeper", later.attachments().synced(1)).await.unwrap();
    laptop.node.shutdown().await;

    let tablet = Machine::new().await;
    let people = tablet.spaces.people();
    people.recover(&words, "tablet", keeper.node.addresses().await.unwrap()).await.unwrap();
    read(&tablet.space("diary").await, "first").await;
    read(&tablet.space("trip").await, "plan").await;
    assert_eq!(tablet.space("later").await.attachments().read("photo").await.unwrap(), "pixels");
    people.remove(&words, &laptop.id(), false).await.unwrap();
    until("the laptop is expelled", async || trip.role_of(&laptop.id()).await.is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_map_stays_in_its_mesh() {
    let ada = Machine::new().await;
    let partitioning = Partitioning::new(2, 1).unwrap();
    let map = ada.spaces.create_partitioned::<u8, u8>("large", partitioning).await.unwrap();
    map.join_members().await.unwrap();
    map.put(&1, &2).await.unwrap();
    let ticket = map.ticket().await.unwrap().to_string();

    let ben = Machine::new().await;
    let Err(error) = ben.spaces.join_partitioned::<u8, u8>(&ticket).await else { panic!("joined") };
    assert!(matches!(error, PartitionError::OtherMesh { .. }), "{error}");
    assert!(ben.spaces.list().await.unwrap().is_empty());

    let desktop = Machine::start(ada.secret.clone(), TempDir::new().unwrap()).await;
    let joined = desktop.spaces.join_partitioned::<u8, u8>(&ticket).await.unwrap();
    until("the value", async || joined.get(&1).await.is_ok_and(|value| value == Some(2))).await;
}

/// A link of a node that has no spaces, and sends frames of its own making.
struct RawLink {
    stream: Stream,
    _share: Share,
    node: Node,
}

impl RawLink {
    async fn open(to: &Node) -> Self {
        let secret = identity::peer_id(&identity::generate().unwrap().public()).to_string();
        let node = Node::builder(Preset::Local).secret(&secret).spawn().await.unwrap();
        let share = node.share(Subject::new("test", b""));
        share.dial(to.addresses().await.unwrap()[..1].to_vec()).await.unwrap();
        let opening = async {
            loop {
                match node.open_shared_stream(to.id(), "spaces/1").await {
                    Ok(stream) => return stream,
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        };
        let stream = soon("a link", opening).await;
        let mut link = Self { stream, _share: share, node };
        link.next().await.expect("the link starts with its version");
        link
    }

    async fn send(&mut self, kind: u8, rest: &[u8]) {
        let len = u32::try_from(1 + rest.len()).unwrap().to_be_bytes();
        self.stream.write_all(&[&len[..], &[kind], rest].concat()).await.unwrap();
        self.stream.flush().await.unwrap();
    }

    async fn next(&mut self) -> Option<Vec<u8>> {
        let len = soon("a frame", self.stream.read_u32()).await.ok()?;
        let mut frame = vec![0; len as usize];
        self.stream.read_exact(&mut frame).await.ok().map(|_| frame)
    }

    async fn next_offer(&mut self) -> Vec<u8> {
        loop {
            if let [0, tag @ ..] = &self.next().await.unwrap()[..] {
                return tag.to_vec();
            }
        }
    }
}

fn tag(space: &Space, from: &PublicKey, to: &PublicKey) -> Vec<u8> {
    let mut hasher = Domain::new("aether 2026-11 space tag v1").hasher();
    hasher.update(space.id().as_hash().as_bytes()).update(from.as_bytes()).update(to.as_bytes());
    hasher.finish().as_bytes().to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outsider_is_offered_only_the_space_that_it_shows() {
    let ada = Machine::new().await;
    let shared = ada.spaces.create_as("shared", Mode::Granted).await.unwrap();
    ada.spaces.create_as("other", Mode::Open).await.unwrap();
    ada.spaces.create_partitioned::<u8, u8>("large", Partitioning::default()).await.unwrap();
    let mut link = RawLink::open(&ada.node).await;
    let me = link.node.secret_key().public();
    let host = ada.node.secret_key().public();
    ada.spaces.create_as("later", Mode::Open).await.unwrap();

    // The first frame states the version.
    link.send(2, &[0, 0, 0, 0, 0, 0, 0, 0, 0, 3]).await;
    link.send(0, &tag(&ada.space("large").await, &me, &host)).await;
    link.send(0, &tag(&shared, &me, &host)).await;
    // Ending the session makes the host offer again, after all that it had to say.
    link.send(1, &tag(&shared, &me, &host)[..8]).await;
    for _ in 0..2 {
        assert_eq!(link.next_offer().await, tag(&shared, &host, &me));
    }
    assert_eq!(ada.share(&shared).peers(), [], "the id gives no role");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_oldest_strangers_link_gives_way_to_a_friend() {
    let secret = identity::peer_id(&identity::generate().unwrap().public()).to_string();
    let builder = Node::builder(Preset::Local).secret(&secret);
    // That leaves five connections to strangers, and four links.
    let node =
        builder.configure(|config| config.limits.max_connections = 19).spawn().await.unwrap();
    let spaces = Spaces::open(&node).await.unwrap();
    let space = spaces.create_as("trip", Mode::Open).await.unwrap();
    write(&space, "plan").await;
    let mut strangers = Vec::new();
    for _ in 0..4 {
        strangers.push(RawLink::open(&node).await);
    }
    let ben = Machine::new().await;
    read(&ben.join(&space).await, "plan").await;
    assert_eq!(strangers[0].next().await, None);
}
