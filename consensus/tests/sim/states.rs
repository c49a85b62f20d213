//! Runs that lead members through each row of their table of states.

use std::time::Duration;

use aether_consensus::proto::{comparison::Halt, member::Anchor};
use aether_light::{Checkpoint, Header};
use aether_sim::{Fault, Limits, NodeId, Run, Scenario, World};

use crate::{
    HOUR,
    checks::{has_converged, watch},
    group::Cluster,
    limits,
    member::Member,
    runner,
    standing::Order,
};

/// Longer than a member waits for those that it expects.
const LONG: Duration = Duration::from_secs(20);
const FIRST: NodeId = NodeId(0);
const SECOND: NodeId = NodeId(1);

/// A group that has a block, and no faults but those that the test adds.
struct Stage {
    world: World<Cluster>,
    cluster: Cluster,
    commands: u64,
}

impl Stage {
    fn new(mut run: Run, validators: usize, followers: usize) -> Self {
        let quiet = Limits { schedules: Vec::new(), ..limits(validators + followers) };
        let scenario = Scenario::draw(&mut run.draw, &quiet);
        let cluster = Cluster::new(validators, followers);
        let mut world = World::new(run, scenario, cluster.clone());
        watch(&mut world, &cluster);
        world.run_until(world.heals());
        let mut stage = Self { world, cluster, commands: 0 };
        // Each node says something, so that it is remembered.
        (0..validators + followers).for_each(|node| stage.submit(NodeId(node)));
        stage.settle();
        stage
    }

    fn member(&self, node: NodeId) -> &Member {
        self.world.node(node).and_then(|node| node.honest()).unwrap()
    }

    fn state(&self, node: NodeId) -> &'static str {
        self.member(node).standing.state_name()
    }

    fn submit(&mut self, node: NodeId) {
        self.commands += 1;
        self.world.command(node, self.commands);
        self.world.run_for(LONG);
    }

    fn order(&mut self, node: NodeId, order: Order) {
        self.world.command(node, order.command());
        self.world.run_for(LONG);
    }

    fn settle(&mut self) {
        self.submit(FIRST);
        self.world.eventually("all have all", HOUR, |world| has_converged(world, &self.cluster));
        self.world.run_for(LONG);
    }

    fn start(&mut self, node: NodeId) {
        self.world.fault(Fault::Start { node, wiped: false });
    }

    fn restart(&mut self, node: NodeId) {
        self.world.fault(Fault::Crash(node));
        self.start(node);
        self.world.run_for(LONG);
    }

    /// Stops all nodes, and starts the first alone on the disk that was copied.
    fn roll_back(&mut self, is_copy: bool) {
        self.cluster.model.borrow_mut().forgetful = Some(FIRST);
        self.cluster.model.borrow_mut().is_copy = is_copy;
        let nodes: Vec<_> = self.world.ids().collect();
        nodes.into_iter().for_each(|node| self.world.fault(Fault::Crash(node)));
        self.world.fault(Fault::Restore { node: FIRST, but: Vec::new() });
        self.start(FIRST);
    }

    /// Rolls back a snapshot of the first node's disk, which lacks one command.
    fn lose_a_command(&mut self) {
        self.world.fault(Fault::Copy(FIRST));
        self.settle();
        self.roll_back(false);
    }

    fn provoke(&self, halt: Halt) {
        self.cluster.model.borrow_mut().provoked = Some(halt);
    }
}

#[test]
fn a_validator_votes_only_from_its_anchor_on() {
    let cases = [
        (false, ["start to Active", "start to Anchoring", "Anchoring to Active"]),
        (true, ["start to Waiting", "Waiting to Admitted", "Admitted to Active"]),
    ];
    for (wiped, rows) in cases {
        runner("a_validator_votes_only_from_its_anchor_on").sometimes(&rows).run(|run| {
            let mut stage = Stage::new(run, 4, 0);
            let anchor = Anchor { height: stage.member(FIRST).height() + 2, ..Anchor::default() };
            stage.cluster.model.borrow_mut().anchors.insert(SECOND, anchor);
            stage.cluster.model.borrow_mut().forgetful = wiped.then_some(SECOND);
            stage.world.fault(Fault::Crash(SECOND));
            stage.world.fault(Fault::Start { node: SECOND, wiped });
            stage.world.run_for(LONG);
            stage.order(SECOND, Order::Admit);
            assert_eq!(stage.state(SECOND), if wiped { "Waiting" } else { "Anchoring" });
            assert!(!stage.member(SECOND).report().has_memory);
            (0..2).for_each(|_| stage.settle());
            assert_eq!(stage.state(SECOND), "Active");
            assert!(stage.member(SECOND).simplex.is_voting());
            stage.world.finish()
        });
    }
}

#[test]
fn a_block_against_the_anchor_halts_a_member_for_good() {
    let rows = ["any to Halted", "start to Halted"];
    runner("a_block_against_the_anchor_halts_a_member_for_good").sometimes(&rows).run(|run| {
        let mut stage = Stage::new(run, 1, 1);
        stage.world.fault(Fault::Crash(SECOND));
        stage.submit(FIRST);
        let validator = stage.member(FIRST);
        let other = Header { view: u64::MAX, ..validator.header_at(validator.height()) };
        let checkpoint = Checkpoint::new(&validator.config.group, &[], &other);
        let anchor = Anchor { height: other.height, checkpoint };
        stage.cluster.model.borrow_mut().anchors.insert(SECOND, anchor);
        stage.provoke(Halt::Fork);
        stage.start(SECOND);
        stage.submit(FIRST);
        for _ in 0..2 {
            assert_eq!(stage.member(SECOND).standing.spoiled(), Some(Halt::Fork));
            assert!(stage.member(SECOND).height() < other.height);
            stage.restart(SECOND);
        }
        stage.world.finish()
    });
}

