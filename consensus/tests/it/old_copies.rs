//! A quorum of either engine on copies of its data folders, while one more member has its own.

use std::{fs, time::Duration};

use aether_consensus::{
    Genesis, Group, SubmitError,
    raft::{Options, RaftGroup, Status},
};
use futures::future::join_all;
use tokio::time::timeout;

use crate::{
    groups::{Counter, Mesh, TIMEOUT, soon, total},
    raft::{copy, stop},
};

/// Longer than any member waits that takes silence for consent.
const SILENCE: Duration = Duration::from_secs(9);

#[derive(Clone, Copy, Debug)]
enum Engine {
    Simplex,
    Raft,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    engine: Engine,
    voters: u8,
    /// All members but the last, the witness, run on copies.
    members: usize,
    /// Whether the group went on after the copies were made.
    are_copies_old: bool,
    is_witness_late: bool,
}

enum Member {
    Simplex(Group<Counter>),
    Raft(RaftGroup<Counter>),
}

impl Member {
    async fn add(&self, number: u64) -> Result<u64, SubmitError> {
        match self {
            Self::Simplex(group) => Ok(group.submit(&number).await?.reply),
            Self::Raft(group) => Ok(group.submit(&number).await?.reply),
        }
    }

    async fn total(&self) -> Result<u64, SubmitError> {
        match self {
            Self::Simplex(group) => group.query(total).await,
            Self::Raft(group) => group.query(total).await,
        }
    }
}

struct Run {
    case: Case,
    mesh: Mesh,
    genesis: Genesis,
}

fn options() -> Options {
    Options { timeout: TIMEOUT, ..Options::default() }
}

impl Run {
    async fn form(&self) -> Vec<Member> {
        let Engine::Raft = self.case.engine else { return self.open(0..self.case.members).await };
        let node = self.mesh.node(0);
        let founder = RaftGroup::found(node, "counter", self.case.voters, Counter, options());
        let mut groups = vec![founder.await.unwrap()];
        let ticket = groups[0].ticket(node).await.unwrap();
        for index in 1..self.case.members {
            let group = RaftGroup::join(self.mesh.node(index), &ticket, Counter, options());
            let group = group.await.unwrap();
            soon("joining", group.wait_for(Status::has_joined)).await.unwrap();
            groups.push(group);
        }
        groups.into_iter().map(Member::Raft).collect()
    }

    async fn open(&self, indexes: impl Iterator<Item = usize>) -> Vec<Member> {
        let open = async |index| match self.case.engine {
            Engine::Simplex => Member::Simplex(self.mesh.open(index, &self.genesis).await),
            Engine::Raft => {
                let group = RaftGroup::reopen(self.mesh.node(index), "counter", Counter, options());
                Member::Raft(group.await.unwrap())
            }
        };
        join_all(indexes.map(open)).await
    }

    async fn start(&mut self, indexes: impl Iterator<Item = usize> + Clone) -> Vec<Member> {
        for index in indexes.clone() {
            self.mesh.start(index).await;
        }
        self.open(indexes).await
    }

    /// Adds a number through the witness, and stops all nodes once each has it.
    async fn add_and_stop(&mut self, members: Vec<Member>, number: u64) {
        let sum = soon("an addition", members.last().unwrap().add(number)).await.unwrap();
        for member in &members {
            assert_eq!(soon("a query", member.total()).await.unwrap(), sum);
        }
        drop(members);
        for index in 0..self.case.members {
            stop(&mut self.mesh, index).await;
        }
    }
}

async fn run(case: Case, number: usize) {
    let mesh = Mesh::new(format!("old-copies-{number}").leak(), case.members).await;
    let mut run = Run { case, genesis: mesh.genesis(case.voters.into()), mesh };
    let witness = case.members - 1;
    let stores: Vec<_> = (0..witness).map(|index| run.mesh.data(index).join("store")).collect();
    let members = run.form().await;
    run.add_and_stop(members, 1).await;
    stores.iter().for_each(|store| copy(store, &store.with_extension("copy")));
    if case.are_copies_old {
        let members = run.start(0..case.members).await;
        run.add_and_stop(members, 10).await;
    }
    for store in &stores {
        fs::remove_dir_all(store).unwrap();
        fs::rename(store.with_extension("copy"), store).unwrap();
    }

    let mut members = run.start(0..witness).await;
    if case.is_witness_late {
        let alone = timeout(SILENCE, members[0].total()).await;
        assert!(!matches!(alone, Ok(Ok(_))), "{case:?} went on without its witness: {alone:?}");
    }
    members.extend(run.start(witness..case.members).await);
    if case.are_copies_old {
        let sum = timeout(SILENCE, members[0].add(100)).await;
        assert!(!matches!(sum, Ok(Ok(sum)) if sum != 111), "{case:?} has forked: {sum:?}");
    } else {
        let serving = async { while members[0].total().await.is_err() {} };
        soon("moved folders go on by themselves", serving).await;
        assert_eq!(soon("an addition", members[0].add(100)).await.unwrap(), 101, "{case:?}");
    }
}

async fn run_all(engine: Engine, sizes: [(u8, usize); 2]) {
    let mut cases = Vec::new();
    for (voters, members) in sizes {
        for (are_copies_old, is_witness_late) in [(true, false), (true, true), (false, true)] {
            cases.push(Case { engine, voters, members, are_copies_old, is_witness_late });
        }
    }
    let first = engine as usize * cases.len();
    join_all(cases.into_iter().zip(first..).map(|(case, number)| run(case, number))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn validators_on_copies_contradict_nothing_that_was_final() {
    run_all(Engine::Simplex, [(1, 2), (4, 4)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn voters_on_copies_contradict_nothing_that_was_committed() {
    run_all(Engine::Raft, [(1, 2), (3, 3)]).await;
}
