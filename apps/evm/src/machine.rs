//! The chain as a state machine.
//!
//! The group orders commands before anyone executes them, and a leader may propose anything. So
//! `apply` checks everything, and leaves out a transaction that isn't valid in its place. Every
//! block of the chain is then valid by Ethereum's rules.
//!
//! The chain numbers its own blocks. A block of the group seals one only if a transaction was
//! executed, a tick was due, a vote has passed, or an upgrade had to be moved.

mod actions;
mod block;
mod changes;
mod history;
mod logs;
mod rules;
mod seal;
mod settle;
mod voting;

use std::{cell::RefCell, sync::Arc, time::Duration};

use aether_consensus::{Context, Elective, Prepare, State, StateMachine, View};
use alloy_primitives::{Bytes, U256};
use serde::{Deserialize, Serialize};

use self::block::OpenBlock;
pub(crate) use self::rules::Schedule;
use crate::{
    config::{ChainConfig, RULES},
    decision::Decision,
    import,
    refusal::Refusal,
    retention::Retention,
    rows::{self, Head},
    steering::{self, MAX_ACTION},
    transaction::MAX_TRANSACTION,
    vm::Vm,
    votes::{
        self,
        proto::{Petition, UPGRADE},
    },
};

/// The number of empty blocks that quickly follow a transaction under rules version 1.
const CONFIRMATIONS: u64 = 8;
/// The least milliseconds between a block and one that a tick seals.
const TICK_INTERVAL: u64 = 250;
/// The milliseconds between the blocks of an idle chain, so that contracts see time pass.
const IDLE_INTERVAL: u64 = 60_000;

/// A command of the chain's group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Executes a signed transaction, encoded as in EIP-2718.
    #[serde(rename = "t")]
    Transaction(Bytes),
    /// Seals an empty block, if one is due.
    #[serde(rename = "k")]
    Tick,
    /// Counts a ballot in an election of validators, or their votes on decisions.
    #[serde(rename = "b")]
    Ballot(Bytes),
    /// Writes the next [part](crate::GenesisFile::parts) of the state that the chain starts from.
    #[serde(rename = "i")]
    Import(Bytes),
}

/// The state machine of a chain. [`Chain`](crate::Chain) runs it with a mempool and ticks.
#[derive(Debug)]
pub struct Machine {
    pub(crate) vm: Arc<Vm>,
    /// The block that is being built, from `begin` to `end`.
    open: RefCell<Option<OpenBlock>>,
    /// The votes to leave rules version 1. No result depends on them.
    pub(crate) petition: RefCell<Petition>,
}

impl Machine {
    /// Creates the state machine of a chain.
    pub fn new(config: ChainConfig) -> Self {
        Self::keeping(config, Retention::default())
    }

    /// Like [`new`](Self::new), for a member that keeps more or less history.
    pub fn keeping(config: ChainConfig, retention: Retention) -> Self {
        let mut vm = Vm::new(config);
        vm.retention = retention;
        Self { vm: Arc::new(vm), open: RefCell::new(None), petition: RefCell::default() }
    }

    /// Opens the next block. A step of an upgrade gets an empty block before it, since traces
    /// replay only a block's transactions.
    fn open_block(&self, head: Head, context: &Context<'_>, state: &mut State<'_>) -> OpenBlock {
        let mut block = OpenBlock::after(&self.vm, state, head, context);
        let Some(schedule) = Schedule::read(&self.vm, state) else { return block };
        if schedule.installs_version_2() {
            block.decisions.extend(UPGRADE);
        } else if let Some(from) = schedule.moved() {
            block.move_upgrade(from);
        } else {
            return block;
        }
        let head = block.seal(&self.vm, context, state);
        OpenBlock::after(&self.vm, state, head, context)
    }
}

/// Returns the time at which validators tick unasked, in milliseconds since 1970.
pub(crate) const fn next_tick(head: &Head, rules: u64) -> u64 {
    let is_confirming = rules < 2 && head.empty_blocks < CONFIRMATIONS;
    head.time + if is_confirming { TICK_INTERVAL } else { IDLE_INTERVAL }
}

/// Returns the time from which a tick seals a block, in milliseconds since 1970.
pub(crate) const fn earliest_tick(head: &Head, rules: u64) -> u64 {
    if rules < 2 { next_tick(head, rules) } else { head.time + TICK_INTERVAL }
}

impl StateMachine for Machine {
    type Command = Command;
    type Reply = Result<(), Refusal>;

    fn check(&self, command: &Command, state: &View<'_>) -> Result<(), String> {
        let is_importing = import::wanted(&self.vm.config, state).is_some();
        match command {
            // This member may not have applied the part before it yet.
            Command::Import(_) if is_importing => Ok(()),
            Command::Import(_) => Err("the chain is not importing a genesis file".to_owned()),
            Command::Tick if is_importing => Err("the genesis file is incomplete".to_owned()),
            Command::Transaction(raw) if steering::is_action(&self.vm.config, raw) => Ok(()),
            // Before the genesis is written, nobody seems to have funds.
            Command::Transaction(raw) if state.height() > 0 => {
                self.vm.admit(state, raw.clone()).map(drop).map_err(|refusal| refusal.to_string())
            }
            _ => Ok(()),
        }
    }

