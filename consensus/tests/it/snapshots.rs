//! Late joiners start from a snapshot.

use std::time::Duration;

use aether_consensus::{Context, Genesis, Group, Options, State, StateMachine, Status, View};
use aether_light::LightClient;

use crate::groups::{Mesh, soon};

/// A state machine that stores texts by name.
pub(crate) struct TextStore;

impl StateMachine for TextStore {
    type Command = (u64, String);
    type Reply = ();

    fn is_proved(&self, _: &[u8]) -> bool {
        true
    }

    fn apply(&self, _: &Context<'_>, (name, text): (u64, String), state: &mut State<'_>) {
        state.put(&name.to_be_bytes(), text.into_bytes());
    }
}

pub(crate) fn all(_: &TextStore, view: &View<'_>) -> Vec<(Vec<u8>, usize)> {
    view.scan(b"").into_iter().map(|(key, value)| (key, value.len())).collect()
}

pub(crate) async fn open(mesh: &Mesh, index: usize, genesis: &Genesis) -> Group<TextStore> {
    Group::open(mesh.node(index), genesis, TextStore, Options::default()).await.unwrap()
}

pub(crate) async fn open_pruning(mesh: &Mesh, index: usize, genesis: &Genesis) -> Group<TextStore> {
    let options = Options { archives: false, ..Options::default() };
    Group::open(mesh.node(index), genesis, TextStore, options).await.expect("the group opens")
}

pub(crate) async fn fill(group: &Group<TextStore>, names: std::ops::Range<u64>) {
    for name in names {
        let text = "x".repeat(60_000 + usize::try_from(name).unwrap());
        soon("a command", group.submit(&(name % 50, text))).await.unwrap();
    }
}

/// Writes to a group until a member that stayed at the current height would be offered a snapshot.
pub(crate) async fn pass_checkpoints(group: &Group<TextStore>) {
    let height = group.status().await.unwrap().height;
    let mut passed = Vec::new();
    while passed.len() < 2 {
        // Few rows, so that snapshots stay small and checkpoints frequent.
        fill(group, 0..4).await;
        let checkpoint = group.status().await.unwrap().checkpoint;
        if checkpoint > passed.last().copied().unwrap_or(height) {
            passed.push(checkpoint);
        }
    }
}

