//! Entries that take longer to send than an election timeout.

use std::num::NonZeroU64;

use aether_mesh::Node;

use super::*;

const RATE: u64 = 100_000;
/// Ten seconds' worth of an uplink.
const LEN: usize = 1_000_000;

fn bytes_sent(node: &Node) -> usize {
    let metrics = node.metrics().encode();
    let is_sent = |line: &&str| line.starts_with("libp2p_bandwidth") && line.contains("Outbound");
    let count = |line: &str| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap();
    metrics.lines().filter(is_sent).map(count).sum()
}

async fn slow_mesh(name: &'static str) -> Mesh {
    let mut mesh = Mesh::new(name, 3).await;
    for index in 0..3 {
        stop(&mut mesh, index).await;
        mesh.start_with(index, |config| config.max_upload = NonZeroU64::new(RATE)).await;
    }
    mesh
}

/// Returns the founder of a new group, and its two other voters.
async fn found(
    mesh: &Mesh,
    name: &str,
    timeout: Duration,
) -> (RaftGroup<Values>, Vec<RaftGroup<Values>>) {
    let second = Duration::from_secs(1);
    let raft = Config { heartbeat: second / 2, election: 3 * second, ..Config::default() };
    let options = Options { raft, timeout, ..options() };
    let founder = RaftGroup::found(mesh.node(0), name, 3, Values, options).await.unwrap();
    let ticket = founder.ticket(mesh.node(0)).await.unwrap();
    let join = |index| RaftGroup::join(mesh.node(index), &ticket, Values, options);
    let followers = try_join_all([1, 2].map(join)).await.unwrap();
    until(&followers[0], "three voters", |status| status.membership.voters.len() == 3).await;
    (founder, followers)
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_other_groups_do_not_wait_for_a_large_command() {
    let mesh = slow_mesh("raft-beside").await;
    let (busy, _followers) = found(&mesh, "busy", TIMEOUT).await;
    let (other, followers) = found(&mesh, "other", TIMEOUT).await;
    let before = bytes_sent(mesh.node(0));
    let _pending = busy.enqueue(&(0, "a".repeat(8 * LEN))).await.unwrap();
    for member in [&other, &followers[0], &other] {
        member.submit(&(0, "b".to_owned())).await.unwrap();
        busy.query(|_, _| ()).await.unwrap();
    }
    assert!(bytes_sent(mesh.node(0)) - before < 8 * LEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_command_is_sent_once_and_causes_no_election_and_no_timeout() {
    let mesh = slow_mesh("raft-slow").await;
    let (founder, followers) = found(&mesh, "values", Duration::from_secs(9)).await;
    let before = followers[0].status().unwrap();

    followers[0].submit(&(0, "a".repeat(LEN))).await.unwrap();
    let next = followers[0].submit(&(1, "b".to_owned())).await.unwrap();
    assert_eq!(next.height, before.applied + 2);
    assert_eq!(founder.status().unwrap().term, before.term);
    let sent = bytes_sent(mesh.node(1));
    assert!((LEN..2 * LEN).contains(&sent), "{sent} bytes");
    soon("a read", followers[1].query(|_, _| ())).await.unwrap();
    let sent = bytes_sent(mesh.node(0));
    assert!((LEN..2 * LEN).contains(&sent), "the leader has sent it back: {sent} bytes");
}
