//! Applying the commands of one batch.

use std::borrow::Cow;

use aether_core::Hash;

use super::{
    erased::{AnyReply, Machine, SCRATCH_LEN},
    machine::{Applied, Context, State, View},
    parts::proto::{Assembler, Part},
    replies::Completion,
    subscriber::Subscriber,
};
use crate::{error::SubmitError, simplex::proto::item::Commands};

/// An encoded command and its result, or the error for its submitter.
pub(super) type Outcome<'a> = Result<(Cow<'a, [u8]>, Applied<AnyReply>), SubmitError>;

/// A batch of commands in a finalized block.
pub(super) struct FinalBatch<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) block: Hash,
    pub(super) index: u32,
    pub(super) expires: u64,
    pub(super) commands: Commands<'a>,
}

/// Decodes a part of a large command, if the state machine accepts a command of that total length.
pub(super) fn accepted_part<'a>(
    machine: &dyn Machine,
    bytes: &'a [u8],
    state: &View<'_>,
) -> Option<Part<'a>> {
    Part::decode(bytes).filter(|part| part.command_len() <= machine.max_command(state))
}

impl<'a> FinalBatch<'a> {
    /// Applies the commands, in order.
    pub(super) fn apply(
        &self,
        machine: &dyn Machine,
        assembler: &mut Assembler,
        state: &mut State<'_>,
    ) -> Vec<Outcome<'a>> {
        let Self { context, block, index, expires, commands } = *self;
        let mut scratch = [0; SCRATCH_LEN];
        let apply = |(place, bytes)| {
            let bytes = match accepted_part(machine, bytes, state.before_block()) {
                None => Cow::Borrowed(bytes),
                // The command is still incomplete. The submitter sees this error only if no later
                // part completes it.
                Some(part) => Cow::Owned(
                    assembler.insert(&part, context.height, expires).ok_or(SubmitError::Expired)?,
                ),
            };
            let reply = machine.apply(context, &bytes, &mut scratch, state).ok_or_else(|| {
                let reason = "the state machine failed to decode the command".to_owned();
                SubmitError::Refused { reason }
            })?;
            Ok((bytes, Applied { height: context.height, block, index, place, reply }))
        };
        (0..).zip(commands.iter()).map(apply).collect()
    }
}

/// Adds the events for a batch's applied commands to `waiting`.
pub(super) fn notify(
    subscribers: &mut Vec<Subscriber>,
    outcomes: &[Outcome<'_>],
    waiting: &mut Vec<Completion>,
) {
    subscribers.retain(|subscriber| !subscriber.is_closed());
    for subscriber in subscribers {
        for (command, applied) in outcomes.iter().flatten() {
            waiting.extend(subscriber.on_applied(command, applied).map(Completion::Event));
        }
    }
}
