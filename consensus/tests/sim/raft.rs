//! Raft groups that grow from one founder to three to five voters and up to two learners, while
//! networks, disks and nodes fail.

mod checks;
mod disk;
mod group;
mod member;

use std::time::Duration;

use aether_consensus::raft::proto::{Change, Config, Input, Role};
use aether_core::Time;
use aether_sim::{Fault, Limits, NodeId, Outcome, Run, Runner, Scenario, Schedule, World};

use self::{
    checks::{has_converged, survivors_agree, watch},
    group::{Cluster, Command},
};

const ELECTION: Duration = Duration::from_millis(300);

/// The counters that every test must hit.
const SOMETIMES: [&str; 10] = [
    "a follower committed an entry before its leader",
    "an entry was sent before its leader had synced it",
    "an entry was committed before its leader had synced it",
    "entries were overwritten",
    "a snapshot was installed",
    "a snapshot was not needed",
    "a follower served a read",
    "a follower was told to take over",
    "a voter was added",
    "sim: unsynced write lost",
];

/// The kind of membership disruption in a run. Removing or promoting a member at about the time a
/// disk is lost can cost any group its quorum, so no run has both.
#[derive(Clone, Copy, PartialEq)]
enum Trouble {
    None,
    Removals,
    LostDisks,
}

struct Trial {
    world: World<Cluster>,
    cluster: Cluster,
    /// The last serial number assigned to a proposal or a read.
    serial: u64,
}

impl Trial {
    fn new(mut run: Run) -> Self {
        let target = 3 + run.draw.below(3);
        let nodes = target + run.draw.below(3);
        let limits = Limits {
            nodes: nodes..=nodes,
            heals: Time::from_millis(15_000),
            max_latency: Duration::from_millis(40),
            max_jitter: Duration::from_millis(20),
            min_bandwidth: 1 << 20,
            schedules: vec![
                Schedule::Swizzle,
                Schedule::Partitions,
                Schedule::OneWayCuts,
                Schedule::Churn { max_down: nodes, wiped: 0.0 },
            ],
            ..Limits::default()
        };
        // Each member simulates its own sync latency: see `disk`.
        let sync = Duration::ZERO..=Duration::ZERO;
        let scenario = Scenario { sync, ..Scenario::draw(&mut run.draw, &limits) };
        let mut bytes = |choices: &[u64]| *run.draw.pick(choices).unwrap();
        let config = Config {
            heartbeat: ELECTION / 5,
            election: ELECTION,
            max_append: bytes(&[1, 200, 10_000]),
            max_inflight: bytes(&[300, 10_000]),
            max_uncommitted: bytes(&[500, 10_000]),
            retain: bytes(&[0, 300, 100_000]),
            max_retain: bytes(&[300, 100_000]),
        };
        let cluster = Cluster::new(config, nodes, target);
        let world = World::new(run, scenario, cluster.clone());
        Self { world, cluster, serial: 0 }
    }

    fn any_node(&mut self) -> NodeId {
        let nodes = self.world.ids().len();
        NodeId(self.world.draw().below(nodes))
    }

    /// Picks a node, with a preference for leaders.
    fn victim(&mut self) -> NodeId {
        let leader = self.world.nodes().find(|(_, it)| it.raft.role() == Role::Leader);
        let leader = leader.map(|(node, _)| node).filter(|_| self.world.draw().chance(0.6));
        leader.unwrap_or_else(|| self.any_node())
    }

    fn use_group(&mut self, node: NodeId) {
        self.serial += 1;
        self.world.command(node, Command::Propose(self.serial));
        let reader = self.any_node();
        self.world.command(reader, Command::Raft(Input::Read(self.serial)));
    }

    /// Does something rare.
    fn disturb(&mut self, trouble: Trouble) {
        let (node, other) = (self.victim(), self.any_node());
        let pause = self.world.draw().duration(Duration::ZERO..=4 * ELECTION);
        let later = (self.world.now() + pause).min(self.world.heals());
        let change = |change| Command::Raft(Input::Change(change));
        match self.world.draw().below(8) {
            0 => _ = self.world.command(node, change(Change::Transfer(self.cluster.id(other)))),
            1 => _ = self.world.command(node, Command::Raft(Input::StepDown)),
            2 => _ = self.world.command(node, Command::Stall(pause)),
            3 => {
                self.world.fault(Fault::Crash(node));
                self.world.fault_at(later, Fault::Start { node, wiped: false });
            }
            4 => {
                self.world.fault(Fault::Clog(node));
                self.world.fault_at(later, Fault::Unclog(node));
            }
            5 => self.world.fault(Fault::Copy(node)),
            _ if trouble == Trouble::Removals => {
                let id = self.cluster.id(node);
                self.cluster.history.borrow_mut().unwanted.insert(id);
                for repeat in 0..4 {
                    let at = (self.world.now() + repeat * ELECTION / 2).min(self.world.heals());
                    self.world.command_at(at, other, change(Change::Remove(id)));
                }
            }
            _ if trouble == Trouble::LostDisks && self.cluster.can_spare_one() => {
                let wiped = self.world.draw().chance(0.5);
                self.reincarnate(node, wiped);
            }
            _ => {}
        }
    }