    fn max_command(&self, _: &View<'_>) -> usize {
        if self.vm.config.is_dev { MAX_ACTION } else { MAX_TRANSACTION + 4096 }
    }

    fn prepare(&self) -> Option<Prepare<Command>> {
        let vm = Arc::clone(&self.vm);
        Some(Arc::new(move |commands| {
            for command in commands {
                if let Command::Transaction(raw) = command {
                    // This only fills the cache: `apply` refuses what is invalid.
                    let _ = vm.transactions.open(raw.clone());
                }
            }
        }))
    }

    fn is_proved(&self, key: &[u8]) -> bool {
        matches!(key.first(), Some(&(rows::ACCOUNT | rows::SLOT | rows::HEADER | rows::OLD_HASH)))
    }

    fn local_history(&self) -> Option<Duration> {
        Some(self.vm.retention.of_blocks())
    }

    fn rules(&self) -> u64 {
        RULES
    }

    fn wants_quorum_rules(
        &self,
        version: u64,
        _: &mut dyn Iterator<Item = Command>,
        state: &View<'_>,
    ) -> bool {
        Schedule::read(&self.vm, state).is_some_and(|schedule| schedule.is_changed_by(version))
    }

    fn on_quorum_rules(&self, _: &Context<'_>, version: u64, state: &mut State<'_>) {
        if Schedule::read(&self.vm, state).is_some_and(|schedule| schedule.is_changed_by(version)) {
            state.put(rows::QUORUM_RULES, alloy_rlp::encode(version));
        }
    }

    fn knows(&self, _: &Context<'_>, state: &View<'_>) -> Result<(), String> {
        let Some(schedule) = Schedule::read(&self.vm, state) else { return Ok(()) };
        let rules = schedule.rules();
        let block = schedule.coming;
        if rules > U256::from(RULES) {
            return Err(format!(
                "block {block} needs rules version {rules}, but this release has only {RULES}: \
                 upgrade Aether"
            ));
        }
        Ok(())
    }

    fn begin(&self, context: &Context<'_>, state: &mut State<'_>) {
        if import::wanted(&self.vm.config, state).is_some() {
            return;
        }
        let head = rows::read(state, rows::HEAD);
        let head = head.unwrap_or_else(|| OpenBlock::genesis(&self.vm, context, state));
        self.open.replace(Some(self.open_block(head, context, state)));
    }

    fn apply(&self, context: &Context<'_>, command: Command, state: &mut State<'_>) -> Self::Reply {
        if let Command::Transaction(raw) = &command
            && steering::is_action(&self.vm.config, raw)
        {
            return self.steer(context, raw, state);
        }
        let mut open = self.open.borrow_mut();
        if let (None, Command::Import(part)) = (&*open, &command) {
            return import::apply(&self.vm.config, part, state).map_err(Refusal::invalid);
        }
        let block = open.as_mut().ok_or_else(|| Refusal::invalid("the chain has no block yet"))?;
        match command {
            Command::Transaction(raw) => {
                let transaction = self.vm.transactions.open(raw)?;
                block.execute(&self.vm, &transaction, state)?;
                self.vm.transactions.forget(&transaction);
                Ok(())
            }
            Command::Import(_) => Err(Refusal::invalid("the chain has started")),
            Command::Tick if block.controls.is_some() => Ok(()),
            Command::Tick => {
                block.is_due |=
                    context.time >= earliest_tick(&block.parent, block.env.settings.rules);
                Ok(())
            }
            Command::Ballot(ballot) => match votes::proto::decode(&ballot) {
                Some(cast) => {
                    self.count_votes(context, &cast, block, state).map_err(Refusal::Invalid)
                }
                None => Self::count_ballot(state.group(), context, &ballot, state)
                    .map_err(Refusal::invalid),
            },
        }
    }

    fn end(&self, context: &Context<'_>, state: &mut State<'_>) {
        let Some(block) = self.open.take().filter(|block| block.is_due) else { return };
        let is_in_header =
            |one: &Decision| matches!(one, Decision::GasPrice(_) | Decision::GasLimit(_));
        let outdates_header = block.decisions.iter().any(is_in_header);
        let head = block.seal(&self.vm, context, state);
        // Clients take the price and the limit from the latest block, so one must show the new.
        if outdates_header && !Schedule::read(&self.vm, state).is_some_and(|one| one.is_at_hand()) {
            OpenBlock::after(&self.vm, state, head, context).seal(&self.vm, context, state);
        }
    }
}

impl Elective for Machine {
    const ELECTION_ROW: &'static [u8] = rows::ELECTION;

    fn ballot_command(ballot: Vec<u8>) -> Command {
        Command::Ballot(ballot.into())
    }
}

#[cfg(test)]
mod tests;
