//! A node whose wall clock is hours ahead for a while.

use aether_core::Time;

use super::*;

/// How long a write may take to reach all nodes while all clocks are correct.
const MAX_DELAY: Duration = Duration::from_secs(120);

/// Once a node's clock is corrected, its new writes reach all others promptly, whatever it wrote
/// before. Its earlier writes arrive once real time reaches their timestamps.
#[test]
fn a_clock_that_was_ahead_shuts_nobody_out() {
    let demanded = ["own entries wait", "others' entries wait", "own clock found ahead"];
    let name = "feeds::clocks::a_clock_that_was_ahead_shuts_nobody_out";
    let runner = Runner::new(env!("CARGO_PKG_NAME"), name);
    runner.seeds_up_to(24).sometimes(&demanded).run(|mut run| {
        let limits = Limits { nodes: 2..=4, ..Limits::streams() };
        let scenario = Scenario::draw(&mut run.draw, &limits);
        let sim = SpaceSim::new(scenario.nodes, None);
        let node = NodeId(run.draw.below(scenario.nodes));
        let ahead = run.draw.duration(Duration::from_secs(900)..=Duration::from_secs(10_800));
        let mut world = world(run, scenario, &sim);
        let heals = world.heals();
        let third = heals.as_micros() / 3;
        let begin = Time::from_micros(world.draw().number(0..=third));
        let end = Time::from_micros(world.draw().number(2 * third..=3 * third));
        world.command_at(begin, node, Command::Clock(ahead));
        world.command_at(end, node, Command::Clock(Duration::ZERO));
        draw_writes(&mut world, &sim, heals);
        world.run_until(heals);
        // Reset the clock again, in case the node was down at the scheduled reset.
        world.command(node, Command::Clock(Duration::ZERO));
        // An earlier write may still wait for its sync, so the new ones are known by their keys.
        let before = sim.model.borrow().attempted.clone();
        for node in 0..sim.keys.len() {
            let command = workload::add(world.draw(), &sim);
            assert!(world.command(NodeId(node), command));
        }
        world.eventually("all hold what is written since", MAX_DELAY, |world| {
            let model = sim.model.borrow();
            let is_new = |keys: &[Vec<u8>]| keys.iter().any(|key| !before.contains(key));
            let new = model.written.iter().filter(|(_, (_, keys))| is_new(keys));
            let new: Vec<&EntryId> = new.map(|(id, _)| id).collect();
            let mut held = sim.honest(world).map(checks::entries);
            new.len() == sim.keys.len() && held.all(|held| new.iter().all(|id| held.contains(id)))
        });
        world.eventually("all hold the same", ahead + MAX_DELAY, |world| all_agree(world, &sim));
        check_written(&world, &sim);
        check_state(&world, &sim);
        world.finish()
    });
}