    /// Restarts a node as a new replica, with an empty disk or its last backup.
    fn reincarnate(&mut self, node: NodeId, wiped: bool) {
        self.world.fault(Fault::Crash(node));
        self.world.fault(Fault::Restore { node, but: Vec::new() });
        self.cluster.reincarnate(node);
        self.world.fault(Fault::Start { node, wiped });
    }

    /// Lets a little time pass, then has the removed nodes join again.
    fn pause(&mut self) {
        let pause = self.world.draw().duration(Duration::ZERO..=ELECTION / 3);
        self.world.run_for(pause);
        let removed = self.world.nodes().filter(|(_, member)| member.is_removed);
        for node in removed.map(|(node, _)| node).collect::<Vec<_>>() {
            self.reincarnate(node, true);
        }
    }

    /// Breaks what Raft assumes: state machines miscount, and disks go back unnoticed.
    fn run_broken(mut self) -> Outcome {
        let miscounts = self.world.draw().chance(0.5);
        while self.world.now() < self.world.heals() {
            let node = self.any_node();
            self.use_group(node);
            match self.world.draw().below(60) {
                0 if miscounts => _ = self.world.command(node, Command::Miscount),
                0..3 if !miscounts => {
                    self.world.fault(Fault::Crash(node));
                    self.world.fault(Fault::Restore { node, but: Vec::new() });
                    self.world.fault(Fault::Start { node, wiped: false });
                }
                3..9 => self.world.fault(Fault::Copy(node)),
                9..15 => self.disturb(Trouble::None),
                _ => {}
            }
            self.pause();
        }
        self.world.run_for(30 * ELECTION);
        self.world.eventually("those that differ halt", 30 * ELECTION, survivors_agree);
        self.world.finish()
    }

    fn run(mut self, trouble: Trouble) -> Outcome {
        watch(&mut self.world, &self.cluster);
        let rate = *self.world.draw().pick(&[0.03, 0.1, 0.3]).unwrap();
        while self.world.now() < self.world.heals() {
            let node = self.any_node();
            self.use_group(node);
            if self.world.draw().chance(rate) {
                self.disturb(trouble);
            }
            self.pause();
        }
        // Wait for disk stalls to end and the last removals to take effect.
        while self.world.now() < self.world.heals() + 20 * ELECTION {
            self.pause();
        }
        let (cluster, within) = (self.cluster.clone(), 20 * ELECTION);
        self.world.eventually("all converge", within, |world| has_converged(world, &cluster));
        let node = self.any_node();
        self.use_group(node);
        self.world.eventually("the group works", within, |world| {
            let history = cluster.history.borrow();
            let is_served = history.served == self.serial && history.proposed == self.serial;
            is_served && has_converged(world, &cluster)
        });
        self.world.finish()
    }
}

fn search(test: &str, trouble: Trouble, sometimes: &[&'static str]) {
    Runner::new("aether-mesh-consensus", &format!("raft::{test}"))
        .seeds_up_to(40)
        .sometimes(&[&SOMETIMES, sometimes].concat())
        .run(|run| Trial::new(run).run(trouble));
}

#[test]
fn a_group_agrees_though_everything_fails() {
    search("a_group_agrees_though_everything_fails", Trouble::None, &[]);
}

#[test]
fn a_group_agrees_though_members_leave_and_return() {
    let names = ["a voter was removed", "a replica stopped"];
    search("a_group_agrees_though_members_leave_and_return", Trouble::Removals, &names);
}

#[test]
fn a_group_agrees_though_disks_are_wiped_or_restored() {
    let names =
        ["a voter was removed", "sim: restart with a wiped disk", "sim: disk restored from a copy"];
    search("a_group_agrees_though_disks_are_wiped_or_restored", Trouble::LostDisks, &names);
}

#[test]
fn replicas_that_differ_halt() {
    Runner::new("aether-mesh-consensus", "raft::replicas_that_differ_halt")
        .seeds_up_to(40)
        .sometimes(&["a log differed", "a state differed"])
        .run(|run| Trial::new(run).run_broken());
}
