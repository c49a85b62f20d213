//! `eth_simulateV1`: blocks of calls, each of which sees what the earlier ones did.
//!
//! All calls of a request share the gas of one `eth_call`.
//!
//! The options, answers and error codes are geth's, with these differences:
//!
//! - A block's `stateRoot` is zero, its base fees are burned, and it has no withdrawals or blobs.
//! - The logs of a call that fails leave no gap in `logIndex`.
//! - Blocks are 12 s apart, as in geth. But if they follow `latest` and none names a time, the
//!   first is no earlier than the present.
//! - All blocks have the settings that follow the real block. The list of senders counts only with
//!   `validation`.

mod observer;
mod plan;

use alloy_consensus::{Header, Transaction as _};
use alloy_eips::eip2718::Encodable2718 as _;
use alloy_primitives::{B256, Bytes, Log, Signature, U256, keccak256, logs_bloom};
use alloy_rpc_types_eth::{
    BlockOverrides, BlockTransactions, TransactionRequest,
    simulate::{SimCallResult, SimulateError, SimulatePayload, SimulatedBlock},
};
use alloy_trie::root::ordered_trie_root_encoded;
use revm::{
    DatabaseCommit as _, DatabaseRef as _, context::result::ExecutionResult, database::CacheDB,
};

use self::{observer::Observer, plan::Planned};
use super::{
    Answer, MAX_RESPONSE, answer,
    blocks::{self, SealedHeader},
    calls,
    error::Error,
    params::Params,
    reading::Reading,
    unsigned,
};
use crate::{
    refusal::Refusal,
    rows::Executed,
    settings::Settings,
    transaction::Transaction,
    vm::{self, Env, StateAt},
};

/// The most bytes that a log takes in the answer, besides its data.
const LOG_SIZE: usize = 700;

struct Simulation<'a> {
    reading: &'a Reading<'a>,
    options: SimulatePayload,
    state: CacheDB<StateAt<'a>>,
    parent: SealedHeader,
    /// The settings after the real block that it starts from.
    settings: Settings,
    gas_left: u64,
    /// The bytes of outputs and logs in the answer.
    size: usize,
}

/// A block whose calls are running.
struct Draft {
    header: Header,
    env: Env,
    observer: Observer,
    executed: Vec<Executed>,
    /// The result of each call, with its logs and traced transfers.
    results: Vec<(SimCallResult, Vec<Log>)>,
}

pub(super) fn simulate(reading: &Reading<'_>, params: &Params) -> Answer {
    let mut options: SimulatePayload = params.required(0)?;
    let base = params.block(1)?;
    let parent = SealedHeader::new(reading.header(base)?);
    let now = if base.is_latest() || base.is_pending() { reading.now / 1000 } else { 0 };
    let planned = plan::plan(&parent, now, std::mem::take(&mut options.block_state_calls))?;
    let state = CacheDB::new(reading.state(base)?);
    let settings = Settings::read(&reading.vm.config, &state);
    let gas_left = calls::most_gas(&settings);
    let mut simulation =
        Simulation { reading, options, state, parent, settings, gas_left, size: 0 };
    answer(planned.into_iter().map(|block| simulation.run(block)).collect::<Result<Vec<_>, _>>()?)
}

