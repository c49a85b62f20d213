//! Simulates years of a club's ledger: machines fail permanently and are replaced by election,
//! disks are restored from old backups, keys are lost, and payments continue throughout.
//!
//! `AETHER_SEEDS` sets the number of runs, and `AETHER_SEED` replays one.

mod audit;
#[path = "../../../../consensus/tests/sim/checks.rs"]
#[expect(dead_code, reason = "not all are waited for here")]
pub(crate) mod checks;
#[path = "../../../../consensus/tests/sim/group.rs"]
#[expect(dead_code, reason = "nobody lies here")]
pub(crate) mod group;
#[path = "../../../../consensus/tests/sim/liar.rs"]
#[expect(dead_code, reason = "nobody lies here")]
pub(crate) mod liar;
#[path = "../../../../consensus/tests/sim/member.rs"]
pub(crate) mod member;
#[path = "../../../../consensus/tests/sim/packet.rs"]
pub(crate) mod packet;
#[path = "../../../../consensus/tests/sim/standing.rs"]
pub(crate) mod standing;

use std::{collections::BTreeSet, time::Duration};

use aether_core::Time;
use aether_sim::{Fault, Limits, NodeId, Runner, Scenario, Schedule, World};

use self::{
    audit::Audit,
    checks::watch,
    group::Cluster,
    member::{Member, commands, elect, replace},
};

/// The time allowed for convergence once faults have stopped.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The number of machines that fail, one at a time: four validators tolerate one failure.
const DEATHS: usize = 5;
const VALIDATORS: usize = 4;
/// The number of commands between two faults.
const WORKLOAD: usize = 60;

/// The club's machines.
struct Club {
    cluster: Cluster,
    next: u64,
    validators: BTreeSet<usize>,
    dead: BTreeSet<usize>,
}

impl Club {
    fn alive(&self) -> Vec<usize> {
        (0..VALIDATORS + DEATHS).filter(|node| !self.dead.contains(node)).collect()
    }

    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Submits assorted commands through running machines.
    fn work(&mut self, world: &mut World<Cluster>, most: usize) {
        for _ in 0..most {
            let node = NodeId(*world.draw().pick(&self.alive()).expect("some are alive"));
            let number = self.number();
            world.command(node, number);
            let pause = world.draw().duration(Duration::ZERO..=Duration::from_millis(300));
            world.run_for(pause);
        }
    }

    /// Waits until all remaining machines have all submitted commands.
    fn settle(&self, world: &mut World<Cluster>) {
        let alive = self.alive();
        world.eventually("all that are left have all", TIMEOUT, |world| {
            let all: Vec<&Member> = members(world, &alive).collect();
            all.len() == alive.len()
                && all.iter().all(|member| {
                    member.pool.is_empty()
                        && member.done == all[0].done
                        && member.chain.len() == all[0].chain.len()
                })
        });
    }

    /// Kills a validator permanently, and has the others elect a follower to replace it.
    fn lose_a_machine(&mut self, world: &mut World<Cluster>) {
        let validators: Vec<usize> = self.validators.iter().copied().collect();
        let lost = *world.draw().pick(&validators).expect("there are four");
        world.fault(Fault::Crash(NodeId(lost)));
        self.dead.insert(lost);
        self.validators.remove(&lost);
        self.work(world, WORKLOAD / 4);
        let spare = self.alive().into_iter().find(|node| !self.validators.contains(node));
        let new = spare.expect("there is one for each that dies");
        for voter in self.validators.clone().into_iter().chain([new]) {
            let vote = replace(self.number(), voter, (lost, new));
            world.command(NodeId(voter), vote);
            self.work(world, 1);
        }
        self.validators.insert(new);
    }

    /// Restores a validator's disk from a stale backup.
    fn restore_backup(&mut self, world: &mut World<Cluster>) {
        let validators: Vec<usize> = self.validators.iter().copied().collect();
        let node = NodeId(*world.draw().pick(&validators).expect("there are four"));
        // Wait until a quorum has recorded the machine's incarnation number. Before that, it has
        // cast no votes that a restore could lose.
        let is_known = |world: &World<Cluster>| {
            world.node(node).and_then(|it| it.honest()).is_some_and(|it| it.simplex.life().1)
        };
        world.eventually("an incarnation that others know", TIMEOUT, is_known);
        self.cluster.model.borrow_mut().forgetful = Some(node);
        world.fault(Fault::Copy(node));
        self.work(world, WORKLOAD);
        world.fault(Fault::Crash(node));
        world.fault(Fault::Restore { node, but: Vec::new() });
        self.work(world, WORKLOAD / 4);
        world.fault(Fault::Start { node, wiped: false });
        self.work(world, WORKLOAD / 4);
    }
}

fn members<'a>(world: &'a World<Cluster>, nodes: &'a [usize]) -> impl Iterator<Item = &'a Member> {
    nodes.iter().filter_map(|node| world.node(NodeId(*node))?.honest())
}

#[test]
fn a_ledger_is_kept_for_years_while_machines_die_and_are_replaced() {
    let test = "years::a_ledger_is_kept_for_years_while_machines_die_and_are_replaced";
    let names = ["an epoch ended", "voted after a crash"];
    let runner = Runner::new("aether-ledger", test).target("--test it");
    runner.seeds_up_to(3).sometimes(&names).run(|mut run| {
        let nodes = VALIDATORS + DEATHS;
        let limits = Limits {
            nodes: nodes..=nodes,
            heals: Time::from_millis(10_000),
            min_bandwidth: 1 << 20,
            schedules: vec![Schedule::Swizzle, Schedule::Churn { max_down: 1, wiped: 0.0 }],
            ..Limits::default()
        };
        let scenario = Scenario::draw(&mut run.draw, &limits);
        let cluster = Cluster::new(VALIDATORS, DEATHS);
        let mut world = World::new(run, scenario, cluster.clone());
        watch(&mut world, &cluster);
        let (validators, dead) = ((0..VALIDATORS).collect(), BTreeSet::new());
        let mut club = Club { cluster, next: 0, validators, dead };
        world.run_until(world.heals());
        for _ in 0..DEATHS {
            club.work(&mut world, WORKLOAD);
            club.lose_a_machine(&mut world);
            club.settle(&mut world);
            club.restore_backup(&mut world);
            club.settle(&mut world);
        }
        // All nodes have the same chain, as `watch` has checked.
        let alive = club.alive();
        let chain = &members(&world, &alive).next().expect("some are alive").chain;
        let mut audit = Audit::new();
        let all = chain.iter().flat_map(|stored| commands(&stored.block));
        all.filter(|command| *command < elect(0, [])).for_each(|command| audit.apply(command));
        audit.check();
        assert!(club.cluster.sent() > 0 && club.dead.len() == DEATHS);
        world.finish()
    });
}
