//! What a member does when it can't trust its memory, its state or its key.

use std::{fs, time::Duration};

use aether_consensus::{
    Charter, Concern, Condition, Context, Genesis, Group, Halt, Health, Options, State,
    StateMachine, SubmitError, Validator, Validators, View,
};
use aether_core::PublicKey;
use aether_mesh::Node;
use serde::{Deserialize, Serialize};

use crate::{
    backups::{copy_cut, restore},
    groups::{Mesh, soon},
};

#[derive(Serialize, Deserialize)]
enum Command {
    Add(u64),
    Pad(String),
    Elect(Vec<[u8; 32]>),
}

/// A sum that is off by `bug` with each addition, and takes no number above `limit`.
#[derive(Clone, Copy)]
struct Sum {
    bug: u64,
    limit: u64,
}

const SOUND: Sum = Sum { bug: 0, limit: 100 };

impl StateMachine for Sum {
    type Command = Command;
    type Reply = u64;

    fn check(&self, command: &Command, _: &View<'_>) -> Result<(), String> {
        match command {
            Command::Add(add) if *add > self.limit => Err("too much".to_owned()),
            _ => Ok(()),
        }
    }

    fn apply(&self, _: &Context<'_>, command: Command, state: &mut State<'_>) -> u64 {
        let mut sum = state.read(b"sum").unwrap_or(0);
        match command {
            Command::Add(add) => sum += add + self.bug,
            Command::Pad(_) => {}
            Command::Elect(keys) => {
                let validator = |key| Validator { key: PublicKey::from_bytes(key), stake: 1 };
                state.set_validators(Validators::new(keys.into_iter().map(validator)).unwrap());
            }
        }
        state.write(b"sum", &sum);
        sum
    }
}

fn sum(_: &Sum, view: &View<'_>) -> u64 {
    view.read(b"sum").unwrap_or(0)
}

async fn open(node: &Node, genesis: &Genesis, machine: Sum) -> Group<Sum> {
    Group::open(node, genesis, machine, Options::default()).await.unwrap()
}

async fn open_all(mesh: &Mesh, genesis: &Genesis, bugs: &[u64]) -> Vec<Group<Sum>> {
    let mut groups = Vec::new();
    for (index, bug) in bugs.iter().enumerate() {
        groups.push(open(mesh.node(index), genesis, Sum { bug: *bug, ..SOUND }).await);
    }
    groups
}

async fn add(group: &Group<Sum>, number: u64) -> u64 {
    soon("an addition", group.submit(&Command::Add(number))).await.unwrap().reply
}

async fn until(
    node: &Node,
    group: &Group<impl StateMachine>,
    what: &str,
    holds: impl Fn(&Health) -> bool,
) {
    aether_wait::until(what, async || holds(&group.health(node).await.unwrap())).await;
}

pub(crate) async fn reach(node: &Node, group: &Group<impl StateMachine>, condition: Condition) {
    until(node, group, &format!("{condition:?}"), |health| health.condition == condition).await;
}

async fn assert_serves_nothing(group: &Group<Sum>) {
    let results = [
        group.query(sum).await.map(drop),
        group.query_local(sum).await.map(drop),
        group.reader().await.map(drop),
        group.commands().await.map(drop),
        group.prove(1, 0).await.map(drop),
        group.prove_row(b"sum").await.map(drop),
        group.submit(&Command::Add(1)).await.map(drop),
    ];
    for result in results {
        assert!(matches!(result, Err(SubmitError::Halted { .. })), "{result:?}");
    }
}

async fn wipe(mesh: &mut Mesh, index: usize) {
    mesh.stop(index).await;
    fs::remove_dir_all(mesh.data(index).join("store")).unwrap();
    mesh.start(index).await;
}

