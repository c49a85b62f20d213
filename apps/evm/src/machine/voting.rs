//! Applying the validators' votes. They need no account and no gas, so no decision can shut them
//! out.

use aether_consensus::{Context, State};

use super::{Machine, block::OpenBlock};
use crate::votes::{
    self,
    proto::{UPGRADE, Vote},
};

impl Machine {
    /// Counts the votes of one command, and leaves what passes to the block. A refusal changes
    /// nothing.
    pub(super) fn count_votes(
        &self,
        context: &Context<'_>,
        cast: &[Vote],
        block: &mut OpenBlock,
        state: &mut State<'_>,
    ) -> Result<(), String> {
        let validators = state.validators();
        if cast.len() > validators.len() {
            return Err("the command has more votes than there are validators".to_owned());
        }
        cast.iter().try_for_each(|vote| vote.verify(&state.group(), validators))?;
        if block.env.settings.rules < 2 {
            if self.petition.borrow_mut().note(cast, validators, context.time)? {
                block.decisions.extend(UPGRADE);
            }
        } else {
            let [vote] = cast else { return Err("the chain has left rules version 1".to_owned()) };
            let mut tally = votes::read(state, validators, context.time);
            block.decisions.extend(tally.cast(vote)?);
            votes::write(state, &tally);
        }
        block.is_due |= !block.decisions.is_empty();
        Ok(())
    }
}
