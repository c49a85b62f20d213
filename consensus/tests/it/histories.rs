//! Checks client histories for linearizability (Wing and Gong 1993, Lowe 2017).

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use aether_consensus::{Group, Options};
use todc_utils::{
    linearizability::{
        WGLChecker,
        history::{Action, History},
    },
    specifications::Specification,
};

use crate::groups::{Counter, Mesh, TIMEOUT, total};

/// A client operation and its result, which is `None` after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Op {
    Added(u64, Option<u64>),
    Read(u64),
}

struct CounterSpec;

impl Specification for CounterSpec {
    type State = u64;
    type Operation = Op;

    fn init() -> u64 {
        0
    }

    fn apply(done: &Op, total: &u64) -> (bool, u64) {
        match done {
            Op::Added(number, seen) => {
                let sum = total + number;
                (seen.is_none_or(|seen| seen == sum), sum)
            }
            Op::Read(seen) => (seen == total, *total),
        }
    }
}

/// Calls and responses in real-time order. Each operation is its own process.
#[derive(Clone, Debug, Default)]
struct Trace {
    actions: Vec<(usize, bool)>,
    done: Vec<Option<Op>>,
}

impl Trace {
    fn call(&mut self) -> usize {
        self.done.push(None);
        self.actions.push((self.done.len() - 1, false));
        self.done.len() - 1
    }

    fn answer(&mut self, operation: usize, done: Op) {
        self.done[operation] = Some(done);
        self.actions.push((operation, true));
    }

    /// An operation without a response may take effect any time after its call, so it is treated as
    /// ending last.
    fn is_linearizable(&self) -> bool {
        let done = |operation: usize| self.done[operation];
        let known = self.actions.iter().filter_map(|(operation, is_answer)| {
            let done = done(*operation)?;
            Some((*operation, if *is_answer { Action::Response(done) } else { Action::Call(done) }))
        });
        let open = (0..self.done.len())
            .filter(|operation| matches!(done(*operation), Some(Op::Added(_, None))));
        let open =
            open.filter_map(|operation| Some((operation, Action::Response(done(operation)?))));
        WGLChecker::<CounterSpec>::is_linearizable(History::from_actions(
            known.chain(open).collect(),
        ))
    }
}

/// Runs a client that adds and reads through one member.
async fn use_group(group: Group<Counter>, seen: Arc<Mutex<Trace>>, first: u64) {
    for number in first..first + 12 {
        let operation = seen.lock().unwrap().call();
        if number.is_multiple_of(3) {
            if let Ok(read) = group.query(total).await {
                seen.lock().unwrap().answer(operation, Op::Read(read));
            }
            continue;
        }
        match group.submit(&number).await {
            Ok(applied) => {
                let done = Op::Added(number, Some(applied.reply));
                seen.lock().unwrap().answer(operation, done);
            }
            // The command may have been applied, or may still be.
            Err(_) => seen.lock().unwrap().done[operation] = Some(Op::Added(number, None)),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_clients_see_is_linearizable_while_members_come_and_go() {
    let mut mesh = Mesh::new("history", 4).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in 0..4 {
        groups.push(mesh.open(index, &genesis).await);
    }
    let seen = Arc::new(Mutex::new(Trace::default()));
    let mut clients = tokio::task::JoinSet::new();
    for (first, group) in [100, 200, 300, 400].into_iter().zip(&groups) {
        clients.spawn(use_group(group.clone(), Arc::clone(&seen), first));
    }
    tokio::time::sleep(Duration::from_millis(300)).await;
    groups.pop().unwrap().shutdown().await;
    mesh.stop(3).await;
    mesh.start(3).await;
    let options = Options { expiry: Duration::from_secs(30), ..Options::default() };
    let again = Group::open(mesh.node(3), &genesis, Counter, options).await.unwrap();
    clients.spawn(use_group(again, Arc::clone(&seen), 500));
    let ended = async { while clients.join_next().await.is_some() {} };
    tokio::time::timeout(2 * TIMEOUT, ended).await.unwrap();

    let seen = seen.lock().unwrap().clone();
    assert!(seen.is_linearizable(), "{seen:?}");
    let reads = |(at, done): (usize, &Option<Op>)| match done {
        Some(Op::Read(read)) if *read > 0 => Some((at, *read)),
        _ => None,
    };
    // The checker detects a stale read.
    let (at, _) = seen.done.iter().enumerate().filter_map(reads).next_back().unwrap();
    let mut stale = seen;
    stale.done[at] = Some(Op::Read(0));
    assert!(!stale.is_linearizable());
}
