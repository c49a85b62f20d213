//! Commands and rows of several MiB under Simplex.

use std::path::Path;

use aether_consensus::{
    Context, Genesis, Group, Options, State, StateMachine, SubmitError, View,
    proto::parts::MAX_LARGE_COMMAND,
};

use crate::groups::{Mesh, soon};

const MIB: usize = 1 << 20;

/// A state machine that stores texts by name. The length of the text named `limit` sets the maximum
/// command size, in MiB.
struct Texts;

impl StateMachine for Texts {
    type Command = (String, String);
    type Reply = usize;

    fn max_command(&self, state: &View<'_>) -> usize {
        state.get(b"limit").map_or(0, |text| text.len() * MIB)
    }

    fn check(&self, (name, _): &(String, String), _: &View<'_>) -> Result<(), String> {
        if name.is_empty() { Err("no name".to_owned()) } else { Ok(()) }
    }

    fn apply(&self, _: &Context<'_>, command: (String, String), state: &mut State<'_>) -> usize {
        let count = state.read::<usize>(b"count").unwrap_or(0) + 1;
        state.write(b"count", &count);
        state.put(command.0.as_bytes(), command.1.into_bytes());
        count
    }
}

fn text(name: &str, len: usize) -> (String, String) {
    let mut text = "abcdefghijklmnopqrstuvw".repeat(len / 23 + 1);
    text.truncate(len);
    (name.to_owned(), text)
}

async fn open(mesh: &Mesh, index: usize, genesis: &Genesis) -> Group<Texts> {
    Group::open(mesh.node(index), genesis, Texts, Options::default()).await.unwrap()
}

async fn submit(group: &Group<Texts>, name: &str, len: usize) -> Result<usize, SubmitError> {
    Ok(soon("a command", group.submit(&text(name, len))).await?.reply)
}

async fn has(group: &Group<Texts>, name: &'static str, len: usize) -> bool {
    let row = soon("a query", group.query(|_, view| view.get(name.as_bytes()))).await.unwrap();
    row == Some(text(name, len).1.into_bytes())
}

