//! Private meshes: members, outsiders, joining, and what is shared.

use std::{fs, path::Path};

use aether_mesh::{
    BlobId, Builder, GetError, Node, OpenError, PeerId, Preset, Reservation, Roles, Share,
    blobs::PinScope, overlay::proto::Subject, private_mesh::JoinError,
};

use crate::support::{all_know_all, builder, shutdown, soon, until};

fn with_secret(secret: &str) -> Builder {
    // The name is unimportant. This builder also sets up logging.
    builder("aether").secret(secret)
}

/// Returns a builder for a default node of the account whose home is this folder.
fn of_account(home: &Path) -> Builder {
    let file = home.join("aether.secret");
    Node::builder(Preset::Local).configure(|config| config.secret_file = Some(file))
}

async fn beside(builder: Builder, seed: &Node) -> Node {
    builder.seeds(seed.addresses().await.unwrap()).spawn().await.unwrap()
}

async fn is_connected(node: &Node, peer: PeerId) -> bool {
    node.status().await.unwrap().connections.iter().any(|connection| connection.peer == peer)
}

async fn meet_as_outsiders(one: &Node, other: &Node) {
    one.dial_all(other.addresses().await.unwrap()).await.unwrap();
    until("a connection of outsiders", || async {
        let refused = one.open_stream(other.id(), "any").await;
        matches!(refused, Err(OpenError::Outsider { .. })) && is_connected(other, one.id()).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_meet_over_each_transport_and_outsiders_do_not() {
    for listen in
        ["/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1", "/ip4/127.0.0.1/tcp/0/ws"]
    {
        let first = with_secret("ours").listen([listen]).spawn().await.unwrap();
        let second = beside(with_secret("ours"), &first).await;
        let outsider = beside(with_secret("theirs"), &first).await;
        meet_as_outsiders(&outsider, &first).await;
        let members = [first, second];
        all_know_all(&members).await;
        assert_eq!(members[0].members().await.unwrap().len(), 1);
        assert_eq!(outsider.members().await.unwrap(), []);
        assert!(members[0].may_write(&members[1].id()) && !members[0].may_write(&outsider.id()));
        let named = async || outsider.missing().await.unwrap().outsiders == [members[0].id()];
        until("the seed to be named", named).await;
        shutdown(members.into_iter().chain([outsider]).collect()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_proofs_gets_only_shared_streams_whoever_dials() {
    for is_dialed in [false, true] {
        let private = with_secret("ours").spawn().await.unwrap();
        let open = builder("aether").spawn().await.unwrap();
        let _own = private.accept_streams("own").await.unwrap();
        let mut shared = private.accept_shared_streams("shared").await.unwrap();
        let (from, to) = if is_dialed { (&private, &open) } else { (&open, &private) };
        from.dial_all(to.addresses().await.unwrap()).await.unwrap();
        until("a connection", || is_connected(&open, private.id())).await;

        let _stream = open.open_stream(private.id(), "shared").await.unwrap();
        assert_eq!(soon("the stream", shared.next()).await.unwrap().peer(), open.id());
        let refused = open.open_stream(private.id(), "own").await;
        assert!(matches!(refused, Err(OpenError::NotTaken { .. })), "{refused:?}");
        assert!(private.is_outsider(&open.id()));
        shutdown(vec![private, open]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_joins_one_machine_and_a_new_secret_drops_it() {
    let [ada, laptop, thief] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let first = of_account(ada.path()).spawn().await.unwrap();
    let running = of_account(laptop.path()).spawn().await.unwrap();
    let line = first.invite().await.unwrap();
    of_account(laptop.path()).join(&line).await.unwrap();
    let again = of_account(thief.path()).join(&line).await;
    assert!(matches!(again, Err(JoinError::Refused)), "{again:?}");
    // No node has a seed: the file of the secret says where the mesh is.
    let nodes = [first, running, of_account(laptop.path()).spawn().await.unwrap()];
    all_know_all(&nodes).await;

    let unused = nodes[0].invite().await.unwrap();
    nodes[0].rekey().await.unwrap();
    assert!(nodes[0].is_outsider(&nodes[1].id()));
    meet_as_outsiders(&nodes[1], &nodes[0]).await;
    let late = of_account(thief.path()).join(&unused).await;
    assert!(matches!(late, Err(JoinError::Refused)), "{late:?}");

    of_account(laptop.path()).join(&nodes[0].invite().await.unwrap()).await.unwrap();
    until("the laptop's return", || async { nodes[0].may_write(&nodes[1].id()) }).await;
    shutdown(nodes.into()).await;
}

/// Makes folders as a release without secrets leaves them: with peers, and without a record.
async fn earlier_folders<const N: usize>() -> [tempfile::TempDir; N] {
    let folders = [(); N].map(|()| tempfile::tempdir().unwrap());
    let mut nodes = vec![builder("aether").data(folders[0].path()).spawn().await.unwrap()];
    for folder in &folders[1..] {
        nodes.push(beside(builder("aether").data(folder.path()), &nodes[0]).await);
    }
    for node in &nodes {
        let is_known = |peer: &&aether_mesh::Connection| peer.member;
        until("all to be remembered", || async {
            node.status().await.unwrap().connections.iter().filter(is_known).count() == N - 1
        })
        .await;
    }
    shutdown(nodes).await;
    for folder in &folders {
        fs::remove_file(folder.path().join("mesh.record")).unwrap();
    }
    folders
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_folder_keeps_its_peers_until_it_is_closed() {
    let [first, second, third] = earlier_folders().await;
    let upgraded = |folder: &Path| of_account(folder).data(folder);
    let first = upgraded(first.path()).spawn().await.unwrap();
    let second = beside(upgraded(second.path()), &first).await;
    let earlier = beside(builder("aether").data(third.path()), &first).await;
    let nodes = [first, second, earlier];
    all_know_all(&nodes).await;
    let stranger = with_secret("theirs").spawn().await.unwrap();
    meet_as_outsiders(&stranger, &nodes[0]).await;
    assert_eq!(nodes[0].private_status().unwrap().lacking_secret.len(), 2);

    nodes[0].close_mesh().await.unwrap();
    meet_as_outsiders(&nodes[0], &nodes[1]).await;
    meet_as_outsiders(&nodes[0], &nodes[2]).await;
    assert_eq!(nodes[0].private_status().unwrap().kept, []);
    shutdown(nodes.into_iter().chain([stranger]).collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_cluster_closes_once_its_founders_have_proved_the_secret() {
    let folders: [_; 3] = earlier_folders().await;
    let founder = |folder: &tempfile::TempDir| {
        let key = aether_mesh::identity::load(&folder.path().join("identity.key")).unwrap();
        aether_mesh::identity::peer_id(&key.public())
    };
    let upgraded = |at: usize| {
        let founders = folders[..2].iter().map(founder).collect();
        with_secret("ours").data(folders[at].path()).configure(|config| config.founders = founders)
    };
    let first = upgraded(0).spawn().await.unwrap();
    let neighbour = beside(builder("aether").data(folders[2].path()), &first).await;
    all_know_all(&[first.clone(), neighbour.clone()]).await;
    assert_eq!(first.private_status().unwrap().kept.len(), 2);

    let second = beside(upgraded(1), &first).await;
    until("the closing", || async { first.private_status().unwrap().kept.is_empty() }).await;
    meet_as_outsiders(&first, &neighbour).await;
    all_know_all(&[first.clone(), second.clone()]).await;
    shutdown(vec![first, second, neighbour]).await;
}

fn subject(name: &str) -> Subject {
    Subject::new("test", name.as_bytes())
}

/// Has two nodes accept each other, as a layer does when they link.
async fn link((one, its): (&Node, &Share), (other, others): (&Node, &Share)) {
    its.dial(other.addresses().await.unwrap()).await.unwrap();
    until("a connection", || is_connected(one, other.id())).await;
    its.accept(other.id());
    others.accept(one.id());
}

#[tokio::test(flavor = "multi_thread")]
async fn participants_find_each_other_without_the_inviter_and_after_a_move() {
    let folder = tempfile::tempdir().unwrap();
    let inviter = with_secret("ada").spawn().await.unwrap();
    let ben = with_secret("ben").data(folder.path()).spawn().await.unwrap();
    let cleo = with_secret("cleo").spawn().await.unwrap();
    let [of_inviter, of_ben, of_cleo] =
        [&inviter, &ben, &cleo].map(|node| node.share(subject("a")));
    let elsewhere = inviter.share(subject("b"));
    elsewhere.accept(PeerId::random());
    link((&ben, &of_ben), (&inviter, &of_inviter)).await;
    link((&cleo, &of_cleo), (&inviter, &of_inviter)).await;
    until("the two guests to connect", || async { of_ben.connected().contains(&cleo.id()) }).await;
    assert_eq!(of_ben.peers().len(), 2, "nobody of another subject is named");
    shutdown(vec![inviter, ben]).await;

    let moved = with_secret("ben").data(folder.path()).listen(["/ip4/127.0.0.1/tcp/0/ws"]);
    let ben = moved.spawn().await.unwrap();
    let of_ben = ben.share(subject("a"));
    until("the guests to connect again", || async { of_ben.connected() == [cleo.id()] }).await;
    shutdown(vec![ben, cleo]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_left_a_subject_no_longer_looks_for_its_inviter() {
    let inviter = with_secret("ada").spawn().await.unwrap();
    let guest = with_secret("ben").spawn().await.unwrap();
    let [of_inviter, of_guest] = [&inviter, &guest].map(|node| node.share(subject("a")));
    link((&guest, &of_guest), (&inviter, &of_inviter)).await;
    of_guest.forget();
    inviter.shutdown().await;
    until("the inviter to be gone", || async { !is_connected(&guest, inviter.id()).await }).await;
    assert_eq!(guest.missing().await.unwrap().seeds, []);
    guest.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outsider_fetches_only_what_its_subject_offers_while_it_is_accepted() {
    let owner = with_secret("ada").spawn().await.unwrap();
    let friend = with_secret("ben").spawn().await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("page"), "shared").unwrap();
    let blobs = owner.blobs();
    let files = blobs.add_path(folder.path(), |_| {}).await.unwrap().id();
    blobs.pin(files, "app", PinScope::Collection).await.unwrap();
    let mut others = Vec::new();
    for (content, pin) in [("of another subject", "other"), ("unshared", "own"), ("late", "app")] {
        others.push(blobs.add_bytes(content).await.unwrap().id());
        blobs.pin(others[others.len() - 1], pin, PinScope::Blob).await.unwrap();
    }
    let [app, other, joined] = [(&owner, "a"), (&owner, "b"), (&friend, "a")];
    let [app, other, joined] = [app, other, joined].map(|(node, name)| node.share(subject(name)));
    app.offer("app");
    other.offer("other");
    link((&friend, &joined), (&owner, &app)).await;

    let among = friend.blobs().among(&joined);
    soon("the files", async { among.get(files).with_content().await }).await.unwrap();
    assert_eq!(among.read(BlobId::of(b"shared"), 0..6).await.unwrap(), "shared");
    let impatient = among.look_for(std::time::Duration::from_secs(1));
    for (at, id) in others.into_iter().enumerate() {
        if at == 2 {
            app.remove(friend.id());
        }
        let refused = soon("a refusal", async { impatient.get(id).await }).await;
        assert!(matches!(refused, Err(GetError::NoProviders { .. })), "{at}: {refused:?}");
    }
    shutdown(vec![owner, friend]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn anybody_reaches_a_member_through_its_relay_but_no_stranger_listens_there() {
    let roles = Roles { relay: true, rendezvous: false };
    let relay = with_secret("ours").roles(roles).spawn().await.unwrap();
    let relays = relay.addresses().await.unwrap();
    let behind = |secret| {
        let builder = with_secret(secret).listen([""; 0]);
        builder.configure(|config| config.relays = relays[..1].to_vec()).spawn()
    };
    let stranger = behind("theirs").await.unwrap();
    until("the stranger's connection", || is_connected(&relay, stranger.id())).await;
    let member = behind("ours").await.unwrap();
    let holds = async |node: &Node| node.reservations().await.unwrap()[&relay.id()];
    until("a reservation", || async { holds(&member).await == Reservation::Held }).await;

    meet_as_outsiders(&stranger, &member).await;
    assert_eq!(holds(&stranger).await, Reservation::Lacking);
    shutdown(vec![stranger, member, relay]).await;
}
