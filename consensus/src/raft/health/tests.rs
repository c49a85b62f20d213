use std::sync::Arc;

use super::{MemberState::*, *};
use crate::raft::{
    proto::{Membership, Vitals},
    report::Follower,
};

fn key(node: u8) -> PublicKey {
    PublicKey::from_bytes([node; 32])
}

fn id(node: u8) -> ReplicaId {
    ReplicaId { node: key(node), incarnation: 1 }
}

/// The survey results of a healthy group with a target of three voters, led by node 0.
struct Group(BTreeMap<PublicKey, Finding>);

impl Group {
    fn new(voters: &[u8], learners: &[u8]) -> Self {
        let ids = |nodes: &[u8]| nodes.iter().map(|node| id(*node)).collect();
        let membership =
            Arc::new(Membership { voters: ids(voters), learners: ids(learners), target: 3 });
        let follower = |id| Follower { id, matched: 10, is_active: true, is_current: true };
        let followers: Vec<_> = membership.members().skip(1).copied().map(follower).collect();
        let report = |replica: &ReplicaId| Report {
            replica: *replica,
            is_running: true,
            is_writable: true,
            term: 2,
            leader: Some(id(0)),
            last: LogId { term: 2, index: 10 },
            commit: 10,
            membership: Arc::clone(&membership),
            followers: if *replica == id(0) { followers.clone() } else { Vec::new() },
            vitals: None,
        };
        let copy = |id| Finding::Copy { predecessors: Vec::new(), report: Some(report(id)) };
        Self(membership.members().map(|id| (id.node, copy(id))).collect())
    }

    fn found(mut self, node: u8, finding: Finding) -> Self {
        self.0.insert(key(node), finding);
        self
    }

    fn reporting(mut self, node: u8, change: impl FnOnce(&mut Report)) -> Self {
        match self.0.get_mut(&key(node)) {
            Some(Finding::Copy { report: Some(report), .. }) => change(report),
            other => panic!("node {node} has no report: {other:?}"),
        }
        self
    }

    fn health(&self) -> Health {
        Health::judge(&self.0)
    }
}

fn three() -> Group {
    Group::new(&[0, 1, 2], &[])
}

fn stoppable(health: &Health) -> Vec<u8> {
    let nodes = health.members.iter().map(|member| member.id.node);
    nodes.filter(|node| health.may_stop(node)).map(|node| node.as_bytes()[0]).collect()
}

#[test]
fn any_one_of_three_current_voters_may_stop() {
    let health = three().health();
    assert!(health.is_available() && health.has_joined(&key(2)));
    assert_eq!((health.spare(), stoppable(&health)), (1, vec![0, 1, 2]));
}

#[test]
fn a_voter_that_is_not_current_is_the_only_one_that_may_stop() {
    let cases = [
        // In these cases, the leader still considers node 2 active.
        (three().found(2, Finding::Down), Down),
        (three().found(2, Finding::NoCopy), NoCopy),
        (three().found(2, Finding::NameConflict), NoCopy),
        (three().reporting(2, |report| report.replica.incarnation = 3), NoCopy),
        (three().reporting(2, |report| report.is_running = false), Stopped),
        (three().reporting(2, |report| report.is_writable = false), DiskFull),
        (three().reporting(0, |report| report.followers[1].is_current = false), Behind),
        (three().reporting(0, |report| report.followers[1].is_active = false), NoLeader),
    ];
    for (group, state) in cases {
        let health = group.health();
        assert_eq!(health.members[2].state, state);
        assert!(health.is_available() && !health.has_joined(&key(2)), "{state:?}");
        assert_eq!((health.spare(), stoppable(&health)), (0, vec![2]), "{state:?}");
    }
}

#[test]
fn a_leader_without_a_majority_or_of_an_earlier_term_serves_nobody() {
    let alone = three().found(1, Finding::Down).found(2, Finding::NoCopy).health();
    assert!(!alone.is_available() && !alone.has_majority() && stoppable(&alone).is_empty());
    let deposed = three().reporting(1, |report| (report.term, report.leader) = (3, None)).health();
    assert!(!deposed.is_available() && deposed.has_majority());
}

#[test]
fn a_leader_that_only_others_hear_is_unreachable_until_they_give_up_on_it() {
    let group = three().found(0, Finding::Down).reporting(1, |report| report.leader = None);
    let health = group.health();
    let states: Vec<_> = health.members.iter().map(|member| member.state).collect();
    assert_eq!((health.unreachable_leader, states), (Some(key(0)), vec![Down, NoLeader, Unknown]));
    assert!(!health.is_available() && !health.has_joined(&key(2)));
    let health = group.reporting(2, |report| report.leader = None).health();
    assert_eq!((health.unreachable_leader, health.members[2].state), (None, NoLeader));
}

