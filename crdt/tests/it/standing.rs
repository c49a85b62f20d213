//! Roles, problems and waiting for peers, on real nodes.

use aether_crdt::{Mode, ProblemKind, Role, Spaces, StandingWatch, SyncError, document::ObjId};
use aether_mesh::{Node, Preset};
use aether_wait::soon;

use crate::spaces::{node, until};

async fn shows(watch: &mut StandingWatch, role: Option<Role>, kinds: &[ProblemKind]) {
    loop {
        let standing = soon("a change of standing", watch.next()).await.unwrap();
        if standing.role == role && standing.problems.iter().map(|problem| &problem.kind).eq(kinds)
        {
            return;
        }
    }
}

#[tokio::test]
async fn a_member_watches_its_role_and_waits_for_its_writes() {
    let alice = node("standing", None).await;
    let at_alice = Spaces::open(&alice).await.unwrap();
    let bob = node("standing", Some(&alice)).await;
    let at_bob = Spaces::open(&bob).await.unwrap();
    let hers = at_alice.create_as("notes", Mode::Granted).await.unwrap();
    let his = at_bob.join(&hers.ticket().await.unwrap().to_string()).await.unwrap();
    let mut watch = his.watch_standing().await.unwrap();
    shows(&mut watch, None, &[ProblemKind::NoRole]).await;
    hers.grant(&bob.id(), Role::Writer).await.unwrap();
    shows(&mut watch, Some(Role::Writer), &[]).await;

    let long = "compressible ".repeat(1000);
    his.register::<String>("motto").set(&long).await.unwrap();
    let kept = his.document("kept");
    kept.change(|edit| edit.put(ObjId::Root, "n", "1")).await.unwrap();
    his.document("dropped").change(|edit| edit.put(ObjId::Root, "n", "1")).await.unwrap();
    soon("synchronization", his.synced()).await.unwrap();
    assert_eq!(hers.register::<String>("motto").get().unwrap(), Some(long));
    for name in ["kept", "dropped"] {
        assert_eq!(hers.document(name).history().await.unwrap().len(), 1);
    }

    let member = bob.id();
    let (waited, removed) =
        tokio::join!(soon("synchronization", his.synced_to(2)), hers.remove(&member));
    assert_eq!((waited, removed), (Err(SyncError::Expelled), Ok(())));
    shows(&mut watch, None, &[ProblemKind::Expelled]).await;
    assert!(his.register::<u32>("late").set(&1).await.is_err());
    kept.change(|edit| edit.put(ObjId::Root, "n", "2")).await.unwrap();
    assert_eq!(soon("synchronization", his.synced()).await, Err(SyncError::Expelled));
    assert!(kept.durable().await.is_err(), "the wait leaves the rollback to be reported");
    assert_eq!(his.status().await.unwrap().role, None);
    assert!(his.warnings().await.unwrap()[0].contains("expelled"));

    hers.grant(&member, Role::Reader).await.unwrap();
    shows(&mut watch, Some(Role::Reader), &[ProblemKind::Demoted]).await;
    let (waited, closed) =
        tokio::join!(soon("synchronization", his.synced_to(2)), at_bob.close(his.id()));
    closed.unwrap();
    assert_eq!(waited, Err(SyncError::Left));
    while soon("a change of standing", watch.next()).await.is_some() {}
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: 24 nodes need all cores"]
async fn pairs_sync_in_a_mesh_with_more_members_than_connections() {
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..24 {
        let mut builder = Node::builder(Preset::Local).mesh("crowd").configure(|config| {
            config.limits.max_connections = 20;
            config.limits.target_peers = 4;
        });
        if let Some(last) = nodes.last() {
            builder = builder.seeds(last.addresses().await.unwrap());
        }
        nodes.push(builder.spawn().await.unwrap());
    }
    for node in &nodes {
        until("all have joined", async || node.members().await.unwrap().len() == 23).await;
    }
    let mut shared = Vec::new();
    for (number, node) in (0..).zip(&nodes) {
        let spaces = Spaces::open(node).await.unwrap();
        let space = spaces.open_shared("pair", &[number % 12; 32]).await.unwrap();
        space.register::<u8>("number").set(&number).await.unwrap();
        shared.push(space);
    }
    for (space, node) in shared.iter().zip(&nodes) {
        let synced = soon("the other of the pair", space.synced()).await;
        assert_eq!(synced, Ok(()), "{}", node.id());
    }
}
