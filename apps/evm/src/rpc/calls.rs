//! Running the EVM without a transaction: `eth_call` and `eth_createAccessList`.

use alloy_eips::{BlockId, eip2930::AccessListResult};
use alloy_primitives::{Address, Bytes, TxKind, U256, keccak256};
use alloy_rpc_types_eth::{BlockOverrides, TransactionRequest, state::StateOverride};
use revm::{
    DatabaseRef as _,
    context::{
        TxEnv,
        result::{ExecutionResult, HaltReason},
    },
    context_interface::either::Either,
    database::CacheDB,
};
use revm_inspectors::access_list::AccessListInspector;

use super::{Answer, answer, error::Error, params::Params, reading::Reading, unsigned};
use crate::{
    refusal::Refusal,
    settings::Settings,
    vm::{self, Env, StateAt},
};

/// The gas limit of a call, unless a transaction may have more.
const MAX_CALL_GAS: u64 = 50_000_000;
/// The most runs that finding an access list may take.
const MAX_ACCESS_RUNS: usize = 8;

/// A call, with the state and the block that it runs in.
pub(super) struct Call<'a> {
    pub(super) env: Env,
    pub(super) state: CacheDB<StateAt<'a>>,
    pub(super) transaction: TxEnv,
}

impl<'a> Call<'a> {
    /// Prepares a call in a block or, for `pending`, in the next one.
    pub(super) fn new(
        reading: &'a Reading<'_>,
        request: TransactionRequest,
        at: BlockId,
    ) -> Result<Self, Error> {
        let vm = reading.vm;
        let head = &reading.head;
        let mut state = reading.state(at)?;
        let mut env = match at.is_pending() {
            true => {
                state = state.building_on(head.number);
                vm.next_env(&state, head, reading.now)
            }
            false => vm.past_env(&state, &reading.header(at)?),
        };
        let is_latest = at.is_latest() || at.is_safe() || at.is_finalized();
        // The latest block of an idle chain may be a minute old.
        if at.is_pending() || (is_latest && reading.controls().is_none()) {
            env.block.timestamp = U256::from(reading.now / 1000);
        }
        let mut transaction = transaction(request, &state, vm.config.chain_id)?;
        let most_gas = most_gas(&env.settings);
        transaction.gas_limit = transaction.gas_limit.min(most_gas);
        // As in geth, a call that names no price pays none.
        if transaction.gas_price == 0 {
            env.block.basefee = 0;
        }
        // A call without a sender only reads, even if it does so by creating a contract.
        if transaction.caller.is_zero() {
            env.settings.restricts_senders = false;
            env.settings.restricts_deployers = false;
        }
        env.cfg.disable_nonce_check = true;
        env.cfg.disable_eip3607 = true;
        env.cfg.disable_block_gas_limit = true;
        env.cfg.tx_gas_limit_cap = Some(most_gas);
        Ok(Self { env, state: CacheDB::new(state), transaction })
    }

    /// Lets an account call that may not send: anyone may read.
    pub(super) const fn allow_any_sender(&mut self) {
        self.env.settings.restricts_senders = false;
    }

    /// Prepares the call in the parameters `[call, block, state overrides, block overrides]`.
    pub(super) fn of(
        reading: &'a Reading<'_>,
        params: &Params,
        at: BlockId,
    ) -> Result<Self, Error> {
        let mut call = Self::new(reading, params.required(0)?, at)?;
        call.override_state(params.optional(2)?.unwrap_or_default())?;
        call.override_block(params.optional(3)?.unwrap_or_default())?;
        Ok(call)
    }

    pub(super) fn override_state(&mut self, overrides: StateOverride) -> Result<(), Error> {
        override_state(&mut self.state, overrides)
    }

    pub(super) fn override_block(&mut self, overrides: BlockOverrides) -> Result<(), Error> {
        let BlockOverrides { number, time, gas_limit, coinbase, random, base_fee, .. } = overrides;
        let known = BlockOverrides {
            number,
            time,
            gas_limit,
            coinbase,
            random,
            base_fee,
            ..Default::default()
        };
        if overrides != known {
            return Err(Error::params(
                "only these block overrides are supported: number, time, gasLimit, feeRecipient, \
                 prevRandao, baseFeePerGas",
            ));
        }
        let block = &mut self.env.block;
        block.number = number.map_or(block.number, |number| number.min(U256::from(u64::MAX)));
        block.timestamp = time.map_or(block.timestamp, U256::from);
        block.gas_limit = gas_limit.unwrap_or(block.gas_limit);
        block.beneficiary = coinbase.unwrap_or(block.beneficiary);
        block.prevrandao = random.or(block.prevrandao);
        block.basefee = base_fee.map_or(block.basefee, |fee| fee.saturating_to());
        Ok(())
    }

    /// Lowers the gas limit to what the sender can pay for.
    pub(super) fn afford(&mut self) {
        if self.env.settings.is_free() {
            return;
        }
        let TxEnv { caller, value, gas_price, gas_limit, .. } = &mut self.transaction;
        let Ok(sender) = self.state.basic_ref(*caller);
        let left = sender.unwrap_or_default().balance.saturating_sub(*value);
        // If it can't even pay for a transfer, running it gives the right error.
        if let Some(allowance) = left.checked_div(U256::from(*gas_price)) {
            *gas_limit = allowance.saturating_to::<u64>().max(21_000).min(*gas_limit);
        }
    }

