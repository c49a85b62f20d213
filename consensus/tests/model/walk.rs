//! Random walks, for state spaces too large to explore exhaustively.

use aether_sim::Draw;
use stateright::Chooser;

use crate::{
    event::Event,
    space::{Action, Space, State},
};

/// The probability of a timeout or restart while messages are still deliverable.
const FAULT_RATE: f64 = 0.02;

/// The strategy that chooses the next event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Walker;

impl Chooser<Space> for Walker {
    type State = Draw;

    fn new_state(&self, seed: u64) -> Draw {
        Draw::new(seed)
    }

    fn choose_initial_state(&self, draw: &mut Draw, states: &[State]) -> usize {
        draw.below(states.len())
    }

    fn choose_action(&self, draw: &mut Draw, _: &State, actions: &[Action]) -> usize {
        let is_rare = |at: &usize| {
            let event = actions[*at].heard.first();
            matches!(event, Some(Event::Timeout | Event::Restart { .. }))
        };
        let (rare, usual): (Vec<usize>, Vec<usize>) = (0..actions.len()).partition(is_rare);
        let is_rare = usual.is_empty() || draw.chance(FAULT_RATE);
        let some = if is_rare && !rare.is_empty() { rare } else { usual };
        *draw.pick(&some).expect("there is an action")
    }
}
