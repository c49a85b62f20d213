//! Entries that take longer to send than an election timeout.

use std::num::NonZeroU64;

use aether_mesh::Node;

use super::*;

const RATE: u64 = 100_000;
/// Ten seconds' worth of the leader's uplink, and five of a follower's.
const LEN: usize = 500_000;

fn bytes_sent(node: &Node) -> usize {
    let metrics = node.metrics().encode();
    let is_sent = |line: &&str| line.starts_with("libp2p_bandwidth") && line.contains("Outbound");
    let count = |line: &str| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap();
    metrics.lines().filter(is_sent).map(count).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_command_is_sent_once_and_causes_no_election() {
    let mut mesh = Mesh::new("raft-slow", 3).await;
    for index in 0..3 {
        stop(&mut mesh, index).await;
        mesh.start_with(index, |config| config.max_upload = NonZeroU64::new(RATE)).await;
    }
    let second = Duration::from_secs(1);
    let raft = Config { heartbeat: second / 2, election: 3 * second, ..Config::default() };
    let options = Options { raft, ..options() };
    let founder = RaftGroup::found(mesh.node(0), "values", 3, Values, options).await.unwrap();
    let ticket = founder.ticket(mesh.node(0)).await.unwrap();
    let join = |index| RaftGroup::join(mesh.node(index), &ticket, Values, options);
    let followers = try_join_all([1, 2].map(join)).await.unwrap();
    let before = until(&followers[0], "three voters", |it| it.membership.voters.len() == 3).await;

    followers[0].submit(&(0, "a".repeat(LEN))).await.unwrap();
    let next = followers[0].submit(&(1, "b".to_owned())).await.unwrap();
    assert_eq!(next.height, before.applied + 2);
    assert_eq!(founder.status().unwrap().term, before.term);
    let sent = bytes_sent(mesh.node(1));
    assert!((LEN..2 * LEN).contains(&sent), "{sent} bytes");
}