pub(crate) async fn until(group: &Group<TextStore>, what: &str, holds: impl Fn(&Status) -> bool) {
    aether_wait::until(what, async || holds(&group.status().await.unwrap())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_comes_late_begins_with_a_snapshot_and_goes_on() {
    let mut mesh = Mesh::new("late", 5).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in 0..4 {
        groups.push(open(&mesh, index, &genesis).await);
    }
    // Every block after the first checkpoint needs three validators with the same snapshot.
    fill(&groups[0], 0..90).await;
    until(&groups[1], "a checkpoint", |status| status.checkpoint > 0).await;
    fill(&groups[1], 90..100).await;
    groups.push(open_pruning(&mesh, 4, &genesis).await);
    let tip = groups[1].status().await.unwrap().height;
    until(&groups[4], "a late member", |status| status.height >= tip).await;
    let late = groups[4].status().await.unwrap();
    assert!(late.begins_after > 0, "{late:?}");
    let expected = groups[1].query(all).await.unwrap();
    assert_eq!(soon("a question", groups[4].query(all)).await.unwrap(), expected);
    let key = 7_u64.to_be_bytes();
    let proof = soon("a proof", groups[4].prove_row(&key)).await.unwrap();
    let client = LightClient::new(&genesis, Duration::MAX).unwrap();
    client.check_row(0, &key, &proof).unwrap();
    // The joiner's commands are applied once, and it has only the blocks after the snapshot.
    fill(&groups[4], 100..110).await;
    let mut blocks = groups[4].subscribe(0);
    let first = soon("a block", blocks.next()).await.unwrap();
    assert_eq!(first.header().height, late.begins_after + 1);
    assert_eq!(groups[4].prove(1, 0).await.unwrap(), None);
    // The joiner also resumes from the snapshot after a restart.
    groups.pop().unwrap().shutdown().await;
    mesh.stop(4).await;
    mesh.start(4).await;
    let again = open_pruning(&mesh, 4, &genesis).await;
    assert_eq!(again.status().await.unwrap().begins_after, late.begins_after);
    fill(&again, 110..112).await;
    let expected = soon("a question", groups[1].query(all)).await.unwrap();
    assert_eq!(again.query(all).await.unwrap(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpoints_follow_on_each_other_over_restarts() {
    let mut mesh = Mesh::new("checkpoints", 2).await;
    let genesis = mesh.genesis(1);
    // With few rows the snapshot is small, so the next checkpoint is due sooner.
    let mut names = (0..aether_checks::size(4_u64, 50)).cycle();
    let mut checkpoints = Vec::new();
    while checkpoints.len() < 2 {
        let group = open(&mesh, 0, &genesis).await;
        // Shut the group down while work is in progress.
        for _ in 0..20 {
            let name = names.next().unwrap();
            fill(&group, name..name + 1).await;
        }
        let status = group.status().await.unwrap();
        if status.checkpoint > checkpoints.last().copied().unwrap_or(0) {
            checkpoints.push(status.checkpoint);
        }
        group.shutdown().await;
        mesh.stop(0).await;
        mesh.start(0).await;
    }
    let group = open(&mesh, 0, &genesis).await;
    let late = open_pruning(&mesh, 1, &genesis).await;
    let tip = group.status().await.unwrap().height;
    until(&late, "a late member", |status| status.height >= tip).await;
    assert_eq!(late.status().await.unwrap().begins_after, checkpoints[1]);
    assert_eq!(late.query(all).await.unwrap(), group.query(all).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn who_keeps_no_archive_forgets_old_blocks_and_has_the_same_state() {
    let mut mesh = Mesh::new("forgetful", 3).await;
    let genesis = mesh.genesis(1);
    let options = Options { archives: false, ..Options::default() };
    let group = Group::open(mesh.node(0), &genesis, TextStore, options).await.unwrap();
    let archive = open(&mesh, 1, &genesis).await;
    let mut names = 0..;
    while group.status().await.unwrap().begins_after == 0 {
        let name = names.next().unwrap();
        fill(&group, name..name + 1).await;
    }
    let status = group.status().await.unwrap();
    assert!(status.begins_after < status.checkpoint, "{status:?}");
    let mut blocks = group.subscribe(0);
    let first = soon("a block", blocks.next()).await.unwrap();
    // Pruning may have gone on since the status was read.
    let bases = status.begins_after..=group.status().await.unwrap().begins_after;
    assert!(bases.contains(&(first.header().height - 1)), "{bases:?}");
    assert_eq!(group.prove(1, 0).await.unwrap(), None);
    // The member resumes after a restart, and can still serve late joiners.
    group.shutdown().await;
    mesh.stop(0).await;
    mesh.start(0).await;
    let group = Group::open(mesh.node(0), &genesis, TextStore, options).await.unwrap();
    let late = open(&mesh, 2, &genesis).await;
    fill(&group, 1000..1001).await;
    for member in [&archive, &late] {
        soon("the same state", async {
            let known = async |of: &Group<TextStore>| {
                let status = of.status().await.unwrap();
                (status.height, status.root)
            };
            while known(member).await != known(&group).await {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
        assert_eq!(member.query(all).await.unwrap(), group.query(all).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_member_that_is_no_archive_any_more_frees_its_disk() {
    let mesh = Mesh::new("unarchived", 1).await;
    let genesis = mesh.genesis(1);
    let group = open(&mesh, 0, &genesis).await;
    let text = (0, "x".repeat(60_000));
    while mesh.segments(0, &genesis).len() < 2 {
        futures::future::try_join_all((0..64).map(|_| group.submit(&text))).await.unwrap();
    }
    fill(&group, 0..4).await;
    pass_checkpoints(&group).await;
    let oldest = mesh.segments(0, &genesis)[0];
    group.shutdown().await;
    let options = Options { archives: false, ..Options::default() };
    let group = Group::open(mesh.node(0), &genesis, TextStore, options).await.unwrap();
    until(&group, "pruning", |_| !mesh.segments(0, &genesis).contains(&oldest)).await;
    fill(&group, 0..1).await;
    let first = soon("a block", group.subscribe(0).next()).await.unwrap();
    assert!(first.header().height > oldest);
}
