//! revm, over the state after any block.

mod execution;
mod state;

use std::{fmt, sync::Arc};

use aether_consensus::ReadRows;
use alloy_consensus::{Header, Transaction as _, TxEnvelope};
use alloy_primitives::{Address, B256, Bytes, U256, keccak256, map::AddressMap};
use quick_cache::sync::Cache;
use revm::{
    bytecode::Bytecode,
    context::{BlockEnv, CfgEnv},
    primitives::hardfork::SpecId,
};

pub(crate) use self::{
    execution::Env,
    state::{StateAt, account_info, block_hash_slot, bytecode},
};
use crate::{
    config::ChainConfig,
    refusal::Refusal,
    retention::Retention,
    rows::{Account, Head},
    settings::{Database, Settings},
    transaction::{Transaction, TransactionCache},
};

/// The fork of rules versions 1 and 2.
const SPEC: SpecId = SpecId::OSAKA;

/// The number of analysed contracts in memory. Each takes an eighth more than its code.
const CACHED_CONTRACTS: usize = 1024;

/// A chain's parameters, and the caches that all its threads share. The caches are keyed by hash,
/// so they can't change a result.
pub(crate) struct Vm {
    pub(crate) config: ChainConfig,
    pub(crate) retention: Retention,
    pub(crate) transactions: TransactionCache,
    cfg: CfgEnv,
    contracts: Cache<B256, Bytecode>,
}

impl fmt::Debug for Vm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vm").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Vm {
    pub(crate) fn new(config: ChainConfig) -> Self {
        let mut cfg = CfgEnv::new_with_spec(SPEC).with_chain_id(config.chain_id);
        // An impersonated sender may be a contract.
        cfg.disable_eip3607 = config.is_dev;
        let transactions = TransactionCache::new(config.is_dev);
        Self {
            config,
            retention: Retention::default(),
            transactions,
            cfg,
            contracts: Cache::new(CACHED_CONTRACTS),
        }
    }

    /// Returns the latest state in `rows`.
    pub(crate) const fn state<'a>(&'a self, rows: &'a dyn ReadRows) -> StateAt<'a> {
        StateAt::latest(rows, &self.contracts)
    }

    /// Returns the settings of the block after the latest in `rows`.
    pub(crate) fn settings(&self, rows: &dyn ReadRows) -> Settings {
        Settings::read(&self.config, &self.state(rows))
    }

    /// Returns the environment of the block after `head`, made at `time` in milliseconds.
    pub(crate) fn next_env(&self, state: Database<'_>, head: &Head, time: u64) -> Env {
        let mut env = self.env(Settings::read(&self.config, state));
        env.block.number = U256::from(head.number + 1);
        env.block.timestamp = U256::from(time.max(head.time) / 1000);
        env.block.prevrandao = Some(keccak256(head.hash));
        env
    }

    /// Returns the environment of a sealed block. What its header lacks is read from `state`.
    pub(crate) fn past_env(&self, state: Database<'_>, header: &Header) -> Env {
        let mut env = self.env(Settings {
            gas_price: header.base_fee_per_gas.unwrap_or_default(),
            gas_limit: header.gas_limit,
            ..Settings::read(&self.config, state)
        });
        env.block.number = U256::from(header.number);
        env.block.timestamp = U256::from(header.timestamp);
        env.block.beneficiary = header.beneficiary;
        env.block.prevrandao = Some(header.mix_hash);
        env
    }

    fn env(&self, settings: Settings) -> Env {
        let mut cfg = self.cfg.clone();
        cfg.tx_gas_limit_cap = Some(settings.transaction_gas);
        cfg.limit_contract_code_size = usize::try_from(settings.contract_size).ok();
        let block = BlockEnv {
            beneficiary: settings.fee_recipient.unwrap_or_default(),
            gas_limit: settings.gas_limit,
            basefee: settings.gas_price,
            ..BlockEnv::default()
        };
        Env { cfg, block, settings }
    }

    /// Returns the wei per gas that a transaction has paid in its block. This needs no past state.
    pub(crate) fn paid_price(
        &self,
        rows: &dyn ReadRows,
        header: &Header,
        transaction: &TxEnvelope,
    ) -> u128 {
        if header.base_fee_per_gas == Some(0) {
            let Settings { rules, since, .. } = self.settings(rows);
            if rules >= 2 && header.number >= since {
                return 0;
            }
        }
        transaction.effective_gas_price(header.base_fee_per_gas)
    }

    /// Decodes a transaction, and checks that it could be executed in this state, or after earlier
    /// nonces. Returns it with the sender's nonce.
    pub(crate) fn admit(
        &self,
        rows: &dyn ReadRows,
        raw: Bytes,
    ) -> Result<(Arc<Transaction>, u64), Refusal> {
        let state = self.state(rows);
        self.admit_with(
            &self.env(self.settings(rows)),
            &state,
            |sender| state.account(&sender),
            raw,
        )
    }

    /// Like [`admit`](Self::admit) for each, but reads the settings and each account only once.
    pub(crate) fn admit_all(
        &self,
        rows: &dyn ReadRows,
        all: &[Bytes],
    ) -> Vec<Result<(Arc<Transaction>, u64), Refusal>> {
        let state = self.state(rows);
        let env = self.env(self.settings(rows));
        let mut accounts = AddressMap::default();
        let mut account =
            |sender: Address| *accounts.entry(sender).or_insert_with(|| state.account(&sender));
        all.iter().map(|raw| self.admit_with(&env, &state, &mut account, raw.clone())).collect()
    }

    fn admit_with(
        &self,
        env: &Env,
        state: Database<'_>,
        account: impl FnOnce(Address) -> Account,
        raw: Bytes,
    ) -> Result<(Arc<Transaction>, u64), Refusal> {
        let transaction = self.transactions.open(raw)?;
        let want = self.config.chain_id;
        if let Some(have) = transaction.envelope.chain_id().filter(|id| *id != want) {
            return Err(Refusal::Invalid(format!(
                "invalid sender: invalid chain id for signer: have {have} want {want}"
            )));
        }
        env.validate(state, transaction.env())?;
        let Account { nonce: next, balance, .. } = account(transaction.sender);
        let nonce = transaction.envelope.nonce();
        let cost = env.settings.cost(&transaction);
        if nonce < next {
            return Err(Refusal::NonceTooLow { next, nonce });
        }
        if balance < cost {
            return Err(Refusal::InsufficientFunds { balance, cost });
        }
        Ok((transaction, next))
    }
}
