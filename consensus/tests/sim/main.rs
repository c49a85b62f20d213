//! Simulated groups with faulty networks, crashes, lost logs, clock skew and Byzantine validators.
//!
//! Run with `cargo test --release -p aether-mesh-consensus --test sim`. `AETHER_SEEDS` and
//! `AETHER_SECONDS` set how long it runs, and `AETHER_SEED` replays one run.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod checks;
mod group;
mod liar;
mod member;
mod packet;
mod raft;
mod standing;
mod states;

use std::time::Duration;

use aether_core::Time;
use aether_sim::{Fault, Limits, NodeId, Run, Runner, Scenario, Schedule, World};

use self::{
    checks::{has_converged, watch},
    group::Cluster,
    liar::Kind,
    member::{elect, replace},
};

const HOUR: Duration = Duration::from_secs(3600);

/// Submits commands until all faults have healed, and once more afterwards.
fn submit(world: &mut World<Cluster>) {
    let mut next = 0;
    while world.now() < world.heals() {
        let pause = world.draw().duration(Duration::ZERO..=Duration::from_secs(2));
        world.run_for(pause);
        for _ in 0..=world.draw().below(5) {
            command(world, &mut next);
        }
    }
    for _ in 0..5 {
        command(world, &mut next);
    }
}

fn command(world: &mut World<Cluster>, next: &mut u64) {
    let ids: Vec<NodeId> = world.ids().collect();
    let node = *world.draw().pick(&ids).expect("there are nodes");
    *next += 1;
    world.command(node, *next);
}

/// Erases a node's log, or rolls it back to when its peers last recorded its incarnation.
fn lose_log(world: &mut World<Cluster>, node: NodeId) {
    let incarnation = |world: &World<Cluster>| {
        let (number, is_known) = world.node(node)?.honest()?.simplex.life();
        is_known.then_some(number)
    };
    world.fault(Fault::Copy(node));
    let before = incarnation(world);
    let wiped = world.draw().chance(0.5);
    let mut next = 1_000_000;
    while world.now() < world.heals() {
        world.run_for(Duration::from_millis(50));
        if world.draw().chance(0.1) {
            command(world, &mut next);
        }
        if before.is_some() && incarnation(world) > before && world.draw().chance(0.02) {
            world.fault(Fault::Crash(node));
            if !wiped {
                let but = if world.draw().chance(0.5) { b"chain".to_vec() } else { Vec::new() };
                world.fault(Fault::Restore { node, but });
            }
            let later = world.draw().duration(Duration::ZERO..=Duration::from_secs(3));
            let mut at = world.now() + later;
            world.fault_at(at, Fault::Start { node, wiped });
            // The node may restart repeatedly before it receives any message.
            for _ in 0..world.draw().below(4) {
                at = at + world.draw().duration(Duration::ZERO..=Duration::from_millis(100));
                world.fault_at(at, Fault::Crash(node));
                world.fault_at(at, Fault::Start { node, wiped: false });
            }
            return;
        }
    }
}

fn limits(nodes: usize) -> Limits {
    Limits {
        nodes: nodes..=nodes,
        heals: Time::from_millis(20_000),
        min_bandwidth: 1 << 20,
        schedules: vec![
            Schedule::Swizzle,
            Schedule::Partitions,
            Schedule::OneWayCuts,
            Schedule::Churn { max_down: nodes, wiped: 0.0 },
        ],
        ..Limits::default()
    }
}

/// Picks the number of validators, and how many of them may be Byzantine.
fn size(run: &mut Run) -> (usize, usize) {
    *run.draw.pick(&[(4, 1), (4, 1), (7, 2), (10, 3)]).expect("some")
}

fn runner(test: &str) -> Runner {
    Runner::new("aether-mesh-consensus", test).seeds_up_to(12)
}

