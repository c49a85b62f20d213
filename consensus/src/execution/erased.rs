//! State machines and replies without their types.
//!
//! The drivers of both kinds of group know only these, so they are compiled once, in this crate.
//! Only the adapter here and the handles are compiled for each state machine.

use std::{any::Any, fmt, time::Duration};

use aether_core::PublicKey;
use aether_light::Evidence;

use super::machine::{Applied, Context, State, StateMachine, View};

/// The length of the decoder's buffer, as in `ciborium::from_reader`. It limits borrowed strings,
/// so it decides which commands decode, and must never change.
pub(crate) const SCRATCH_LEN: usize = 4096;

/// A reply of any state machine.
pub(crate) type AnyReply = Box<dyn Any + Send>;

/// A [`Prepare`](crate::Prepare) hook for encoded commands.
type AnyPrepare = Box<dyn Fn(&mut dyn Iterator<Item = &[u8]>) + Send + Sync>;

/// Gives a reply its type back.
pub(crate) fn downcast<R: 'static>(applied: Applied<AnyReply>) -> Applied<R> {
    let Applied { height, block, index, place, reply } = applied;
    let reply = *reply.downcast().expect("the reply type matches the handle's state machine");
    Applied { height, block, index, place, reply }
}

/// Clones a result whose reply is an `R`.
pub(super) fn clone_as<R: Clone + Send + 'static>(
    applied: &Applied<AnyReply>,
) -> Applied<AnyReply> {
    let Applied { height, block, index, place, ref reply } = *applied;
    let reply: &R = reply.downcast_ref().expect("the reply type matches the subscriber's");
    Applied { height, block, index, place, reply: Box::new(reply.clone()) }
}

/// A [`StateMachine`] that takes encoded commands. One that doesn't decode gives `None`, or is
/// skipped among several.
pub(crate) trait Machine: Any + Send {
    fn check(&self, bytes: &[u8], state: &View<'_>) -> Option<Result<(), String>>;
    fn prepare(&self) -> Option<AnyPrepare>;
    /// `scratch` is shared, since the decoder would otherwise zero a buffer for each command.
    fn apply(
        &self,
        context: &Context<'_>,
        bytes: &[u8],
        scratch: &mut [u8; SCRATCH_LEN],
        state: &mut State<'_>,
    ) -> Option<AnyReply>;
    fn wants_quorum_rules(
        &self,
        version: u64,
        commands: &mut dyn Iterator<Item = &[u8]>,
        state: &View<'_>,
    ) -> bool;
    fn max_command(&self, state: &View<'_>) -> usize;
    fn is_proved(&self, key: &[u8]) -> bool;
    fn change_history(&self) -> usize;
    fn local_history(&self) -> Option<Duration>;
    fn knows(&self, context: &Context<'_>, state: &View<'_>) -> Result<(), String>;
    fn rules(&self) -> u64;
    fn begin(&self, context: &Context<'_>, state: &mut State<'_>);
    fn recovered(&self, context: &Context<'_>, state: &mut State<'_>);
    fn punish(
        &self,
        context: &Context<'_>,
        offender: &PublicKey,
        proof: &Evidence,
        state: &mut State<'_>,
    );
    fn end(&self, context: &Context<'_>, state: &mut State<'_>);
    fn on_quorum_rules(&self, context: &Context<'_>, version: u64, state: &mut State<'_>);
    fn wants_first_block_mark(&self, state: &View<'_>) -> bool;
    fn on_first_block_mark(&self, state: &mut State<'_>);
}

impl fmt::Debug for dyn Machine + Sync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StateMachine")
    }
}

fn decode<S: StateMachine>(bytes: &[u8]) -> Option<S::Command> {
    ciborium::from_reader(bytes).ok()
}

impl<S: StateMachine> Machine for S {
    fn check(&self, bytes: &[u8], state: &View<'_>) -> Option<Result<(), String>> {
        Some(StateMachine::check(self, &decode::<S>(bytes)?, state))
    }

    fn prepare(&self) -> Option<AnyPrepare> {
        let prepare = StateMachine::prepare(self)?;
        Some(Box::new(move |commands| prepare(&Vec::from_iter(commands.filter_map(decode::<S>)))))
    }

    fn apply(
        &self,
        context: &Context<'_>,
        bytes: &[u8],
        scratch: &mut [u8; SCRATCH_LEN],
        state: &mut State<'_>,
    ) -> Option<AnyReply> {
        let command = ciborium::from_reader_with_buffer(bytes, scratch).ok()?;
        Some(Box::new(StateMachine::apply(self, context, command, state)))
    }

    fn wants_quorum_rules(
        &self,
        version: u64,
        commands: &mut dyn Iterator<Item = &[u8]>,
        state: &View<'_>,
    ) -> bool {
        let mut commands = commands.filter_map(decode::<S>);
        StateMachine::wants_quorum_rules(self, version, &mut commands, state)
    }

    fn max_command(&self, state: &View<'_>) -> usize {
        StateMachine::max_command(self, state)
    }

    fn is_proved(&self, key: &[u8]) -> bool {
        StateMachine::is_proved(self, key)
    }

    fn change_history(&self) -> usize {
        StateMachine::change_history(self)
    }

    fn local_history(&self) -> Option<Duration> {
        StateMachine::local_history(self)
    }

    fn knows(&self, context: &Context<'_>, state: &View<'_>) -> Result<(), String> {
        StateMachine::knows(self, context, state)
    }

    fn rules(&self) -> u64 {
        StateMachine::rules(self)
    }

    fn begin(&self, context: &Context<'_>, state: &mut State<'_>) {
        StateMachine::begin(self, context, state);
    }

    fn recovered(&self, context: &Context<'_>, state: &mut State<'_>) {
        StateMachine::recovered(self, context, state);
    }

    fn punish(
        &self,
        context: &Context<'_>,
        offender: &PublicKey,
        proof: &Evidence,
        state: &mut State<'_>,
    ) {
        StateMachine::punish(self, context, offender, proof, state);
    }

    fn end(&self, context: &Context<'_>, state: &mut State<'_>) {
        StateMachine::end(self, context, state);
    }

    fn on_quorum_rules(&self, context: &Context<'_>, version: u64, state: &mut State<'_>) {
        StateMachine::on_quorum_rules(self, context, version, state);
    }

    fn wants_first_block_mark(&self, state: &View<'_>) -> bool {
        StateMachine::wants_first_block_mark(self, state)
    }

    fn on_first_block_mark(&self, state: &mut State<'_>) {
        StateMachine::on_first_block_mark(self, state);
    }
}