#[test]
fn a_learner_may_not_stop_if_its_promotion_would_halt_the_group() {
    assert_eq!(stoppable(&Group::new(&[0], &[1]).health()), [0_u8; 0]);
    assert_eq!(stoppable(&Group::new(&[0, 1], &[2]).health()), [2]);
    let full = Group::new(&[0, 1, 2], &[3]).found(2, Finding::Down).health();
    assert_eq!(stoppable(&full), [2, 3]);
}

#[test]
fn a_node_has_not_joined_while_it_is_due_for_promotion_or_its_former_self_votes() {
    assert!(!Group::new(&[0, 1], &[2]).health().has_joined(&key(2)));
    assert!(Group::new(&[0, 1, 2], &[3]).health().has_joined(&key(3)));
    let reborn = ReplicaId { incarnation: 3, ..id(2) };
    let group = three().reporting(2, |report| report.replica = reborn).reporting(0, |report| {
        Arc::make_mut(&mut report.membership).learners.insert(reborn);
        report.followers.push(Follower { id: reborn, ..report.followers[0] });
    });
    let health = group.health();
    assert_eq!((health.members[2].state, health.members[3].state), (NoCopy, Current));
    assert!(!health.has_joined(&key(2)));
}

#[test]
fn a_live_voter_may_be_removed_beside_a_dead_one_only_for_a_learner() {
    let short = three().found(2, Finding::Down).health();
    assert!(short.may_remove(&key(2)) && !short.may_remove(&key(1)));
    let with_learner = Group::new(&[0, 1, 2], &[3]).found(2, Finding::Down).health();
    assert!(with_learner.may_remove(&key(1)));
}

#[test]
fn the_best_copy_has_the_latest_term_before_the_longest_log() {
    let group = three().found(0, Finding::Down);
    assert_eq!(group.health().best_copy(&key(1)), Some(key(1)));
    let group = group.reporting(1, |report| report.last = LogId { term: 1, index: 99 });
    assert_eq!(group.health().best_copy(&key(1)), Some(key(2)));
}

#[test]
fn a_leader_may_not_stop_while_its_followers_cannot_reach_each_other() {
    let missing = |node| Some(Vitals { unreachable: [key(node)].into(), ..Vitals::default() });
    let group = three().reporting(1, |report| report.vitals = missing(2));
    assert_eq!(stoppable(&group.health()), [0, 1, 2]);
    let health = group.reporting(2, |report| report.vitals = missing(1)).health();
    assert_eq!(health.concerns, [Concern::Cut(key(1), key(2))]);
    assert_eq!(stoppable(&health), [1, 2]);
    let slow = three().reporting(0, |report| report.vitals = missing(1));
    assert!(slow.reporting(1, |report| report.vitals = missing(0)).health().concerns.is_empty());
}

#[test]
fn halts_and_wrong_times_are_named() {
    let halt = Halt::StateDiffers { peer: key(0), index: 9 };
    let hour = std::time::Duration::from_secs(3600);
    let cases = [
        (Vitals { halt: Some(halt), ..Vitals::default() }, Concern::Halted(key(0), halt)),
        (Vitals { skew: -9000, ..Vitals::default() }, Concern::Clock { node: key(0), skew: -9000 }),
        (Vitals { ahead: 3_600_000, ..Vitals::default() }, Concern::TimeAhead(hour)),
    ];
    for (vitals, concern) in cases {
        let is_sound = vitals.halt.is_none();
        let health = three().reporting(0, |report| report.vitals = Some(vitals)).health();
        assert_eq!(health.concerns, [concern]);
        assert_eq!(health.best_copy(&key(0)) == Some(key(0)), is_sound);
    }
}

#[test]
fn room_is_lacking_if_a_full_disk_is_needed_for_a_majority() {
    for voters in 1..=5_u8 {
        for (full, down) in
            (0..=voters).flat_map(|full| (0..=voters - full).map(move |down| (full, down)))
        {
            let Group(mut findings) = Group::new(&Vec::from_iter(0..voters), &[]);
            let members = findings[&key(0)].report().unwrap().membership.clone();
            for finding in findings.values_mut().take(full.into()) {
                if let Finding::Copy { report: Some(report), .. } = finding {
                    report.is_writable = false;
                }
            }
            findings.extend((full..full + down).map(|node| (key(node), Finding::Down)));
            assert_eq!(lacks_room(&findings, &members), full > 0 && 2 * (full + down) >= voters);
        }
    }
}
