use aether_core::SecretKey;
use aether_node_api::{kv::STORE, overview::OverviewPath, replication::ReplicaCondition};
use aether_node_frame::{
    findings::problem,
    replication::{Subject, Verdict, readers},
};

use super::*;

fn mesh(count: usize) -> Vec<Observed> {
    let node = |number| OverviewNode {
        peer: PeerId::random(),
        name: format!("node{number}"),
        is_self: number == 1,
        state: State::Live,
        answer: Answer::Ok,
        note: None,
        answered: None,
        stale: false,
        version: None,
        uptime_seconds: None,
        cpu: None,
        memory_bytes: None,
        disk_free_bytes: None,
        leads: Vec::new(),
    };
    let observed = |node| Observed { node, findings: Vec::new(), unanswered: Duration::ZERO };
    (1..=count).map(node).map(observed).collect()
}

fn finding(about: &str, says: &str) -> Finding {
    problem(about, says, None)
}

fn texts(all: &[Observed], links: &[OverviewLink]) -> Vec<String> {
    let found = problems(all[0].node.peer, all, links).into_iter();
    found
        .map(|problem| format!("{:?} {} {}", problem.severity, problem.nodes.len(), problem.says))
        .collect()
}

#[test]
fn like_findings_are_one_problem_and_the_worst_comes_first() {
    let mut all = mesh(9);
    all[0].findings = vec![Finding { hinders: false, ..finding("disk", "9 GiB free") }];
    assert!(texts(&all, &[]).is_empty());
    all[0].findings = vec![finding("queue", "1: 5 waiting"), finding("queue", "2: 5 waiting")];
    all[1].findings = vec![finding("queue", "1: 7 waiting")];
    all[2].findings = vec![finding("disk", "the disk is full: 3.00 MiB free")];
    all[3].findings =
        vec![Finding { critical: true, ..finding("disk", "the disk is full: 0 B free") }];
    all[3].node.answer = Answer::Refused;
    all[4..].iter_mut().for_each(|one| one.node.state = State::Dead);
    assert_eq!(
        texts(&all, &[]),
        [
            "Critical 2 the disk is full: 3.00 MiB free",
            "Warning 5 node5, node6, node7 and 2 more are down, or cut off from this node",
            "Warning 2 1: 5 waiting",
            "Warning 1 2: 5 waiting",
            "Notice 1 node4 doesn't let this node see it",
        ]
    );
}

#[test]
fn the_findings_of_a_node_that_has_fallen_silent_are_dropped() {
    let mut all = mesh(2);
    all[1].findings = vec![finding("queue", "mail: paused")];
    assert_eq!(texts(&all, &[]), ["Warning 1 mail: paused"]);
    all[1].node.answer = Answer::Silent;
    assert!(texts(&all, &[]).is_empty());
}

#[test]
fn a_users_words_make_no_finding_critical() {
    let mut all = mesh(1);
    all[0].findings = vec![finding("queue", "halted: paused")];
    assert_eq!(texts(&all, &[]), ["Warning 1 halted: paused"]);
}

#[test]
fn a_cut_names_its_direction_and_explains_a_silence() {
    let mut all = mesh(3);
    all[1].node.answer = Answer::Silent;
    all[1].unanswered = PATIENCE;
    assert_eq!(texts(&all, &[]), ["Notice 1 node2 is up, but doesn't answer this node"]);
    let links = [[0, 1], [1, 2]].map(|[a, b]| OverviewLink {
        a: all[a].node.peer,
        b: all[b].node.peer,
        path: OverviewPath::Direct,
        round_trip_ms: None,
        deaf: Some(all[1].node.peer),
    });
    let expected = "Warning 3 cut one way: node2 no longer hears node1 and node3";
    assert_eq!(texts(&all, &links), [expected]);
}

#[test]
fn advice_has_names_but_its_commands_keep_peer_ids() {
    let mut all = mesh(2);
    let peer = all[1].node.peer;
    let advice = Some(format!("start {peer}, or run `join --replace {peer}`"));
    all[0].findings = vec![Finding { advice, ..finding("store", "works") }];
    let shown = problems(peer, &all, &[]).remove(0).advice.unwrap();
    assert_eq!(shown, format!("start node2, or run `join --replace {peer}`"));
}

#[test]
fn other_nodes_cannot_grow_the_list_without_bound() {
    let mut all = mesh(5);
    for one in &mut all {
        let long = |number| format!("{}-{number} {}", one.node.name, "x".repeat(2 * MAX_TEXT));
        one.findings = (0..99).map(|number| finding("x", &long(number))).collect();
    }
    all[4].node.state = State::Suspect;
    let found = problems(all[0].node.peer, &all, &[]);
    assert_eq!(found.len(), MAX_PROBLEMS + 1);
    assert!(found.iter().all(|problem| problem.says.len() <= MAX_TEXT));
}

#[test]
fn a_replicas_findings_are_merged_by_type_and_not_by_words() {
    let mut all = mesh(4);
    let me = SecretKey::from_bytes([1; 32]).public();
    for (one, (name, condition, words)) in all.iter_mut().zip([
        ("a", ReplicaCondition::NoQuorum, "these words"),
        ("a", ReplicaCondition::NoQuorum, "other words"),
        ("a", ReplicaCondition::Stalled, "these words"),
        ("b", ReplicaCondition::NoQuorum, "these words"),
    ]) {
        let subject = Subject { kind: &STORE, name, me };
        one.findings = readers::findings(&subject.report(Verdict::new(condition, words)));
    }
    let nodes: Vec<_> = merged(&all).into_iter().map(|problem| problem.nodes).collect();
    let [a, b, c, d] = [0, 1, 2, 3].map(|at| all[at].node.peer);
    assert_eq!(nodes, [vec![a, b], vec![c], vec![d]]);
}
