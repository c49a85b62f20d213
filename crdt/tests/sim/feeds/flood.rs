//! A Byzantine node that only forks its feed, giving each branch a smaller hash than the one
//! before.

use aether_core::Time;
use aether_crdt::proto::id::Position;

use super::{checks::entries, *};

/// The number of branches, by seed. Signing and verifying dominate the run time, so most are small.
const BRANCHES: [usize; 8] = [1_000, 10_000, 80, 80, 80, 80, 150, 300];

fn rows(world: &World<SpaceSim>, node: NodeId) -> usize {
    world.disk(node).iter().count()
}

/// The total number of entries that a node ingested, retained or not.
fn taken(world: &World<SpaceSim>, node: NodeId) -> Position {
    world.node(node).and_then(Mixed::honest).map(|host| host.replica.store().last()).expect("up")
}

#[test]
fn thousands_of_branches_change_few_branches_and_hold_up_nobody() {
    let liar = NodeId(2);
    let runner = Runner::new(
        env!("CARGO_PKG_NAME"),
        "feeds::flood::thousands_of_branches_change_few_branches_and_hold_up_nobody",
    );
    runner.seeds(aether_checks::size(1, 2)).sometimes(&["fork seen"]).run(|run| {
        let mut scenario = Scenario::calm(3);
        scenario.connections = Some(Duration::from_secs(1));
        let mut sim = SpaceSim::new(3, Some(liar));
        sim.branches = BRANCHES[usize::try_from(run.seed % 8).expect("it is small")];
        let mut world = world(run, scenario, &sim);
        let minutes = 2;
        world.run_until(Time::from_millis(5_000));
        let (honest, mut most) = ([NodeId(0), NodeId(1)], 0);
        for second in (10..minutes * 60).step_by(10) {
            for node in honest {
                let command = workload::add(world.draw(), &sim);
                assert!(world.command(node, command));
            }
            world.run_until(Time::from_millis(second * 1000));
            let model = sim.model.borrow();
            for host in sim.honest(&world) {
                let held = entries(host);
                assert!(model.written.keys().all(|id| held.contains(id)), "{second} s: held up");
            }
            most = honest.into_iter().map(|node| rows(&world, node)).max().unwrap_or(0).max(most);
        }
        let offered = world.node(liar).and_then(Mixed::liar).map_or(0, ByzantineWriter::offered);
        assert!(offered >= 2 * sim.branches, "it offered {offered} in all");
        let own = sim.model.borrow().written.len();
        for node in honest {
            // At most two branches, plus sixteen branch switches a minute from each of the two
            // possible senders.
            let changes = usize::try_from(taken(&world, node).as_number()).expect("few") - own;
            assert!(changes <= 2 + 2 * 16 * (minutes as usize + 1), "{changes} branches taken");
            assert!(changes >= 18, "{changes} branches taken");
        }
        // Four entry rows and two collection rows per local entry, plus the Byzantine node's two
        // entries and two headers kept as evidence.
        assert!(most <= own * 6 + 32, "{most} rows after {own} writes");
        world.eventually("all hold the same", Duration::from_secs(300), |world| {
            all_agree(world, &sim)
        });
        check_written(&world, &sim);
        check_state(&world, &sim);
        world.finish()
    });
}