#[test]
fn a_lone_validator_on_a_copy_signs_no_second_history() {
    let names = ["a copy was the latest", "a forgotten vote was shown", "the operator admitted it"];
    runner("a_lone_validator_on_a_copy_signs_no_second_history").sometimes(&names).run(
        |mut run| {
            let followers = 1 + run.draw.below(3);
            let mut stage = Stage::new(run, 1, followers);
            stage.world.fault(Fault::Copy(FIRST));
            let is_old = stage.world.draw().chance(0.5);
            if is_old {
                stage.settle();
            }
            stage.roll_back(true);
            stage.submit(FIRST);
            // It doesn't trust the copy for having run on it.
            stage.restart(FIRST);
            for node in (1..=followers).map(NodeId) {
                assert_eq!(stage.state(FIRST), "Waiting");
                stage.start(node);
                stage.world.run_for(LONG);
            }
            if is_old {
                stage.order(FIRST, Order::Admit);
            }
            stage.settle();
            stage.world.finish()
        },
    );
}

#[test]
fn an_admitted_copy_forgets_the_followers_that_are_gone() {
    runner("an_admitted_copy_forgets_the_followers_that_are_gone").run(|run| {
        let mut stage = Stage::new(run, 1, 1);
        stage.world.fault(Fault::Copy(FIRST));
        stage.roll_back(true);
        stage.world.run_for(LONG);
        stage.order(FIRST, Order::Admit);
        // The folder gets another identity again.
        stage.cluster.model.borrow_mut().is_copy = false;
        stage.restart(FIRST);
        assert_eq!(stage.state(FIRST), "Active");
        stage.world.finish()
    });
}

#[test]
fn a_lone_validator_on_a_disk_snapshot_learns_of_its_loss_from_a_follower() {
    for (is_late, row) in [(false, "start to Waiting"), (true, "any to Waiting")] {
        let name = "a_lone_validator_on_a_disk_snapshot_learns_of_its_loss_from_a_follower";
        runner(name).sometimes(&[row, "Waiting to Active"]).run(|run| {
            let mut stage = Stage::new(run, 1, 1);
            stage.lose_a_command();
            if is_late {
                stage.world.run_for(LONG);
                assert_eq!(stage.state(FIRST), "Active");
                stage.start(SECOND);
                stage.order(FIRST, Order::Compare);
            } else {
                stage.start(SECOND);
            }
            stage.submit(FIRST);
            let Member { standing, simplex, ask_at, .. } = stage.member(FIRST);
            assert!(standing.is_stranded(*ask_at, simplex, simplex.tip().height, true, false));
            stage.order(FIRST, Order::Admit);
            stage.settle();
            stage.world.finish()
        });
    }
}

#[test]
fn a_second_history_halts_a_member_that_meets_it() {
    for (commands, finder) in [(1, FIRST), (5, SECOND)] {
        runner("a_second_history_halts_a_member_that_meets_it").run(|run| {
            let mut stage = Stage::new(run, 1, 1);
            stage.lose_a_command();
            stage.provoke(Halt::Fork);
            (0..commands).for_each(|_| stage.submit(FIRST));
            stage.start(SECOND);
            // Only reports show a history of the same length. A longer one is fetched.
            match finder {
                FIRST => stage.order(SECOND, Order::Compare),
                _ => stage.submit(FIRST),
            }
            assert_eq!(stage.member(finder).standing.halt(), Some(Halt::Fork));
            stage.world.finish()
        });
    }
}

#[test]
fn a_twin_or_a_failure_halts_a_validator_until_its_restart() {
    for (order, halt) in [(Order::Twin, Halt::DuplicateKey), (Order::Fail, Halt::Failure)] {
        runner("a_twin_or_a_failure_halts_a_validator_until_its_restart").run(|run| {
            let mut stage = Stage::new(run, 4, 0);
            stage.provoke(halt);
            stage.order(SECOND, order);
            stage.submit(FIRST);
            // The first reason stays.
            stage.order(SECOND, Order::Fail);
            assert_eq!(stage.member(SECOND).standing.halt(), Some(halt));
            assert_eq!(stage.member(SECOND).standing.spoiled(), None);
            stage.restart(SECOND);
            stage.settle();
            assert!(stage.member(SECOND).simplex.is_voting());
            stage.world.finish()
        });
    }
}

#[test]
fn a_state_is_disputed_while_no_quorum_shares_it() {
    let cases = [(1, 1, "a dispute began"), (2, 4, "a dispute ended")];
    for (corrupt, disputed, name) in cases {
        runner("a_state_is_disputed_while_no_quorum_shares_it").sometimes(&[name]).run(|run| {
            let mut stage = Stage::new(run, 4, 0);
            let count_disputed = |stage: &mut Stage| {
                (0..4).for_each(|node| stage.order(NodeId(node), Order::Compare));
                let spoiled = (0..4).map(|node| stage.member(NodeId(node)).standing.spoiled());
                spoiled.filter(|halt| *halt == Some(Halt::Diverged)).count()
            };
            (0..corrupt).for_each(|node| stage.order(NodeId(node), Order::Corrupt));
            assert_eq!(count_disputed(&mut stage), disputed);
            (0..corrupt).for_each(|node| stage.restart(NodeId(node)));
            assert_eq!(count_disputed(&mut stage), 0);
            stage.settle();
            stage.world.finish()
        });
    }
}