impl Simulation<'_> {
    fn run(&mut self, Planned { timestamp, block }: Planned) -> Result<SimulatedBlock, Error> {
        let (header, env) = self.open(timestamp, &block.block_overrides.unwrap_or_default())?;
        let mut overrides = block.state_overrides.unwrap_or_default();
        let observer = Observer::new(self.options.trace_transfers, &mut overrides)?;
        calls::override_state(&mut self.state, overrides)?;
        let hash = self.parent.hash();
        let (contract, slot) = vm::block_hash_slot(self.parent.number);
        let Ok(()) = self.state.insert_account_storage(contract, slot, hash.into());
        self.state.cache.block_hashes.insert(U256::from(self.parent.number), hash);
        let mut draft = Draft { header, env, observer, executed: Vec::new(), results: Vec::new() };
        for request in block.calls {
            let transaction = self.transaction(&draft.header, request)?;
            self.execute(&mut draft, transaction)?;
        }
        Ok(self.seal(draft))
    }

    fn open(&self, timestamp: u64, overrides: &BlockOverrides) -> Result<(Header, Env), Error> {
        let has_withdrawals = overrides.withdrawals.as_ref().is_some_and(|all| !all.is_empty());
        if has_withdrawals || overrides.block_hash.is_some() {
            return Err(Error::params("withdrawals and blockHash can't be overridden"));
        }
        let validates = self.options.validation;
        let price = if validates { self.settings.gas_price } else { 0 };
        let header = Header {
            parent_hash: self.parent.hash(),
            number: self.parent.number + 1,
            timestamp,
            beneficiary: overrides.coinbase.unwrap_or(self.parent.beneficiary),
            gas_limit: overrides.gas_limit.unwrap_or(self.parent.gas_limit),
            gas_used: 0,
            base_fee_per_gas: Some(overrides.base_fee.map_or(price, |fee| fee.saturating_to())),
            mix_hash: overrides.random.unwrap_or_default(),
            parent_beacon_block_root: Some(overrides.beacon_root.unwrap_or_default()),
            state_root: B256::ZERO,
            extra_data: Bytes::new(),
            ..self.parent.inner().clone()
        };
        // Overrides must not reach the settings, which bound the work.
        let mut env = self.reading.vm.past_env(&self.state.db, &header);
        env.settings = self.settings;
        env.settings.restricts_senders &= validates;
        env.cfg.disable_nonce_check = !validates;
        env.cfg.disable_eip3607 = true;
        env.cfg.tx_gas_limit_cap = Some(self.gas_left);
        let blobs = env.block.blob_excess_gas_and_price.as_mut();
        if let Some((blobs, fee)) = blobs.zip(overrides.blob_base_fee) {
            blobs.blob_gasprice = fee.saturating_to();
        }
        Ok((header, env))
    }

    /// Returns a call as a transaction with an empty signature.
    fn transaction(
        &self,
        header: &Header,
        mut request: TransactionRequest,
    ) -> Result<Transaction, Error> {
        let left = header.gas_limit - header.gas_used;
        let gas = request.gas.unwrap_or(left);
        if gas > left {
            let message = format!("block gas limit reached: remaining: {left}, required: {gas}");
            return Err(Error::new(-38015, message));
        }
        if self.gas_left < gas.min(21_000) {
            let limit = calls::most_gas(&self.settings);
            let message = format!("too much gas: the limit is {limit} for all calls together");
            return Err(Error::new(-38026, message));
        }
        let sender = request.from.unwrap_or_default();
        let Ok(account) = self.state.basic_ref(sender);
        request.nonce.get_or_insert(account.map_or(0, |account| account.nonce));
        request.gas = Some(gas.min(self.gas_left));
        let unsigned = unsigned::build(request, self.reading.vm.config.chain_id)?;
        let envelope = unsigned.into_envelope(Signature::new(U256::ZERO, U256::ZERO, false));
        let raw = Bytes::from(envelope.encoded_2718());
        Ok(Transaction { hash: keccak256(&raw), raw, sender, envelope })
    }

    fn execute(&mut self, draft: &mut Draft, transaction: Transaction) -> Result<(), Error> {
        let mut call = transaction.env();
        let gas = call.gas_limit;
        let mut env = draft.env.clone();
        if !self.options.validation {
            env.cfg.disable_base_fee = call.gas_price == 0;
            env.settings.restricts_deployers &= !call.caller.is_zero();
            // revm refuses the highest nonce even if it checks none.
            call.nonce = 0;
        }
        let done = env.inspect(&self.state, call, &mut draft.observer);
        let done = done.map_err(|refusal| refused(&refusal, gas))?;
        self.state.commit(done.state);
        let logs = std::mem::take(&mut draft.observer.logs);
        // The reason of a revert is there twice, once as text that may need escapes.
        let per_byte = if done.result.is_success() { 2 } else { 8 };
        self.size += per_byte * done.result.output().map_or(0, |output| output.len());
        self.size += logs.iter().map(|log| LOG_SIZE + 2 * log.data.data.len()).sum::<usize>();
        if self.size > MAX_RESPONSE {
            let limit = MAX_RESPONSE >> 20;
            return Err(Error::limit(format_args!("response too large: the limit is {limit} MiB")));
        }
        let success = done.result.is_success();
        let gas_used = done.result.tx_gas_used();
        self.gas_left -= gas_used;
        draft.header.gas_used += gas_used;
        draft.executed.push(Executed {
            raw: transaction.raw,
            sender: transaction.sender,
            success,
            gas_used,
            cumulative_gas_used: draft.header.gas_used,
            first_log: 0,
            logs: if success { done.result.logs().to_vec() } else { Vec::new() },
            involved: Vec::new(),
        });
        draft.results.push((result_of(done.result), logs));
        Ok(())
    }

    fn seal(&mut self, draft: Draft) -> SimulatedBlock {
        let Draft { mut header, executed, results, .. } = draft;
        let transactions: Vec<_> = executed.iter().map(|one| &one.raw).collect();
        let receipts: Vec<_> = executed.iter().map(|one| one.receipt().encoded_2718()).collect();
        header.transactions_root = ordered_trie_root_encoded(&transactions);
        header.receipts_root = ordered_trie_root_encoded(&receipts);
        header.logs_bloom = logs_bloom(executed.iter().flat_map(|one| &one.logs));
        self.parent = SealedHeader::new(header);
        let is_full = self.options.return_full_transactions;
        let mut inner = blocks::block_of(self.reading, self.parent.clone(), &executed, is_full);
        // In a real block a base fee of zero means free gas, but here tips were paid.
        if let BlockTransactions::Full(all) = &mut inner.transactions
            && !self.settings.is_free()
        {
            for one in all {
                one.effective_gas_price =
                    Some(one.inner.effective_gas_price(self.parent.base_fee_per_gas));
            }
        }
        let mut first_log = 0;
        let located = (0..).zip(executed).zip(results).map(|((index, one), (result, logs))| {
            let logs = blocks::logs_of(&self.parent, index, &Executed { first_log, logs, ..one });
            first_log += logs.len() as u64;
            SimCallResult { logs, ..result }
        });
        SimulatedBlock { inner, calls: located.collect() }
    }
}

