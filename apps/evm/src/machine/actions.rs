//! Carrying out the [actions](crate::steering) of a developer's chain.

use aether_consensus::{Context, State};
use alloy_primitives::{Bytes, U256, keccak256};

use super::{Machine, block::OpenBlock, changes::Changes, history::rewriting};
use crate::{
    contracts::GOVERNANCE,
    decision::{Decision, MAX_GAS_LIMIT, unless_zero},
    refusal::Refusal,
    rows::{self, Account, Head},
    settings::Settings,
    steering::{self, Action, Controls, Edit, MAX_MINED},
};

/// The gas of a plain transfer, which every block must have room for.
const LEAST_GAS: u64 = 21_000;

impl OpenBlock {
    /// Gives a new block the time and the randomness that the controls have for it.
    pub(super) fn steer(&mut self, mut controls: Controls, wall: u64) {
        let timestamp = controls.clock.next(self.parent.time / 1000, wall);
        controls.clock.follow(timestamp, wall);
        self.env.block.timestamp = U256::from(timestamp);
        self.env.block.prevrandao = controls.random.take().or(self.env.block.prevrandao);
        self.controls = Some(controls);
    }
}

impl Machine {
    /// Carries out an action between two blocks.
    pub(super) fn steer(
        &self,
        context: &Context<'_>,
        raw: &[u8],
        state: &mut State<'_>,
    ) -> Result<(), Refusal> {
        let action = steering::decode(raw)?;
        let open =
            self.open.take().ok_or_else(|| Refusal::invalid("the chain has no block yet"))?;
        let mut head = if open.is_due { open.seal(&self.vm, context, state) } else { open.parent };
        let outcome = self.act(context, action, head, state).map(|new| head = new);
        self.open.replace(Some(self.open_block(head, context, state)));
        outcome
    }

    /// Returns the head after an action.
    fn act(
        &self,
        context: &Context<'_>,
        action: Action,
        mut head: Head,
        state: &mut State<'_>,
    ) -> Result<Head, Refusal> {
        let mut controls: Controls = state.read(rows::CONTROLS).unwrap_or_default();
        controls.actions += 1;
        let Controls { actions, dropped, resets, .. } = controls;
        let latest = head.number;
        let genesis = self.vm.config.first_block;
        match action {
            Action::Edit(edits) => {
                let mut changes = Changes::default();
                edits.into_iter().try_for_each(|edit| self.edit(edit, &mut changes, state))?;
                rewriting::amend(state, &head, actions, changes.rows());
            }
            Action::IncreaseTime(seconds) => controls.clock.increase(seconds, head.time / 1000),
            Action::NextTime(timestamp) => controls.clock.named = Some(timestamp),
            Action::TimeStep(step) => controls.clock.step = step,
            Action::NextRandom(random) => controls.random = Some(random),
            Action::Mine { count, interval, mut transactions } => {
                for _ in 0..count.min(MAX_MINED) {
                    let spaced = interval.map(|seconds| seconds.saturating_add(head.time / 1000));
                    controls.clock.named = spaced.or(controls.clock.named);
                    state.write(rows::CONTROLS, &controls);
                    head = self.mine(context, std::mem::take(&mut transactions), head, state);
                    controls = state.read(rows::CONTROLS).unwrap_or_default();
                }
            }
            Action::Revert { number, controls: earlier } => {
                head = rewriting::rewind(state, &head, number, earlier.actions)?;
                controls = Controls { actions, dropped, resets, ..earlier };
                controls.clock.resume(context.time);
            }
            Action::Rollback(depth) => {
                let most = latest - genesis;
                if depth > most {
                    let why = format!("invalid depth {depth}: expected at most {most}");
                    return Err(Refusal::Invalid(why));
                }
                head = rewriting::rewind(state, &head, latest - depth, actions)?;
                controls.clock.follow(head.time / 1000, context.time);
            }
            Action::Reset => {
                head = rewriting::rewind(state, &head, genesis, 0)?;
                controls = Controls { actions, dropped, resets: resets + 1, ..Controls::default() };
            }
        }
        if head.number < latest {
            controls.cut(state, latest, head.number);
        }
        state.write(rows::CONTROLS, &controls);
        Ok(head)
    }

    fn mine(
        &self,
        context: &Context<'_>,
        transactions: Vec<Bytes>,
        head: Head,
        state: &mut State<'_>,
    ) -> Head {
        let mut block = self.open_block(head, context, state);
        for transaction in transactions.into_iter().flat_map(|raw| self.vm.transactions.open(raw)) {
            // The mempool checks again what is left out.
            if block.execute(&self.vm, &transaction, state).is_ok() {
                self.vm.transactions.forget(&transaction);
            }
        }
        block.seal(&self.vm, context, state)
    }

    fn edit(
        &self,
        edit: Edit,
        changes: &mut Changes,
        state: &mut State<'_>,
    ) -> Result<(), Refusal> {
        check(&edit).map_err(Refusal::Invalid)?;
        if let Edit::Code(_, code) = &edit
            && !code.is_empty()
        {
            state.put(&rows::code_key(&keccak256(code)), code.to_vec());
        }
        let before = self.vm.state(state);
        let update = |changes: &mut Changes, address, change: &dyn Fn(Account) -> Account| {
            let account = changes.over(before).account(&address);
            changes.set_account(address, change(account));
        };
        let decide = |changes: &mut Changes, decision| {
            let settings = Settings::read(&self.vm.config, &changes.over(before)).with(decision);
            for (slot, word) in settings.slots() {
                changes.set_slot(GOVERNANCE, slot, word);
            }
        };
        match edit {
            Edit::Balance(of, balance) => update(changes, of, &|old| Account { balance, ..old }),
            Edit::AddBalance(of, wei) => {
                update(changes, of, &|old| Account {
                    balance: old.balance.saturating_add(wei),
                    ..old
                });
            }
            Edit::Nonce(of, nonce) => update(changes, of, &|old| Account { nonce, ..old }),
            Edit::Code(of, code) => {
                update(changes, of, &|old| Account { code_hash: keccak256(&code), ..old });
            }
            Edit::Slot(of, slot, word) => changes.set_slot(of, slot, word),
            Edit::GasPrice(wei) => decide(changes, Decision::GasPrice(wei)),
            Edit::GasLimit(gas) => decide(changes, Decision::GasLimit(gas)),
            Edit::Coinbase(account) => {
                decide(changes, Decision::FeeRecipient(unless_zero(account)))
            }
        }
        Ok(())
    }
}

/// Refuses the edits that could stop the chain.
fn check(edit: &Edit) -> Result<(), String> {
    match edit {
        Edit::Code(address, _) | Edit::Slot(address, ..) if *address == GOVERNANCE => Err(format!(
            "{GOVERNANCE} holds the chain's settings: change them with `aether evm vote`"
        )),
        Edit::GasLimit(gas) if !(LEAST_GAS..=MAX_GAS_LIMIT).contains(gas) => {
            Err(format!("invalid gas limit {gas}: expected {LEAST_GAS} to {MAX_GAS_LIMIT}"))
        }
        Edit::Nonce(_, u64::MAX) => Err("nonce has max value".to_owned()),
        _ => Ok(()),
    }
}