/// Grows a group from one validator to four, adds 5, closes it, and empties the founder's disk.
/// Returns the group's genesis, and the founder after it has joined again.
async fn wiped_founder(mesh: &mut Mesh) -> (Genesis, Group<Sum>) {
    let founding = Group::found(mesh.node(0), Charter::new("sum", 1), SOUND, Options::default());
    let mut groups = vec![founding.await.unwrap().started().await.unwrap()];
    let genesis = groups[0].genesis().clone();
    for index in 1..4 {
        groups.push(open(mesh.node(index), &genesis, SOUND).await);
    }
    let keys = (0..4).map(|index| *mesh.node(index).secret_key().public().as_bytes());
    soon("the election", groups[0].submit(&Command::Elect(keys.collect()))).await.unwrap();
    for (index, group) in groups.iter().enumerate().skip(1) {
        reach(mesh.node(index), group, Condition::Voting).await;
    }
    assert_eq!(add(&groups[1], 5).await, 5);
    let ticket = groups[1].ticket(mesh.node(1)).await.unwrap();
    for group in groups {
        group.shutdown().await;
    }
    wipe(mesh, 0).await;
    (genesis, Group::join(mesh.node(0), &ticket, SOUND, Options::default()).await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_that_lost_its_disk_waits_for_the_current_validators() {
    let mut mesh = Mesh::new("wiped", 4).await;
    let (genesis, founder) = wiped_founder(&mut mesh).await;
    let alone = soon("an answer", founder.submit(&Command::Add(1))).await;
    assert!(matches!(alone, Err(SubmitError::Unadmitted)), "{alone:?}");
    let mut others = Vec::new();
    for index in 1..4 {
        others.push(open(mesh.node(index), &genesis, SOUND).await);
    }
    reach(mesh.node(0), &founder, Condition::Voting).await;
    assert_eq!(add(&founder, 2).await, 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_that_was_forced_into_a_longer_history_halts_and_stays_halted() {
    let mut mesh = Mesh::new("forced", 4).await;
    let (genesis, founder) = wiped_founder(&mut mesh).await;
    assert!(founder.admit().await.unwrap());
    for _ in 0..20 {
        add(&founder, 1).await;
    }
    let other = open(mesh.node(1), &genesis, SOUND).await;
    reach(mesh.node(0), &founder, Condition::Halted(Halt::Fork)).await;
    assert_eq!(other.query_local(sum).await.unwrap(), 5);
    other.shutdown().await;
    founder.shutdown().await;
    assert_serves_nothing(&open(mesh.node(0), &genesis, SOUND).await).await;
}

/// Lets a lone validator add 1 five times, for a follower. Then closes both, and gives the
/// validator a plain copy of its store from after the first addition.
async fn go_back_in_time(mesh: &mut Mesh, is_follower_remembered: bool) -> Genesis {
    let genesis = mesh.genesis(1);
    let old = mesh.data(0).with_extension("backup");
    for (additions, has_follower) in [(1, is_follower_remembered), (4, true)] {
        let groups = open_all(mesh, &genesis, if has_follower { &[0, 0] } else { &[0] }).await;
        for _ in 0..additions {
            add(groups.last().unwrap(), 1).await;
        }
        for group in groups {
            group.shutdown().await;
        }
        if !old.exists() {
            let store = mesh.node(0).store().clone();
            let folder = old.clone();
            tokio::task::spawn_blocking(move || drop(copy_cut(&store, &folder))).await.unwrap();
        }
    }
    mesh.stop(0).await;
    restore(mesh, 0).await;
    genesis
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_validator_on_an_old_copy_catches_up_and_waits_for_its_operator() {
    for is_remembered in [true, false] {
        let mut mesh = Mesh::new("copied", 2).await;
        let genesis = go_back_in_time(&mut mesh, is_remembered).await;
        let follower = open(mesh.node(1), &genesis, SOUND).await;
        let validator = open(mesh.node(0), &genesis, SOUND).await;
        if is_remembered {
            let early = soon("an answer", validator.query(sum)).await;
            assert!(matches!(early, Err(SubmitError::Unadmitted)), "{early:?}");
        }
        let height = follower.status().await.unwrap().height;
        soon("catching up", async {
            while validator.status().await.unwrap().height < height {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
        validator.shutdown().await;
        let validator = open(mesh.node(0), &genesis, SOUND).await;
        reach(mesh.node(0), &validator, Condition::Unadmitted).await;
        assert!(validator.admit().await.unwrap());
        assert_eq!(add(&follower, 1).await, 6);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_validator_that_has_forked_halts_whichever_history_is_longer() {
    let fork = |name: &'static str, additions: u32| async move {
        let mut mesh = Mesh::new(name, 2).await;
        let genesis = go_back_in_time(&mut mesh, false).await;
        let validator = open(mesh.node(0), &genesis, SOUND).await;
        for _ in 0..additions {
            add(&validator, 2).await;
        }
        let _follower = open(mesh.node(1), &genesis, SOUND).await;
        reach(mesh.node(0), &validator, Condition::Halted(Halt::Fork)).await;
        assert_serves_nothing(&validator).await;
    };
    tokio::join!(fork("shorter", 1), fork("as-long", 4), fork("longer", 20));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_ticket_does_not_make_a_group_new_again() {
    let mut mesh = Mesh::new("rejoined", 2).await;
    let founding = Group::found(mesh.node(0), Charter::new("sum", 2), SOUND, Options::default());
    let ticket = founding.await.unwrap().ticket().clone();
    soon("joining", Group::join(mesh.node(1), &ticket, SOUND, Options::default())).await.unwrap();
    let founder = Group::reopen(mesh.node(0), "sum", SOUND, Options::default());
    soon("the start", founder).await.unwrap().shutdown().await;
    wipe(&mut mesh, 1).await;
    let again =
        soon("joining", Group::join(mesh.node(1), &ticket, SOUND, Options::default())).await;
    assert!(again.unwrap().progress().await.unwrap().is_unadmitted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_diverges_is_named_and_serves_again_only_with_a_fixed_program() {
    let mesh = Mesh::new("diverged", 5).await;
    let genesis = mesh.genesis(4);
    let mut groups = open_all(&mesh, &genesis, &[0, 0, 0, 1, 1]).await;
    assert_eq!(add(&groups[0], 5).await, 5);
    // A quorum signs that state only with a later block.
    for group in &groups[..3] {
        assert_eq!(soon("a query", group.query(sum)).await.unwrap(), 5);
    }
    let validator = mesh.node(3).secret_key().public();
    let named = Concern::Halted { validator, halt: Halt::Diverged };
    let is_named = |health: &Health| health.concerns.contains(&named) && !health.may_stop;
    until(mesh.node(0), &groups[0], "the concern", is_named).await;
    for (node, member) in [mesh.node(3), mesh.node(4)].into_iter().zip(groups.split_off(3)) {
        reach(node, &member, Condition::Halted(Halt::Diverged)).await;
        assert_serves_nothing(&member).await;
        member.shutdown().await;
        let unchanged = open(node, &genesis, Sum { bug: 1, ..SOUND }).await;
        assert_serves_nothing(&unchanged).await;
        unchanged.shutdown().await;
        let fixed = open(node, &genesis, SOUND).await;
        assert_eq!(soon("a query", fixed.query(sum)).await.unwrap(), 5);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn validators_that_all_diverge_execute_again_from_the_genesis_or_a_checkpoint() {
    for has_checkpoint in [false, true] {
        let mesh = Mesh::new("split", 2).await;
        let genesis = mesh.genesis(2);
        let groups = open_all(&mesh, &genesis, &[1, 2]).await;
        while has_checkpoint && groups[0].status().await.unwrap().checkpoint == 0 {
            soon("padding", groups[0].submit(&Command::Pad("x".repeat(60_000)))).await.unwrap();
        }
        drop(groups[0].send(&Command::Add(5)).await.unwrap());
        for (index, group) in groups.iter().enumerate() {
            reach(mesh.node(index), group, Condition::Disputed).await;
            assert_serves_nothing(group).await;
        }
        for group in groups {
            group.shutdown().await;
        }
        for (group, expected) in open_all(&mesh, &genesis, &[0, 0]).await.iter().zip(6..) {
            assert_eq!(add(group, 1).await, expected);
            let status = group.status().await.unwrap();
            assert!(status.offenders.is_empty() && status.begins_after == 0, "{status:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_only_the_validators_refuse_is_answered_with_their_reason() {
    let mesh = Mesh::new("refused", 5).await;
    let genesis = mesh.genesis(4);
    let _validators = open_all(&mesh, &genesis, &[0; 4]).await;
    let lenient = open(mesh.node(4), &genesis, Sum { limit: 1000, ..SOUND }).await;
    let refused = soon("an answer", lenient.submit(&Command::Add(500))).await;
    assert_eq!(refused.unwrap_err().to_string(), "refused: too much");
    assert_eq!(add(&lenient, 1).await, 1);
}
