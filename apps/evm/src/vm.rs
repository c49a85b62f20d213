//! revm, over the state after any block.

use std::{convert::Infallible, fmt, sync::Arc};

use aether_consensus::ReadRows;
use alloy_consensus::{Header, Transaction as _};
use alloy_eips::eip2935::{HISTORY_SERVE_WINDOW, HISTORY_STORAGE_ADDRESS};
use alloy_primitives::{Address, B256, Bytes, U256, keccak256};
use quick_cache::sync::Cache;
use revm::{
    DatabaseRef, ExecuteEvm as _,
    bytecode::Bytecode,
    context::{
        BlockEnv, CfgEnv, Evm, FrameStack, TxEnv,
        result::{EVMError, ResultAndState},
    },
    database::WrapDatabaseRef,
    handler::{
        EthPrecompiles, MainnetContext, MainnetEvm,
        instructions::EthInstructions,
        validation::{validate_initial_tx_gas, validate_tx_env},
    },
    primitives::hardfork::SpecId,
    state::AccountInfo,
};

use crate::{
    config::ChainConfig,
    refusal::Refusal,
    rows::{self, Account, Head},
    transaction::{Transaction, TransactionCache},
};

/// The fork of rules version 1.
const SPEC: SpecId = SpecId::OSAKA;

/// The gas limit of one transaction (EIP-7825).
pub(crate) const MAX_TRANSACTION_GAS: u64 = 1 << 24;

/// The number of analysed contracts in memory, each of at most 27 KiB.
const CACHED_CONTRACTS: usize = 1024;

/// A chain's parameters, and the caches that all its threads share. The caches are keyed by hash,
/// so they can't change a result.
pub(crate) struct Vm {
    pub(crate) config: ChainConfig,
    pub(crate) transactions: TransactionCache,
    pub(crate) cfg: CfgEnv,
    contracts: Cache<B256, Bytecode>,
}

impl fmt::Debug for Vm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vm").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Vm {
    pub(crate) fn new(config: ChainConfig) -> Self {
        let cfg = CfgEnv::new_with_spec(SPEC).with_chain_id(config.chain_id);
        Self {
            config,
            transactions: TransactionCache::new(),
            cfg,
            contracts: Cache::new(CACHED_CONTRACTS),
        }
    }

    /// Returns the latest state in `rows`.
    pub(crate) const fn state<'a>(&'a self, rows: &'a dyn ReadRows) -> StateAt<'a> {
        StateAt { rows, past: None, parent: None, contracts: &self.contracts }
    }

    /// Returns the environment of the block after `head`, made at `time` in milliseconds.
    pub(crate) fn next_block(&self, head: &Head, time: u64) -> BlockEnv {
        self.block(head.number + 1, time.max(head.time) / 1000, keccak256(head.hash))
    }

    /// Returns the environment in which a block was executed.
    pub(crate) fn past_block(&self, header: &Header) -> BlockEnv {
        self.block(header.number, header.timestamp, header.mix_hash)
    }

    fn block(&self, number: u64, timestamp: u64, mix_hash: B256) -> BlockEnv {
        BlockEnv {
            number: U256::from(number),
            timestamp: U256::from(timestamp),
            gas_limit: self.config.gas_limit,
            basefee: self.config.gas_price,
            prevrandao: Some(mix_hash),
            ..BlockEnv::default()
        }
    }

    /// Decodes a transaction, and checks that it could be executed in this state, or after earlier
    /// nonces. Returns it with the sender's nonce.
    pub(crate) fn admit(
        &self,
        rows: &dyn ReadRows,
        raw: Bytes,
    ) -> Result<(Arc<Transaction>, u64), Refusal> {
        let transaction = self.transactions.open(raw)?;
        let want = self.config.chain_id;
        if let Some(have) = transaction.envelope.chain_id().filter(|id| *id != want) {
            return Err(Refusal::Invalid(format!(
                "invalid sender: invalid chain id for signer: have {have} want {want}"
            )));
        }
        let state = self.state(rows);
        let env = transaction.env();
        validate_initial_tx_gas(&env, SPEC, false, false, MAX_TRANSACTION_GAS, None)?;
        let context = context(&self.cfg, &self.block(0, 0, B256::ZERO), &state);
        validate_tx_env(context.with_tx(env), SPEC)?;
        let Account { nonce: next, balance, .. } = state.account(&transaction.sender);
        let nonce = transaction.envelope.nonce();
        let cost = transaction.cost();
        if nonce < next {
            return Err(Refusal::NonceTooLow { next, nonce });
        }
        if balance < cost {
            return Err(Refusal::InsufficientFunds { balance, cost });
        }
        Ok((transaction, next))
    }
}

/// A state that revm can read. Its type is erased so that revm is compiled once.
pub(crate) type Database<'a> = &'a dyn DatabaseRef<Error = Infallible>;

pub(crate) fn context<'a>(
    cfg: &CfgEnv,
    block: &BlockEnv,
    state: Database<'a>,
) -> MainnetContext<WrapDatabaseRef<Database<'a>>> {
    let mut context = MainnetContext::new(WrapDatabaseRef(state), SPEC);
    context.cfg.clone_from(cfg);
    context.block.clone_from(block);
    context
}

