//! Raft groups on real nodes, over loopback.

mod catching_up;
mod comparison;
mod slow_links;

use std::{fs, path::Path, time::Duration};

use aether_consensus::{
    Context, Restored, State, StateMachine, SubmitError, mark_restored,
    raft::{self, OpenError, Options, RaftGroup, Status, proto::Config},
};
use aether_core::PublicKey;
use aether_mesh::identity::peer_id;
use aether_store::Store;
use futures::future::try_join_all;

use crate::{
    backups::copy_cut,
    groups::{Counter, Mesh, TIMEOUT, soon, total},
};

fn options() -> Options {
    Options { timeout: TIMEOUT, ..Options::default() }
}

fn key(mesh: &Mesh, index: usize) -> PublicKey {
    mesh.node(index).secret_key().public()
}

async fn until<S>(group: &RaftGroup<S>, what: &str, holds: impl Fn(&Status) -> bool) -> Status {
    soon(what, group.wait_for(holds)).await.unwrap()
}

/// Founds a group of three voters on the first nodes. Further ones become learners.
async fn form(mesh: &Mesh, members: usize, options: Options) -> Vec<RaftGroup<Counter>> {
    let founder = RaftGroup::found(mesh.node(0), "counter", 3, Counter, options).await.unwrap();
    let ticket = founder.ticket(mesh.node(0)).await.unwrap().to_string().parse().unwrap();
    let mut groups = vec![founder];
    for index in 1..members {
        let group = RaftGroup::join(mesh.node(index), &ticket, Counter, options).await.unwrap();
        let is_in = |it: &Status| {
            it.membership.contains(&it.me) && it.membership.voters.len() == 3.min(index + 1)
        };
        until(&group, "it has joined", is_in).await;
        groups.push(group);
    }
    groups
}

async fn reopen(mesh: &Mesh, index: usize, options: Options) -> RaftGroup<Counter> {
    RaftGroup::reopen(mesh.node(index), "counter", Counter, options).await.unwrap()
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to.join(entry.file_name())),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
        }
    }
}

