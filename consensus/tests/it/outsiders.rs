//! Groups whose members are in different private meshes.

use aether_consensus::{
    Charter, Condition, Group, Memberships, Options, Ticket,
    raft::{self, RaftGroup},
};
use aether_mesh::{Node, OpenError, PeerId, Preset};
use aether_wait::{soon, until};
use futures::future::join_all;
use tempfile::TempDir;

use crate::{
    groups::{Counter, total},
    snapshots::{TextStore, all, fill, pass_checkpoints},
};

/// Starts a node without seeds, at new ports. Nodes of one name are the same node.
async fn start(folder: &TempDir, name: &str, secret: &str) -> Node {
    let builder = Node::builder(Preset::Local).secret(secret).data(folder.path().join(name));
    builder.spawn().await.unwrap()
}

/// Starts a node in a private mesh of its own.
async fn person(folder: &TempDir, name: &str) -> Node {
    start(folder, name, name).await
}

async fn found(node: &Node, name: &str) -> Group<Counter> {
    let pending = Group::found(node, Charter::new(name, 1), Counter, Options::default()).await;
    soon("the start", pending.unwrap().started()).await.unwrap()
}

async fn join(node: &Node, ticket: &Ticket) -> Group<Counter> {
    soon("joining", Group::join(node, ticket, Counter, Options::default())).await.unwrap()
}

async fn add(group: &Group<Counter>, number: u64) -> u64 {
    soon("a command", group.submit(&number)).await.unwrap().reply
}

fn names(ticket: &Ticket, peer: PeerId) -> bool {
    ticket.seeds.iter().any(|seed| seed.to_string().ends_with(&peer.to_string()))
}