    pub(super) fn run(&self, gas_limit: u64) -> Result<ExecutionResult, Refusal> {
        let transaction = TxEnv { gas_limit, ..self.transaction.clone() };
        Ok(self.env.execute(&self.state, transaction)?.result)
    }
}

/// Returns the gas limit of a call.
pub(super) fn most_gas(settings: &Settings) -> u64 {
    settings.transaction_gas.min(settings.gas_limit).max(MAX_CALL_GAS)
}

pub(super) fn override_state(
    state: &mut CacheDB<StateAt<'_>>,
    overrides: StateOverride,
) -> Result<(), Error> {
    for (address, account) in overrides {
        if account.move_precompile_to.is_some() {
            return Err(Error::params("movePrecompileToAddress is not supported"));
        }
        if account.state.is_some() && account.state_diff.is_some() {
            let message = format_args!("account {address} has both 'state' and 'stateDiff'");
            return Err(Error::failed(message));
        }
        let Ok(info) = state.basic_ref(address);
        let mut info = info.unwrap_or_default();
        info.balance = account.balance.unwrap_or(info.balance);
        info.nonce = account.nonce.unwrap_or(info.nonce);
        if let Some(code) = account.code {
            (info.code_hash, info.code) = (keccak256(&code), Some(vm::bytecode(code)));
        }
        state.insert_account_info(address, info);
        if account.state.is_some() {
            let Ok(()) = state.replace_account_storage(address, Default::default());
        }
        for (slot, value) in account.state.or(account.state_diff).unwrap_or_default() {
            let Ok(()) = state.insert_account_storage(address, slot.into(), value.into());
        }
    }
    Ok(())
}

fn transaction(
    request: TransactionRequest,
    state: &StateAt<'_>,
    chain: u64,
) -> Result<TxEnv, Error> {
    let fee_cap = request.max_fee_per_gas;
    let tip = request.max_priority_fee_per_gas;
    unsigned::check(&request, chain)?;
    let caller: Address = request.from.unwrap_or_default();
    let authorizations = request.authorization_list.unwrap_or_default();
    let gas_price = request.gas_price.or(fee_cap).or(tip).unwrap_or(0);
    Ok(TxEnv {
        tx_type: if authorizations.is_empty() { 2 } else { 4 },
        caller,
        gas_limit: request.gas.filter(|gas| *gas > 0).unwrap_or(u64::MAX),
        gas_price,
        gas_priority_fee: request.gas_price.or(tip).or(Some(0)),
        kind: request.to.unwrap_or(TxKind::Create),
        value: request.value.unwrap_or_default(),
        data: request.input.try_into_unique_input().map_err(Error::params)?.unwrap_or_default(),
        nonce: request.nonce.unwrap_or_else(|| state.account(&caller).nonce),
        chain_id: Some(chain),
        access_list: request.access_list.unwrap_or_default(),
        authorization_list: authorizations.into_iter().map(Either::Left).collect(),
        ..TxEnv::default()
    })
}

/// Returns a call's output, or its failure in geth's words.
pub(super) fn output(result: ExecutionResult) -> Result<Bytes, Error> {
    let reason = match result {
        ExecutionResult::Success { output, .. } => return Ok(output.into_data()),
        ExecutionResult::Revert { output, .. } => return Err(Error::reverted(output)),
        ExecutionResult::Halt { reason, .. } => reason,
    };
    Err(Error::failed(match reason {
        HaltReason::OutOfGas(_) => "out of gas",
        HaltReason::InvalidFEOpcode => "invalid opcode: INVALID",
        HaltReason::OpcodeNotFound | HaltReason::NotActivated => "invalid opcode",
        HaltReason::InvalidJump => "invalid jump destination",
        HaltReason::StackUnderflow => "stack underflow",
        HaltReason::StackOverflow => "stack limit reached 1024",
        HaltReason::OutOfOffset => "return data out of bounds",
        HaltReason::CreateCollision => "contract address collision",
        HaltReason::CreateContractSizeLimit => "max code size exceeded",
        HaltReason::CreateContractStartingWithEF => "invalid code: must not begin with 0xef",
        other => return Err(Error::failed(other)),
    }))
}

pub(super) fn call(reading: &Reading<'_>, params: &Params) -> Answer {
    let mut call = Call::of(reading, params, params.block(1)?)?;
    call.allow_any_sender();
    call.afford();
    answer(output(call.run(call.transaction.gas_limit)?)?)
}

/// Returns the block for a call that prepares a transaction: that can only run in the next one.
pub(super) fn next_unless_named(params: &Params) -> Result<BlockId, Error> {
    params.block(1).map(|block| if block.is_latest() { BlockId::pending() } else { block })
}

pub(super) fn access_list(reading: &Reading<'_>, params: &Params) -> Answer {
    let mut call = Call::of(reading, params, next_unless_named(params)?)?;
    call.afford();
    // The list changes the gas that is left, and so it may change what the call touches.
    for _ in 0..MAX_ACCESS_RUNS {
        let mut inspector = AccessListInspector::new(call.transaction.access_list.clone());
        let result =
            call.env.inspect(&call.state, call.transaction.clone(), &mut inspector)?.result;
        let mut access_list = inspector.into_access_list();
        access_list.0.sort_by_key(|item| item.address);
        if access_list == call.transaction.access_list {
            let gas_used = U256::from(result.tx_gas_used());
            let error = output(result).err().map(|error| error.message);
            return answer(AccessListResult { access_list, gas_used, error });
        }
        call.transaction.access_list = access_list;
    }
    Err(Error::limit(format_args!("the access list still changes after {MAX_ACCESS_RUNS} runs")))
}
