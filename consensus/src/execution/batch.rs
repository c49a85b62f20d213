//! Applying the commands of one batch.

use std::borrow::Cow;

use aether_core::Hash;

use super::{
    machine::{Applied, Context, State, StateMachine, View},
    parts::proto::{Assembler, Part},
    replies::Completion,
    subscriber::Subscriber,
};
use crate::{error::SubmitError, simplex::proto::item::Commands};

/// An encoded command and its result, or the error for its submitter.
pub(super) type Outcome<'a, R> = Result<(Cow<'a, [u8]>, Applied<R>), SubmitError>;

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
    machine: &impl StateMachine,
    bytes: &'a [u8],
    state: &View<'_>,
) -> Option<Part<'a>> {
    Part::decode(bytes).filter(|part| part.command_len() <= machine.max_command(state))
}

impl<'a> FinalBatch<'a> {
    /// Applies the commands, in order.
    pub(super) fn apply<S: StateMachine>(
        &self,
        machine: &S,
        assembler: &mut Assembler,
        state: &mut State<'_>,
    ) -> Vec<Outcome<'a, S::Reply>> {
        let Self { context, block, index, expires, commands } = *self;
        // Shared, since the decoder would otherwise zero a buffer of this size for each command.
        let mut scratch = [0; 4096];
        let apply = |(place, bytes)| {
            let bytes = match accepted_part(machine, bytes, state.before_block()) {
                None => Cow::Borrowed(bytes),
                // The command is still incomplete. The submitter sees this error only if no later
                // part completes it.
                Some(part) => Cow::Owned(
                    assembler.insert(&part, context.height, expires).ok_or(SubmitError::Expired)?,
                ),
            };
            let command =
                ciborium::from_reader_with_buffer(&bytes[..], &mut scratch).map_err(|_| {
                    SubmitError::Refused {
                        reason: "the state machine failed to decode the command".to_owned(),
                    }
                })?;
            let reply = machine.apply(context, command, state);
            Ok((bytes, Applied { height: context.height, block, index, place, reply }))
        };
        (0..).zip(commands.iter()).map(apply).collect()
    }
}

/// Adds the events for a batch's applied commands to `waiting`.
pub(super) fn notify<S: StateMachine>(
    subscribers: &mut Vec<Subscriber<S::Reply>>,
    outcomes: &[Outcome<'_, S::Reply>],
    waiting: &mut Vec<Completion<S>>,
) {
    subscribers.retain(|subscriber| !subscriber.is_closed());
    for subscriber in subscribers {
        for (command, applied) in outcomes.iter().flatten() {
            waiting.extend(subscriber.on_applied(command, applied).map(Completion::Event));
        }
    }
}