/// Stops a node, and waits until its data folder is closed.
pub(crate) async fn stop(mesh: &mut Mesh, index: usize) {
    let closed = mesh.node(index).store().ending();
    mesh.stop(index).await;
    assert!(tokio::task::spawn_blocking(move || closed.wait(TIMEOUT)).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_writes_and_reads_and_all_survives_a_restart() {
    let mut mesh = Mesh::new("raft-basic", 4).await;
    let groups = form(&mesh, 4, options()).await;
    let adds = (1..=400).map(|add| {
        let group = &groups[add as usize % 4];
        async move { group.submit(&add).await }
    });
    try_join_all(adds).await.unwrap();
    for group in &groups {
        assert_eq!(group.query(total).await.unwrap(), 80_200);
    }
    assert!(matches!(groups[3].submit(&0).await, Err(SubmitError::Refused { .. })));
    let again = RaftGroup::found(mesh.node(0), "counter", 3, Counter, options()).await;
    assert!(matches!(again, Err(OpenError::Taken)));

    drop(groups);
    for index in 0..4 {
        stop(&mut mesh, index).await;
    }
    for index in [1, 2] {
        mesh.start(index).await;
    }
    assert_eq!(raft::list(mesh.node(1)).await.unwrap(), ["counter"]);
    let (one, _two) = (reopen(&mesh, 1, options()).await, reopen(&mesh, 2, options()).await);
    assert_eq!(one.submit(&1).await.unwrap().reply, 80_201);
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_count_once_while_leaders_come_and_go() {
    let mesh = Mesh::new("raft-leaders", 4).await;
    let mut groups = form(&mesh, 4, options()).await;
    let (client, mut sent) = (groups.pop().unwrap(), 0);
    let disturb = async {
        for round in 0..4 {
            let leader = until(&client, "a leader", |it| it.leader.is_some()).await.leader.unwrap();
            let index = (0..3).find(|index| key(&mesh, *index) == leader.node).unwrap();
            if round % 2 == 0 {
                client.transfer_leadership(&key(&mesh, (index + 1) % 3)).await.unwrap();
            } else {
                groups[index].clone().shutdown().await;
                client.snapshot().await.unwrap();
                groups[index] = reopen(&mesh, index, options()).await;
            }
        }
    };
    let mut disturb = std::pin::pin!(disturb);
    let mut is_over = false;
    while !is_over {
        let mut adds = std::pin::pin!(try_join_all((0..8).map(|_| client.submit(&1))));
        tokio::select! {
            result = &mut adds => drop(result.unwrap()),
            () = &mut disturb => is_over = adds.await.map(|_| true).unwrap(),
        }
        sent += 8;
    }
    assert_eq!(client.query(total).await.unwrap(), sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_cannot_hear_the_leader_learns_of_it_from_the_others() {
    let mesh = Mesh::new("raft-deaf", 4).await;
    let groups = form(&mesh, 4, options()).await;
    // On a busy machine the leader may change meanwhile.
    let look = async {
        loop {
            let status = until(&groups[0], "a leader", |status| status.leader.is_some()).await;
            let leader = status.leader.unwrap().node;
            mesh.node(3).simulate_one_way_cut(&[peer_id(&leader)]).await.unwrap();
            let health = groups[3].health().await.unwrap();
            if health.unreachable_leader == Some(leader) {
                return health;
            }
        }
    };
    let health = soon("the leader is unreachable", look).await;
    assert!(!health.is_available());
    assert!(health.voters().any(|voter| voter.state == raft::MemberState::Unknown));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_takes_the_place_of_a_removed_leader() {
    let mesh = Mesh::new("raft-removal", 4).await;
    let groups = form(&mesh, 4, options()).await;
    groups[0].submit(&5).await.unwrap();
    groups[0].remove(&key(&mesh, 0)).await.unwrap();
    let is_in = |it: &Status| it.membership.voters.contains(&it.me);
    until(&groups[3], "it votes", |it| is_in(it) && it.membership.members().count() == 3).await;
    assert_eq!(groups[3].submit(&1).await.unwrap().reply, 6);
    assert!(matches!(groups[0].submit(&1).await, Err(SubmitError::Removed)));
    assert!(raft::list(mesh.node(0)).await.unwrap().is_empty());
}

/// Stores values under their index, and reports how many bytes precede a key.
struct Values;

impl StateMachine for Values {
    type Command = (u8, String);
    type Reply = usize;

    fn apply(&self, _: &Context<'_>, (key, value): (u8, String), state: &mut State<'_>) -> usize {
        assert_ne!(value, "panic");
        state.put(&[key], value.into_bytes());
        state.range(&[0][..]..&[key + 1][..]).map(|(_, value)| value.len()).sum()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_member_starts_from_a_snapshot_with_rows_of_several_mib() {
    let mesh = Mesh::new("raft-snapshot", 2).await;
    let options = Options { raft: Config { retain: 0, ..Config::default() }, ..options() };
    let founder = RaftGroup::found(mesh.node(0), "values", 1, Values, options).await.unwrap();
    for key in 0..3 {
        founder.submit(&(key, "a".repeat(3 << 20))).await.unwrap();
    }
    let long = founder.submit(&(9, "a".repeat(raft::MAX_COMMAND))).await;
    assert!(matches!(long, Err(SubmitError::Refused { .. })));
    let ticket = founder.ticket(mesh.node(0)).await.unwrap();
    let late = RaftGroup::join(mesh.node(1), &ticket, Values, options).await.unwrap();
    late.snapshot().await.unwrap();
    assert_eq!(late.submit(&(3, "b".to_owned())).await.unwrap().reply, (9 << 20) + 1);
    late.shutdown().await;
    let late = RaftGroup::reopen(mesh.node(1), "values", Values, options).await.unwrap();
    assert_eq!(late.query_local(|_, view| view.scan(&[]).len()).unwrap(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_group_is_founded_with_bad_options() {
    let mesh = Mesh::new("raft-options", 1).await;
    let raft = Config { heartbeat: Duration::ZERO, ..Config::default() };
    let options = Options { raft, ..options() };
    let found = RaftGroup::found(mesh.node(0), "counter", 1, Counter, options).await;
    assert!(matches!(found, Err(OpenError::Config(_))), "{:?}", found.err());
    assert!(raft::list(mesh.node(0)).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_stops_only_its_own_group() {
    let mesh = Mesh::new("raft-panic", 1).await;
    let found = async |name| RaftGroup::found(mesh.node(0), name, 1, Values, options()).await;
    let (one, other) = (found("one").await.unwrap(), found("other").await.unwrap());
    let panicked = one.submit(&(0, "panic".to_owned())).await;
    assert!(matches!(panicked, Err(SubmitError::Panicked { .. })), "{panicked:?}");
    assert_eq!(other.submit(&(0, "fine".to_owned())).await.unwrap().reply, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_backup_does_not_help_to_lose_a_command() {
    let mut mesh = Mesh::new("raft-backup", 3).await;
    let mut groups = form(&mesh, 3, options()).await;
    let (before, backup) = (groups[2].status().unwrap().me, tempfile::tempdir().unwrap());
    groups.pop();
    stop(&mut mesh, 2).await;
    copy(&mesh.data(2), backup.path());

    // After node 2 is backed up, node 1 receives messages from it. Node 1 then misses a command.
    mesh.start(2).await;
    let two = reopen(&mesh, 2, options()).await;
    two.transfer_leadership(&key(&mesh, 2)).await.unwrap();
    groups[1].submit(&1).await.unwrap();
    groups.pop().unwrap().shutdown().await;
    two.submit(&10).await.unwrap();
    drop(two);
    groups.pop().unwrap().shutdown().await;
    stop(&mut mesh, 2).await;
    fs::remove_dir_all(mesh.data(2)).unwrap();
    copy(backup.path(), &mesh.data(2));

    // Node 1 and the restored node 2 would form a majority, but neither has the command.
    mesh.start(2).await;
    let (one, two) = (reopen(&mesh, 1, options()).await, reopen(&mesh, 2, options()).await);
    until(&two, "the loss is found", |it| it.me != before).await;
    assert!(tokio::time::timeout(Duration::from_secs(3), one.snapshot()).await.is_err());

    let _zero = reopen(&mesh, 0, options()).await;
    let is_back =
        |it: &Status| it.membership.voters.contains(&it.me) && !it.membership.contains(&before);
    until(&two, "it votes again", is_back).await;
    assert_eq!(two.query(total).await.unwrap(), 11);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_founds_a_new_group_from_its_copy() {
    let mesh = Mesh::new("raft-recovery", 3).await;
    let mut groups = form(&mesh, 3, options()).await;
    groups[0].submit(&7).await.unwrap();
    groups[0].snapshot().await.unwrap();
    for index in [2, 1] {
        groups.pop().unwrap().shutdown().await;
        raft::forget(mesh.node(index), "counter").await.unwrap();
    }
    let new = RaftGroup::recover(mesh.node(0), "counter", Counter, options()).await.unwrap();
    assert_ne!(new.id(), groups[0].id());
    assert!(matches!(groups[0].status(), Err(SubmitError::Closed)));
    let ticket = new.ticket(mesh.node(0)).await.unwrap();
    let joined = RaftGroup::join(mesh.node(1), &ticket, Counter, options()).await.unwrap();
    assert_eq!(joined.submit(&1).await.unwrap().reply, 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn many_groups_share_their_syncs() {
    let mesh = Mesh::new("raft-many", 1).await;
    let (node, names) = (mesh.node(0), (0..100).map(|n| format!("g{n}")).collect::<Vec<_>>());
    let found = names.iter().map(|name| RaftGroup::found(node, name, 1, Counter, options()));
    let groups = try_join_all(found).await.unwrap();
    try_join_all(groups.iter().map(RaftGroup::snapshot)).await.unwrap();
    let before = node.store().stats().syncs;
    try_join_all(groups.iter().map(|group| group.submit(&1))).await.unwrap();
    assert!(node.store().stats().syncs - before < 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_has_metrics_while_it_is_open() {
    let mesh = Mesh::new("raft-metrics", 1).await;
    let group = form(&mesh, 1, options()).await.remove(0);
    let height = group.submit(&1).await.unwrap().height;
    let shows = |what: &str| mesh.node(0).metrics().encode().contains(what);
    assert!(shows(&format!("aether_raft_applied{{group=\"counter\"}} {height}\n")));
    assert!(shows("aether_raft_is_leader{group=\"counter\"} 1\n"));
    assert!(shows("aether_raft_sync_seconds_count") && !shows("aether_raft_sync_seconds_count 0"));
    group.shutdown().await;
    assert!(!shows("group=\"counter\""));
}

/// A cut of the store is what a crash leaves. A restore also gives the replica a new incarnation,
/// so that it must recover its group.
#[tokio::test(flavor = "multi_thread")]
async fn commands_that_only_the_journal_has_survive_a_crash_and_a_restore() {
    let mut mesh = Mesh::new("raft-journal", 1).await;
    let options = Options { raft: Config { retain: 100, ..Config::default() }, ..options() };
    let group = RaftGroup::found(mesh.node(0), "counter", 1, Counter, options).await.unwrap();
    for _ in 0..300 {
        group.submit(&1).await.unwrap();
    }
    let copies = [false, true].map(|is_restored| {
        let folder = tempfile::tempdir().unwrap();
        let store = copy_cut(mesh.node(0).store(), folder.path());
        assert!(raft::needs_journal(&store));
        if is_restored {
            mark_restored(&store, Restored::Member).unwrap();
        }
        (is_restored, folder)
    });
    let path = mesh.node(0).store().path().to_owned();
    drop(group);
    for (is_restored, folder) in copies {
        stop(&mut mesh, 0).await;
        fs::remove_dir_all(&path).unwrap();
        copy(folder.path(), &path);
        mesh.start(0).await;
        let group = match is_restored {
            true => RaftGroup::recover(mesh.node(0), "counter", Counter, options).await.unwrap(),
            false => reopen(&mesh, 0, options).await,
        };
        assert_eq!(group.query(total).await.unwrap(), 300);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_journaled_format_is_marked_until_a_clean_stop() {
    let mut mesh = Mesh::new("raft-format", 1).await;
    form(&mesh, 1, options()).await[0].submit(&1).await.unwrap();
    let version = |store: &Store| store.keyspace("raft").unwrap().get(&[0]).unwrap().unwrap()[0];
    assert_eq!(version(mesh.node(0).store()), 2);
    let path = mesh.node(0).store().path().to_owned();
    stop(&mut mesh, 0).await;
    let store = Store::open(path, aether_store::Options::default()).unwrap();
    assert_eq!(version(&store), 1);
    assert!(!raft::needs_journal(&store));
    assert!(store.log_apart(raft::JOURNAL).unwrap().records.is_empty());
}

/// After a crash, a group applies again all entries whose rows aren't stored.
#[tokio::test]
async fn state_is_written_on_a_tick_however_little_it_is() {
    let mesh = Mesh::new("raft-tick", 1).await;
    let group = form(&mesh, 1, options()).await.remove(0);
    group.submit(&1).await.unwrap();
    let rows = mesh.node(0).store().keyspace("raft-rows").unwrap();
    let written = async {
        while !rows.prefix(b"").any(|row| row.unwrap().0.ends_with(b"total")) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    soon("the row", written).await;
}