#[tokio::test(flavor = "multi_thread")]
async fn large_commands_are_applied_once_and_their_rows_reach_a_late_member() {
    let mut mesh = Mesh::new("large", 5).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in 0..4 {
        groups.push(open(&mesh, index, &genesis).await);
    }
    submit(&groups[0], "limit", 8).await.unwrap();
    assert!(has(&groups[1], "limit", 8).await && has(&groups[2], "limit", 8).await);
    let mut commands = groups[2].commands().await.unwrap();
    // The first checkpoint is due after 4 MiB of blocks, in the middle of the second command.
    assert_eq!(submit(&groups[0], "first", 3 * MIB).await.unwrap(), 2);
    let (one, other) =
        tokio::join!(submit(&groups[0], "second", 5 * MIB), submit(&groups[1], "second", 5 * MIB));
    assert_eq!(one.unwrap() + other.unwrap(), 3 + 4);
    let (command, applied) = soon("a command", commands.next()).await.unwrap().unwrap();
    assert!(command == text("first", 3 * MIB) && applied.reply == 2);

    soon("a checkpoint", async {
        while groups[0].status().await.unwrap().checkpoint == 0 {
            submit(&groups[0], "small", 1).await.unwrap();
        }
    })
    .await;
    // The other members have the checkpoint too, once they have applied the same blocks.
    for group in &groups {
        assert!(has(group, "second", 5 * MIB).await);
    }
    let late = open(&mesh, 4, &genesis).await;
    assert!(has(&late, "first", 3 * MIB).await && has(&late, "second", 5 * MIB).await);
    assert!(late.status().await.unwrap().begins_after > 0);

    late.shutdown().await;
    mesh.stop(4).await;
    mesh.start(4).await;
    let late = open(&mesh, 4, &genesis).await;
    assert!(has(&late, "first", 3 * MIB).await);
    let count = submit(&late, "third", MIB).await.unwrap();
    assert_eq!(submit(&groups[3], "small", 1).await.unwrap(), count + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_command_is_refused_beyond_each_limit() {
    let mesh = Mesh::new("large-limits", 1).await;
    let genesis = mesh.genesis(1);
    let refusal = async |group: &Group<Texts>, name, len| match submit(group, name, len).await {
        Err(SubmitError::Refused { reason }) => reason,
        other => panic!("{other:?}"),
    };
    let group = open(&mesh, 0, &genesis).await;
    assert!(matches!(submit(&group, "a", 1 << 16).await, Err(SubmitError::Long { .. })));
    submit(&group, "limit", 1).await.unwrap();
    assert!(refusal(&group, "a", MIB).await.contains("the limit is 1048576 bytes"));
    assert_eq!(refusal(&group, "", 1 << 16).await, "no name");
    submit(&group, "limit", 100).await.unwrap();
    assert!(refusal(&group, "a", MAX_LARGE_COMMAND).await.contains("the limit is 8388608 bytes"));
    // The name and the CBOR framing take 8 bytes.
    assert_eq!(submit(&group, "a", MAX_LARGE_COMMAND - 8).await.unwrap(), 3);

    group.shutdown().await;
    let options = Options { max_waiting: 2 * MIB, ..Options::default() };
    let group = Group::open(mesh.node(0), &genesis, Texts, options).await.unwrap();
    assert!(refusal(&group, "a", MIB).await.contains("max_waiting"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_command_that_does_not_fit_now_is_not_accepted() {
    let mesh = Mesh::new("large-busy", 2).await;
    let genesis = mesh.genesis(1);
    let options = Options { max_waiting: 3 * MIB, ..Options::default() };
    let validator = open(&mesh, 0, &genesis).await;
    let follower = Group::open(mesh.node(1), &genesis, Texts, options).await.unwrap();
    submit(&follower, "limit", 8).await.unwrap();
    validator.shutdown().await;
    let sent = follower.send(&text("a", MIB)).await.unwrap();
    assert!(matches!(submit(&follower, "b", MIB).await, Err(SubmitError::Busy)));
    let _validator = open(&mesh, 0, &genesis).await;
    assert_eq!(soon("a command", sent.wait()).await.unwrap().reply, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_that_only_the_vote_log_holds_are_proved_after_a_restart() {
    let mut mesh = Mesh::new("busy", 1).await;
    let genesis = mesh.genesis(1);
    let group = open(&mesh, 0, &genesis).await;
    let command = text("row", 60_000);
    let busy = async {
        while mesh.segments(0, &genesis).is_empty() {
            let all = (0..16).map(|_| group.submit(&command));
            futures::future::try_join_all(all).await.unwrap();
        }
    };
    soon("a segment", busy).await;
    let applied = soon("a command", group.submit(&command)).await.unwrap();
    group.shutdown().await;
    mesh.stop(0).await;
    mesh.start(0).await;
    let group = open(&mesh, 0, &genesis).await;
    assert!(group.prove(applied.height, applied.index).await.unwrap().is_some());

    // If the log segment is deleted, the member keeps running and reports the missing data.
    group.shutdown().await;
    for entry in std::fs::read_dir(mesh.node(0).store().path().join("logs")).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            std::fs::remove_dir_all(path).unwrap();
        }
    }
    let group = open(&mesh, 0, &genesis).await;
    let lost = group.prove(applied.height, applied.index).await.unwrap_err();
    assert!(lost.to_string().contains("is missing or corrupt on this member"), "{lost}");
    aether_wait::until("the member to report its loss", || async {
        group.health_by_links().await.unwrap().history.lost > 0
    })
    .await;
    assert_eq!(submit(&group, "row", 1).await.unwrap(), applied.reply + 1);
}

/// Reads the blocks up to `last`, or those before the first that is lost.
async fn read_blocks(group: &Group<Texts>, last: u64) -> u64 {
    let mut blocks = group.subscribe(0);
    let mut count = 0;
    while count < last && soon("a block", blocks.next()).await.is_some() {
        count += 1;
    }
    count
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_blocks_are_fetched_from_a_peer_and_stored_again() {
    let mut mesh = Mesh::new("lost-blocks", 2).await;
    let genesis = mesh.genesis(2);
    let mut group = open(&mesh, 0, &genesis).await;
    let peer = open(&mesh, 1, &genesis).await;
    let command = text("row", 60_000);
    let burst = async |group: &Group<Texts>| {
        let all = futures::future::try_join_all((0..16).map(|_| group.submit(&command)));
        soon("commands", all).await.unwrap().pop().unwrap()
    };
    let damages: [fn(&Path); 3] = [
        |segment| {
            let mut bytes = std::fs::read(segment).unwrap();
            let len = bytes.len();
            bytes[len / 2..].iter_mut().step_by(10_000).for_each(|byte| *byte ^= 1);
            // The vote log is the same file, and stays whole.
            std::fs::remove_file(segment).unwrap();
            std::fs::write(segment, bytes).unwrap();
        },
        |segment| {
            std::fs::remove_file(segment).unwrap();
            std::fs::write(segment, b"cut short").unwrap();
        },
        |segment| std::fs::remove_file(segment).unwrap(),
    ];
    let mut height = 0;
    for damage in damages {
        let before = mesh.segments(0, &genesis);
        while mesh.segments(0, &genesis) == before {
            burst(&group).await;
        }
        burst(&group).await;
        let applied = burst(&group).await;
        height = applied.height;
        group.shutdown().await;
        for entry in std::fs::read_dir(mesh.node(0).store().path().join("logs")).unwrap() {
            let segments = std::fs::read_dir(entry.unwrap().path()).into_iter().flatten();
            segments.for_each(|segment| damage(&segment.unwrap().path()));
        }
        group = open(&mesh, 0, &genesis).await;
        aether_wait::until("the peer to report the same height", || async {
            let reports = group.reports().await.unwrap();
            matches!(&reports[..], [(_, own), (_, theirs)] if theirs.height >= own.height)
        })
        .await;
        let proof = soon("a proof", group.prove(applied.height, applied.index)).await;
        assert!(proof.unwrap().is_some());
        assert_eq!(read_blocks(&group, height).await, height);
    }
    peer.shutdown().await;
    group.shutdown().await;
    mesh.stop(0).await;
    mesh.start(0).await;
    let alone = open(&mesh, 0, &genesis).await;
    assert_eq!(read_blocks(&alone, height).await, height);
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_slow_link_votes_and_small_commands_overtake_a_large_one() {
    let mut mesh = Mesh::new("large-slow", 2).await;
    mesh.stop(0).await;
    mesh.start_with(0, |config| config.max_upload = std::num::NonZeroU64::new(100_000)).await;
    let genesis = mesh.genesis(2);
    let groups = [open(&mesh, 0, &genesis).await, open(&mesh, 1, &genesis).await];
    submit(&groups[0], "limit", 8).await.unwrap();
    let small = async {
        for (count, group) in (2..).zip(&groups) {
            assert_eq!(submit(group, "small", 1).await.unwrap(), count);
        }
    };
    tokio::select! {
        biased;
        result = submit(&groups[0], "large", MAX_LARGE_COMMAND - 100) => panic!("{result:?}"),
        () = small => {}
    }
}
