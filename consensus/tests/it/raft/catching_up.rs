//! A member that has fallen behind the leader's log, and so needs a snapshot.

use super::*;

/// How a member comes to miss entries.
#[derive(Clone, Copy, PartialEq)]
enum Absence {
    Stopped,
    CutOff,
}

async fn a_command_gets_its_reply_after(name: &'static str, absence: Absence, index: usize) {
    let mesh = Mesh::new(name, index + 1).await;
    let raft = Config { retain: 0, ..Config::default() };
    let options = Options { raft, ..options() };
    let mut others = form(&mesh, index + 1, options).await;
    let mut member = others.pop().unwrap();
    assert_eq!(member.submit(&1).await.unwrap().reply, 1);
    let peers: Vec<_> = (0..index).map(|other| peer_id(&key(&mesh, other))).collect();
    match absence {
        Absence::Stopped => member.clone().shutdown().await,
        Absence::CutOff => {
            mesh.node(index).simulate_one_way_cut(&peers).await.unwrap();
            until(&member, "it has lost the leader", |status| status.leader.is_none()).await;
        }
    }
    // The leader keeps entries for a member until it has been silent for a while.
    for _ in 0..10 {
        others[0].submit(&1).await.unwrap();
        tokio::time::sleep(raft.election / 3).await;
    }
    if absence == Absence::Stopped {
        member = reopen(&mesh, index, options).await;
    }
    let (applied, restored) =
        tokio::join!(member.submit(&1), mesh.node(index).simulate_one_way_cut(&[]));
    restored.unwrap();
    assert_eq!(applied.unwrap().reply, 12);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_was_stopped_answers_its_first_command() {
    a_command_gets_its_reply_after("raft-stopped-voter", Absence::Stopped, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_that_was_stopped_answers_its_first_command() {
    a_command_gets_its_reply_after("raft-stopped-learner", Absence::Stopped, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_was_cut_off_answers_its_first_command() {
    a_command_gets_its_reply_after("raft-cut-voter", Absence::CutOff, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_that_was_cut_off_answers_its_first_command() {
    a_command_gets_its_reply_after("raft-cut-learner", Absence::CutOff, 3).await;
}