#[test]
fn a_group_agrees_though_everything_fails_and_rests_when_nothing_is_asked() {
    let names = [
        "voted after a crash",
        "a view was nullified",
        "caught up by a chunk",
        "an absent leader was skipped",
        "a vote waited for the next",
    ];
    runner("a_group_agrees_though_everything_fails_and_rests_when_nothing_is_asked")
        .sometimes(&names)
        .run(|mut run| {
            let (validators, _) = size(&mut run);
            let followers = run.draw.below(2);
            let mut limits = limits(validators + followers);
            if run.draw.chance(0.5) {
                let Limits { nodes, heals, min_bandwidth, schedules, .. } = limits;
                limits = Limits { nodes, heals, min_bandwidth, schedules, ..Limits::streams() };
            }
            let scenario = Scenario::draw(&mut run.draw, &limits);
            let cluster = Cluster::new(validators, followers);
            let mut world = World::new(run, scenario, cluster.clone());
            watch(&mut world, &cluster);
            submit(&mut world);
            world.eventually("all have all", HOUR, |world| has_converged(world, &cluster));
            world.run_for(Duration::from_secs(120));
            let said = cluster.sent();
            world.run_for(Duration::from_secs(600));
            assert_eq!(cluster.sent(), said, "an idle group is quiet");
            world.finish()
        });
}

#[test]
fn a_group_agrees_though_some_lie() {
    let names = ["voted after a crash", "a view was nullified", "evidence"];
    runner("a_group_agrees_though_some_lie").seeds_up_to(24).sometimes(&names).run(|mut run| {
        let (validators, most) = size(&mut run);
        let scenario = Scenario::draw(&mut run.draw, &limits(validators));
        let mut cluster = Cluster::new(validators, 0);
        for _ in 0..most {
            let kind = *run.draw.pick(&Kind::ALL).expect("some");
            cluster.lie(NodeId(run.draw.below(validators)), kind);
        }
        let mut world = World::new(run, scenario, cluster.clone());
        watch(&mut world, &cluster);
        submit(&mut world);
        world.eventually("all have all", HOUR, |world| has_converged(world, &cluster));
        world.finish()
    });
}

#[test]
fn a_group_agrees_though_its_validators_change() {
    let names = ["an epoch ended", "voted after a crash", "a view was nullified"];
    runner("a_group_agrees_though_its_validators_change").seeds_up_to(24).sometimes(&names).run(
        |mut run| {
            let nodes = 5 + run.draw.below(5);
            let scenario = Scenario::draw(&mut run.draw, &limits(nodes));
            let mut cluster = Cluster::new(4, nodes - 4);
            if run.draw.chance(0.5) {
                let kind = *run.draw.pick(&Kind::ALL).expect("some");
                cluster.lie(NodeId(run.draw.below(nodes)), kind);
            }
            let mut world = World::new(run, scenario, cluster.clone());
            watch(&mut world, &cluster);
            for number in 0..world.draw().number(1..=6) {
                let pause = world.draw().duration(Duration::ZERO..=Duration::from_secs(4));
                world.run_for(pause);
                let mut all: Vec<usize> = (0..nodes).collect();
                world.draw().shuffle(&mut all);
                let count = 4 + world.draw().below(nodes - 3);
                let at = NodeId(world.draw().below(nodes));
                world.command(at, elect(number, all.into_iter().take(count)));
                // All nodes also vote to replace one node with another.
                let change = (world.draw().below(nodes), world.draw().below(nodes));
                for voter in 0..nodes {
                    world.command(NodeId(voter), replace(number, voter, change));
                }
            }
            submit(&mut world);
            world.eventually("all have all", HOUR, |world| has_converged(world, &cluster));
            world.finish()
        },
    );
}

#[test]
fn a_validator_that_lost_its_log_never_votes_twice() {
    let names = ["abstained", "voted after a crash"];
    runner("a_validator_that_lost_its_log_never_votes_twice").sometimes(&names).run(|mut run| {
        let (validators, _) = size(&mut run);
        let scenario = Scenario::draw(&mut run.draw, &limits(validators));
        let cluster = Cluster::new(validators, 0);
        let mut world = World::new(run, scenario, cluster.clone());
        watch(&mut world, &cluster);
        let unlucky = NodeId(world.draw().below(validators));
        let begin = Time::from_millis(world.draw().number(500..=9_000));
        world.run_until(begin);
        cluster.model.borrow_mut().forgetful = Some(unlucky);
        lose_log(&mut world, unlucky);
        submit(&mut world);
        world.eventually("all have all", HOUR, |world| has_converged(world, &cluster));
        world.finish()
    });
}

