//! A space that its owner compacts while others are down or cut off.

use aether_core::Time;

use super::*;

/// A returning node soon shows the same state as all others, without the removed values.
#[test]
fn who_was_off_while_a_space_was_compacted_shows_what_others_show() {
    let demanded = ["discarded payloads dropped"];
    let name = "feeds::compacted::who_was_off_while_a_space_was_compacted_shows_what_others_show";
    let runner = Runner::new(env!("CARGO_PKG_NAME"), name);
    runner.seeds_up_to(24).sometimes(&demanded).run(|mut run| {
        let limits = Limits { nodes: 2..=5, ..Limits::streams() };
        let scenario = Scenario::draw(&mut run.draw, &limits);
        let sim = SpaceSim { is_owned: true, ..SpaceSim::new(scenario.nodes, None) };
        let mut world = world(run, scenario, &sim);
        let heals = world.heals();
        draw_writes(&mut world, &sim, heals);
        for _ in 0..1 + world.draw().below(4) {
            let at = Time::from_micros(world.draw().number(0..=heals.as_micros()));
            world.command_at(at, NodeId(0), Command::Discard(None));
        }
        world.run_until(heals);
        world.eventually("all show the same", Duration::from_secs(120), |world| {
            all_agree(world, &sim)
        });
        check_written(&world, &sim);
        check_state(&world, &sim);
        world.finish()
    });
}