/// Executes a transaction, and returns its changes without applying them.
pub(crate) fn execute(
    cfg: &CfgEnv,
    block: &BlockEnv,
    state: Database<'_>,
    transaction: TxEnv,
) -> Result<ResultAndState, Refusal> {
    // `build_mainnet` would allocate eight frames, which costs more than executing a transfer.
    let mut evm: MainnetEvm<_> = Evm {
        ctx: context(cfg, block, state),
        inspector: (),
        instruction: EthInstructions::new_mainnet_with_spec(SPEC),
        precompiles: EthPrecompiles::new(SPEC),
        frame_stack: FrameStack::new(),
    };
    evm.transact(transaction).map_err(refusal)
}

pub(crate) fn refusal(error: EVMError<Infallible>) -> Refusal {
    match error {
        EVMError::Transaction(invalid) => invalid.into(),
        other => Refusal::invalid(other),
    }
}

/// Returns the contract and slot in which the next block records the hash of this one (EIP-2935).
pub(crate) fn block_hash_slot(number: u64) -> (Address, U256) {
    (HISTORY_STORAGE_ADDRESS, U256::from(number) % U256::from(HISTORY_SERVE_WINDOW))
}

/// Returns an account as revm takes it, if it exists.
pub(crate) fn account_info(account: Account) -> Option<AccountInfo> {
    let Account { nonce, balance, code_hash } = account;
    let info = || AccountInfo { nonce, balance, code_hash, code: None, ..Default::default() };
    (account != Account::EMPTY).then(info)
}

/// Analyses code, which may be a delegation (EIP-7702).
pub(crate) fn bytecode(code: Bytes) -> Bytecode {
    Bytecode::new_raw_checked(code.clone()).unwrap_or_else(|_| Bytecode::new_legacy(code))
}

/// The accounts and their storage after one block.
#[derive(Clone, Copy)]
pub(crate) struct StateAt<'a> {
    rows: &'a dyn ReadRows,
    /// The block, unless it is the latest.
    past: Option<u64>,
    /// The block whose child is being executed.
    parent: Option<u64>,
    contracts: &'a Cache<B256, Bytecode>,
}

impl StateAt<'_> {
    /// Returns the state after an earlier block, which must not be pruned.
    pub(crate) const fn after(self, number: u64) -> Self {
        Self { past: Some(number), ..self }
    }

    /// Returns the state that the child of a block starts from: the contract of EIP-2935 has that
    /// block's hash, which is written only when the child is sealed.
    pub(crate) const fn building_on(self, number: u64) -> Self {
        Self { parent: Some(number), ..self }
    }

    /// Returns a row's value before its first later change, or else its current value.
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        let changed = self.past.and_then(|number| {
            let prefix = rows::past_values(key);
            let start = rows::numbered(&prefix, number + 1);
            let end = rows::numbered(&prefix, u64::MAX);
            self.rows.range(&start..&end).next()
        });
        match changed {
            Some((_, before)) => Some(before).filter(|value| !value.is_empty()),
            None => self.rows.get(key),
        }
    }

    pub(crate) fn account(&self, address: &Address) -> Account {
        let value = self.get(&rows::account_key(address));
        value.and_then(|value| alloy_rlp::decode_exact(value).ok()).unwrap_or(Account::EMPTY)
    }

    pub(crate) fn slot(&self, address: &Address, slot: U256) -> U256 {
        if let Some(parent) = self.parent
            && *address == HISTORY_STORAGE_ADDRESS
            && slot == block_hash_slot(parent).1
        {
            return rows::block_hash(self.rows, parent).unwrap_or_default().into();
        }
        let value = self.get(&rows::slot_key(address, slot));
        value.and_then(|value| U256::try_from_be_slice(&value)).unwrap_or_default()
    }

    pub(crate) fn code(&self, hash: B256) -> Bytecode {
        if let Some(code) = self.contracts.get(&hash) {
            return code;
        }
        // A miss isn't cached, since it may be a failed read.
        let Some(code) = self.rows.get(&rows::code_key(&hash)) else { return Bytecode::new() };
        let code = bytecode(code.into());
        self.contracts.insert(hash, code.clone());
        code
    }
}

impl DatabaseRef for StateAt<'_> {
    type Error = Infallible;

    fn basic_ref(&self, address: Address) -> Result<Option<AccountInfo>, Infallible> {
        Ok(account_info(self.account(&address)))
    }

    fn code_by_hash_ref(&self, hash: B256) -> Result<Bytecode, Infallible> {
        Ok(self.code(hash))
    }

    fn storage_ref(&self, address: Address, slot: U256) -> Result<U256, Infallible> {
        Ok(self.slot(&address, slot))
    }

    fn block_hash_ref(&self, number: u64) -> Result<B256, Infallible> {
        Ok(rows::block_hash(self.rows, number).unwrap_or_default())
    }
}