/// Returns the result of a call, without its logs.
fn result_of(result: ExecutionResult) -> SimCallResult {
    let gas_used = result.tx_gas_used();
    let max_used_gas = Some(result.gas().total_gas_spent().max(gas_used));
    let spent = SimCallResult { gas_used, max_used_gas, ..SimCallResult::default() };
    match calls::output(result) {
        Ok(return_data) => SimCallResult { return_data, status: true, ..spent },
        Err(Error { message, data, .. }) => {
            let code = match data {
                Some(_) => SimulateError::EXECUTION_REVERTED_CODE,
                None => SimulateError::VM_EXECUTION_ERROR_CODE,
            };
            SimCallResult { error: Some(SimulateError { code, message, data }), ..spent }
        }
    }
}

/// Returns the error for a call that no block could hold, with geth's code.
fn refused(refusal: &Refusal, gas: u64) -> Error {
    let codes = [
        ("nonce too low", -38010),
        ("nonce too high", -38011),
        ("max fee per gas less than block base fee", -38012),
        ("intrinsic gas too low", -38013),
        ("insufficient funds", -38014),
        ("max initcode size exceeded", -38025),
        ("max priority fee per gas higher", -32602),
    ];
    let reason = refusal.to_string();
    let known = codes.into_iter().find(|(start, _)| reason.starts_with(start));
    let code = known.map_or(-32603, |(_, code)| code);
    Error::new(code, format_args!("err: {reason} (supplied gas {gas})"))
}
