//! Watching a simulated call: collecting its logs and transfers, and moving precompiles.

use std::collections::BTreeMap;

use alloy_primitives::{Address, Log, U256};
use alloy_rpc_types_eth::state::StateOverride;
use revm::{
    Inspector,
    interpreter::{CallInputs, CallOutcome, CreateInputs, CreateOutcome},
    precompile::Precompiles,
};
use revm_inspectors::transfer::{TRANSFER_EVENT_TOPIC, TRANSFER_LOG_EMITTER};

use crate::rpc::error::Error;

#[derive(Debug, Default)]
pub(super) struct Observer {
    traces_transfers: bool,
    /// The precompile that runs at an address, or zero where one has given way to an account.
    precompiles: BTreeMap<Address, Address>,
    pub(super) logs: Vec<Log>,
    /// The number of logs at the start of each call that is still running.
    starts: Vec<usize>,
}

impl Observer {
    /// Takes what the overrides of a block say about precompiles out of them.
    pub(super) fn new(
        traces_transfers: bool,
        overrides: &mut StateOverride,
    ) -> Result<Self, Error> {
        let is_precompile = |address: &Address| Precompiles::osaka().contains(address);
        let replaced = overrides.keys().copied().filter(is_precompile);
        let mut precompiles: BTreeMap<_, _> = replaced.map(|old| (old, Address::ZERO)).collect();
        let moves: BTreeMap<_, _> = overrides
            .iter_mut()
            .filter_map(|(from, account)| Some((*from, account.move_precompile_to.take()?)))
            .collect();
        for (from, to) in moves {
            if !is_precompile(&from) {
                return Err(Error::failed(format_args!("account {from} is not a precompile")));
            }
            if overrides.contains_key(&to) {
                return Err(Error::failed(format_args!("account {to} is already overridden")));
            }
            precompiles.insert(to, from);
        }
        Ok(Self { traces_transfers, precompiles, ..Self::default() })
    }

    /// Returns a payment of ether as the event of a token (ERC-7528), if that is wanted.
    fn transfer(&self, from: Address, to: Address, wei: U256) -> Option<Log> {
        (self.traces_transfers && !wei.is_zero()).then(|| {
            let topics = vec![TRANSFER_EVENT_TOPIC, from.into_word(), to.into_word()];
            Log::new_unchecked(TRANSFER_LOG_EMITTER, topics, wei.to_be_bytes::<32>().into())
        })
    }

    fn enter(&mut self, from: Address, to: Address, wei: U256) {
        self.starts.push(self.logs.len());
        self.logs.extend(self.transfer(from, to, wei));
    }

    /// Ends a call, and returns its first log. One that has failed leaves none.
    fn leave(&mut self, is_success: bool) -> Option<&mut Log> {
        let start = self.starts.pop()?;
        if !is_success {
            self.logs.truncate(start);
        }
        self.logs.get_mut(start)
    }
}

impl<C> Inspector<C> for Observer {
    fn log(&mut self, _: &mut C, log: Log) {
        self.logs.push(log);
    }

    fn call(&mut self, _: &mut C, call: &mut CallInputs) -> Option<CallOutcome> {
        self.enter(call.caller, call.target_address, call.transfer_value().unwrap_or_default());
        // The account's code is loaded already, so this address only chooses a precompile.
        if let Some(precompile) = self.precompiles.get(&call.bytecode_address) {
            call.bytecode_address = *precompile;
        }
        None
    }

    fn call_end(&mut self, _: &mut C, _: &CallInputs, outcome: &mut CallOutcome) {
        self.leave(outcome.result.is_ok());
    }

    fn create(&mut self, _: &mut C, creation: &mut CreateInputs) -> Option<CreateOutcome> {
        // The recipient is known at the end.
        self.enter(creation.caller(), Address::ZERO, creation.value());
        None
    }

    fn create_end(&mut self, _: &mut C, creation: &CreateInputs, outcome: &mut CreateOutcome) {
        let created = outcome.address.filter(|_| outcome.result.is_ok());
        let paid = created.and_then(|to| self.transfer(creation.caller(), to, creation.value()));
        if let Some((first, paid)) = self.leave(created.is_some()).zip(paid) {
            *first = paid;
        }
    }

    fn selfdestruct(&mut self, contract: Address, heir: Address, wei: U256) {
        self.logs.extend(self.transfer(contract, heir, wei));
    }
}
