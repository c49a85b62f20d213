use std::collections::BTreeSet;

use super::*;

fn plans() -> impl Iterator<Item = Plan> {
    (0..200).map(Plan::draw)
}

#[test]
fn two_hundred_seeds_draw_each_story_with_each_preset() {
    let drawn = BTreeSet::from_iter(plans().map(|plan| (plan.story.tally(), plan.preset.tally())));
    assert_eq!(drawn.len(), 8 * 3, "{drawn:#?}");
}

#[test]
fn two_hundred_seeds_draw_each_step() {
    let drawn = BTreeSet::from_iter(plans().flat_map(|plan| plan.steps).map(Step::tally));
    assert_eq!(drawn.len(), 32, "{drawn:#?}");
}

#[test]
fn steps_find_their_nodes_running_or_stopped() {
    for plan in plans() {
        let mut running = BTreeSet::new();
        for step in &plan.steps {
            let is_possible = match *step {
                Step::Start(node) => running.insert(node),
                Step::Stop(node) | Step::Kill(node) => running.remove(&node),
                Step::TakePort { taker, stopped } => {
                    running.insert(taker) && !running.contains(&stopped)
                }
                Step::Probe { node, key_of, .. } => {
                    running.contains(&node) && key_of.is_none_or(|other| !running.contains(&other))
                }
                Step::ChangePorts(node)
                | Step::ChangeAddress(node)
                | Step::Rekey(node)
                | Step::Join { inviter: node, .. } => running.contains(&node),
                _ => true,
            };
            assert!(is_possible, "{step:?} in {plan}");
        }
        assert!(plan.places.len() <= 5, "{plan}");
    }
}