#[test]
fn a_group_that_grew_from_one_validator_survives_its_founders_disk() {
    let runner = runner("a_group_that_grew_from_one_validator_survives_its_founders_disk");
    runner.sometimes(&["Waiting to Admitted", "abstained"]).run(|mut run| {
        let nodes = 4 + run.draw.below(4);
        let scenario = Scenario::draw(&mut run.draw, &limits(nodes));
        let cluster = Cluster::new(1, nodes - 1);
        let mut world = World::new(run, scenario, cluster.clone());
        watch(&mut world, &cluster);
        let founder = NodeId(0);
        let mut number = 0;
        for size in 2..=nodes {
            let has_grown = |world: &World<Cluster>| {
                let members = world.nodes().filter_map(|(_, node)| node.honest());
                let grown = members.filter(|member| member.config.validators.len() == size);
                grown.filter(|member| member.simplex.is_voting()).count() == size
            };
            // A crash may take the request with it.
            while !has_grown(&world) {
                assert!(world.now() < Time::ZERO + HOUR, "the group stays below {size}");
                let member = world.node(founder).and_then(|node| node.honest());
                if member.is_some_and(|member| member.pool.is_empty()) {
                    number += 1;
                    world.command(founder, elect(number, 0..size));
                }
                world.run_for(Duration::from_millis(500));
            }
        }
        cluster.model.borrow_mut().forgetful = Some(founder);
        world.fault(Fault::Crash(founder));
        world.fault(Fault::Start { node: founder, wiped: true });
        world.command(founder, 1_000_000);
        submit(&mut world);
        world.eventually("all have all, and the founder votes", HOUR, |world| {
            let founder = world.node(founder).and_then(|node| node.honest());
            has_converged(world, &cluster)
                && founder.is_some_and(|member| member.simplex.is_voting())
        });
        world.finish()
    });
}

#[test]
fn all_restart_at_once_and_go_on_without_anybody_elses_votes() {
    runner("all_restart_at_once_and_go_on_without_anybody_elses_votes").run(|mut run| {
        let (validators, most) = size(&mut run);
        let quiet = Limits { schedules: Vec::new(), ..limits(validators) };
        let scenario = Scenario::draw(&mut run.draw, &quiet);
        let mut cluster = Cluster::new(validators, 0);
        // The faulty nodes crash permanently, so the logs of the others must suffice.
        for node in 0..run.draw.below(most + 1) {
            cluster.lie(NodeId(node), Kind::CrashStop);
        }
        let mut world = World::new(run, scenario, cluster.clone());
        watch(&mut world, &cluster);
        for _ in 0..6 {
            let at = Time::from_millis(world.draw().number(500..=18_000));
            for node in (0..validators).map(NodeId) {
                world.fault_at(at, Fault::Crash(node));
                world.fault_at(at + Duration::from_millis(1), Fault::Start { node, wiped: false });
            }
        }
        submit(&mut world);
        world.eventually("all have all", HOUR, |world| has_converged(world, &cluster));
        world.finish()
    });
}

/// Nobody else's vote reminds such a validator of its own, so its log must suffice after any step.
#[test]
fn a_lone_validator_goes_on_wherever_it_is_killed() {
    let runner = runner("a_lone_validator_goes_on_wherever_it_is_killed").seeds_up_to(24);
    runner.sometimes(&["a view was nullified"]).run(|mut run| {
        let followers = run.draw.below(2);
        let quiet = Limits { schedules: Vec::new(), ..limits(1 + followers) };
        let scenario = Scenario::draw(&mut run.draw, &quiet);
        let cluster = Cluster::new(1, followers);
        let mut world = World::new(run, scenario, cluster.clone());
        watch(&mut world, &cluster);
        let node = NodeId(0);
        let view = |world: &World<Cluster>| Some(world.node(node)?.honest()?.simplex.view());
        for number in 1_000_000..1_000_020 {
            let before = view(&world);
            let deadline = world.now() + Duration::from_secs(60);
            world.command(node, number);
            while view(&world) == before {
                assert!(world.now() < deadline, "the validator stays in the view {before:?}");
                world.run_for(Duration::from_millis(1));
            }
            let delay = world.draw().duration(Duration::ZERO..=Duration::from_millis(10));
            world.run_for(delay);
            world.fault(Fault::Crash(node));
            world.fault(Fault::Start { node, wiped: false });
        }
        submit(&mut world);
        world.eventually("all have all", HOUR, |world| has_converged(world, &cluster));
        world.finish()
    });
}