#[tokio::test(flavor = "multi_thread")]
async fn outsiders_found_a_group_that_outlives_its_founder_and_a_move() {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes = join_all(["a", "b", "c", "d"].map(|name| person(&folder, name))).await;
    let pending = Group::found(&nodes[0], Charter::new("sum", 4), Counter, Options::default());
    let pending = pending.await.unwrap();
    let mut groups = join_all(nodes[1..].iter().map(|node| join(node, pending.ticket()))).await;
    let founder = soon("the start", pending.started()).await.unwrap();
    assert_eq!(add(&founder, 1).await, 1);
    for group in groups.iter().chain([&founder]) {
        until("all links", async || group.status().await.unwrap().linked.len() == 3).await;
    }
    until("a ticket with all validators", async || {
        let ticket = founder.ticket(&nodes[0]).await.unwrap();
        nodes.iter().all(|node| names(&ticket, node.id()))
    })
    .await;
    let ticket = founder.ticket(&nodes[0]).await.unwrap();
    nodes.remove(0).shutdown().await;
    assert_eq!(add(&groups[0], 1).await, 2);

    // The three that are left are all needed. One comes back at other ports.
    until("the others' addresses", async || {
        let own = groups[2].ticket(&nodes[2]).await.unwrap();
        nodes.iter().all(|node| names(&own, node.id()))
    })
    .await;
    nodes.pop().unwrap().shutdown().await;
    let moved = person(&folder, "d").await;
    let reopened = Group::reopen(&moved, "sum", Counter, Options::default());
    groups[2] = soon("reopening", reopened).await.unwrap();
    assert_eq!(add(&groups[2], 1).await, 3);

    // The founder's ticket still leads in, and the newcomer finds the one that has moved.
    let late = person(&folder, "e").await;
    let follower = join(&late, &ticket).await;
    assert_eq!(add(&follower, 1).await, 4);
    until("a quorum of links", async || {
        follower.health(&late).await.unwrap().condition == Condition::Following
    })
    .await;
    assert_eq!(late.members().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_outsider_begins_with_a_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let host = person(&folder, "host").await;
    let options = Options { archives: false, ..Options::default() };
    let pending = Group::found(&host, Charter::new("texts", 1), TextStore, options).await;
    let group = soon("the start", pending.unwrap().started()).await.unwrap();
    pass_checkpoints(&group).await;
    let guest = person(&folder, "guest").await;
    let ticket = group.ticket(&host).await.unwrap();
    let late = soon("joining", Group::follow(&guest, &ticket, TextStore, options)).await.unwrap();
    crate::snapshots::until(&late, "a snapshot", |status| status.begins_after > 0).await;
    fill(&late, 7..8).await;
    let expected = soon("a query", group.query(all)).await.unwrap();
    assert_eq!(soon("a query", late.query(all)).await.unwrap(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_shares_its_group_and_nothing_beside_it() {
    let folder = tempfile::tempdir().unwrap();
    let host = person(&folder, "host").await;
    let laptop = start(&folder, "laptop", "host").await;
    laptop.dial_all(host.addresses().await.unwrap()).await.unwrap();
    until("a second machine", async || !host.members().await.unwrap().is_empty()).await;
    let shared = found(&host, "shared").await;
    let hidden = found(&host, "hidden").await;
    let ticket = shared.ticket(&host).await.unwrap();
    assert!(!names(&ticket, laptop.id()));
    let guest = person(&folder, "guest").await;
    let follower = join(&guest, &ticket).await;
    assert_eq!(add(&follower, 5).await, 5);

    // What metrics and logs show of an id opens nothing.
    for kind in ["group/1", "group-copy/1"] {
        let name = format!("{kind}/{:.32}", hidden.id().to_string());
        let refused = guest.open_shared_stream(host.id(), &name).await;
        assert!(matches!(refused, Err(OpenError::NotTaken { .. })), "{refused:?}");
    }
    let copies =
        async |group: &Group<Counter>| group.plan_recovery(&host, &[]).await.unwrap().others.len();
    assert_eq!([copies(&shared).await, copies(&hidden).await], [1, 0]);
    assert!(!names(&hidden.ticket(&host).await.unwrap(), guest.id()));

    // A node that leaves forgets the participants.
    follower.clone().shutdown().await;
    let list = Memberships::open(&guest).await.unwrap();
    list.leave(&list.find("shared").unwrap(), false).await.unwrap();
    assert!(!names(&follower.ticket(&guest).await.unwrap(), host.id()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_does_not_take_outsiders_that_it_cannot_reach_for_dead() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = join_all(["a", "b", "follower"].map(|name| person(&folder, name))).await;
    let pending = Group::found(&nodes[0], Charter::new("sum", 2), Counter, Options::default());
    let pending = pending.await.unwrap();
    let _second = join(&nodes[1], pending.ticket()).await;
    let first = soon("the start", pending.started()).await.unwrap();
    assert_eq!(add(&first, 1).await, 1);
    nodes[2].block(nodes[1].id()).await.unwrap();
    let follower = join(&nodes[2], &first.ticket(&nodes[0]).await.unwrap()).await;
    assert_eq!(soon("a query", follower.query(total)).await.unwrap(), 1);
    until("a follower that serves", async || {
        follower.health(&nodes[2]).await.unwrap().condition == Condition::FollowingFew
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_the_open_mesh_aether_shares_a_group_with_a_private_one() {
    let folder = tempfile::tempdir().unwrap();
    let host = person(&folder, "host").await;
    let open = Node::builder(Preset::Local).mesh("aether").spawn().await.unwrap();
    let group = found(&host, "sum").await;
    assert_eq!(add(&join(&open, &group.ticket(&host).await.unwrap()).await, 3).await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raft_ticket_works_only_in_its_mesh() {
    let folder = tempfile::tempdir().unwrap();
    let host = person(&folder, "host").await;
    let options = raft::Options::default();
    let store = RaftGroup::found(&host, "store", 3, Counter, options).await.unwrap();
    let ticket = store.ticket(&host).await.unwrap();
    let guest = person(&folder, "guest").await;
    let refused = soon("a refusal", RaftGroup::join(&guest, &ticket, Counter, options)).await;
    let Err(error @ raft::OpenError::Foreign(_)) = refused else { panic!("it was not refused") };
    assert!(error.to_string().contains("`aether mesh invite`"), "{error}");
    let reopened = RaftGroup::reopen(&guest, "store", Counter, options).await;
    assert!(matches!(reopened, Err(raft::OpenError::NotFound { .. })));

    let laptop = start(&folder, "laptop", "host").await;
    let member = RaftGroup::join(&laptop, &ticket, Counter, options).await.unwrap();
    let is_in = |status: &raft::Status| status.membership.contains(&status.me);
    soon("a member", member.wait_for(is_in)).await.unwrap();
}
