//! An in-memory chain for testing applications.

use std::{collections::BTreeMap, time::Duration};

use aether_consensus::{Validator, Validators};
use aether_core::{Domain, Hash, MeshId, PublicKey, SecretKey};
use aether_ledger_client::{Account, Address, Receipt, Signers, Transaction};
use aether_light::Genesis;
use serde::de::DeserializeOwned;

use crate::{
    genesis::{GenesisConfig, Setup},
    host::{BlockInfo, Host},
    ledger::{Application, Ledger, account, blocks::WriteRows as _, read_row},
    refused::Refused,
    staking::{self, NodeKey},
    upgrades,
};

const KEY: Domain = Domain::new("aether 2026-12 ledger sandbox key v1");

/// A chain without nodes. Each transaction is admitted and executed by the same code that members
/// run, in its own block, one second after the previous block. As in a mempool, a call that is not
/// admitted pays nothing. For faults and several replicas, use a [`Testbed`](crate::Testbed).
pub struct Sandbox<A> {
    genesis: Genesis,
    ledger: Ledger<A>,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    moment: BlockInfo,
}

impl<A: Application> Sandbox<A> {
    /// Creates a chain without fees. The `n`th item of `coins` is the balance of [key](Self::key)
    /// `n`.
    pub fn new(application: A, coins: impl IntoIterator<Item = u64>) -> Self {
        Self::with(application, coins, |_| {})
    }

    /// Creates a chain after `change` has adjusted its genesis configuration. With
    /// [staking](crate::Staking), the proposer has the minimum stake.
    ///
    /// # Panics
    /// If the coin supply overflows, or there are more than about 300 accounts.
    pub fn with(
        application: A,
        coins: impl IntoIterator<Item = u64>,
        change: impl FnOnce(&mut GenesisConfig),
    ) -> Self {
        let addresses = (0..).map(|number| Signers::one(key(number).public()).address());
        let accounts = addresses.zip(coins).collect();
        let mut config = GenesisConfig { accounts, ..GenesisConfig::default() };
        change(&mut config);
        let validators = seat(1, &mut config);
        let mut chain = Self::open(application, genesis(validators, config.encode()));
        // This is what the mark of a new ledger's first block does.
        chain.rows.set(upgrades::RULES, upgrades::strict_from_start(1));
        chain
    }

    /// Creates a chain that begins as a [`Member`](crate::Member) founds it.
    ///
    /// # Panics
    /// As [`with`](Self::with).
    pub fn found(application: A, mut setup: Setup) -> Self {
        let validators = seat(1, &mut setup.config);
        Self::open(application, genesis(validators, setup.or_newest(A::RULES).encode()))
    }

    fn open(application: A, genesis: Genesis) -> Self {
        let ledger = Ledger::new(application, &genesis).expect("invalid genesis configuration");
        let rows = ledger.genesis_rows().clone();
        Self { genesis, ledger, rows, moment: BlockInfo { height: 0, time: 0 } }
    }

    /// Changes the program, and keeps the rows. The rules change by an [upgrade](Host::upgrade).
    pub fn install<B: Application>(self, application: B) -> Sandbox<B> {
        let Self { genesis, mut rows, moment, .. } = self;
        Ledger::<B>::confirm_rules(&mut rows, moment.height, B::RULES.into());
        Sandbox { rows, moment, ..Sandbox::open(application, genesis) }
    }

    /// Returns an account's key, which is the same in every run.
    pub fn key(&self, number: u64) -> SecretKey {
        key(number)
    }

    /// Returns the address of a [key](Self::key)'s single-key account.
    pub fn address(&self, number: u64) -> Address {
        Signers::one(key(number).public()).address()
    }

    /// Returns the account that receives the fees, unless the setup names another.
    pub fn proposer(&self) -> Address {
        self.address(u64::MAX)
    }

    /// Returns the ledger, which provides the chain id for signing.
    pub const fn ledger(&self) -> &Ledger<A> {
        &self.ledger
    }

    /// Advances the chain's clock.
    pub fn pass(&mut self, time: Duration) {
        self.moment.time +=
            u64::try_from(time.as_millis()).expect("the duration in milliseconds overflows a u64");
    }

    /// Returns the latest block's time, in milliseconds since 1970.
    pub const fn passed(&self) -> u64 {
        self.moment.time
    }

    /// Returns a signed transaction for a call from a single-key account, with the minimum fee.
    ///
    /// # Panics
    /// If the call is too long.
    pub fn signed(&self, key: &SecretKey, call: &A::Call) -> Transaction {
        let (chain, signers) = (self.ledger.chain(), Signers::one(key.public()));
        let nonce = self.account(&signers.address()).nonce;
        let made = Transaction::new(chain, signers, nonce, call);
        let mut transaction = made.expect("the call is too large");
        let rules = self.ledger.rules_at(&self.rows, self.moment.height + 1).version;
        transaction.fee = self.ledger.least_fee_under(rules, &transaction).unwrap_or_default();
        transaction.sign(chain, key).expect("the key is the account's only signer");
        transaction
    }

    /// Signs and submits a call from a single-key account.
    ///
    /// # Errors
    /// The call is refused.
    ///
    /// # Panics
    /// If the call is too long.
    pub fn call(&mut self, key: &SecretKey, call: &A::Call) -> Result<Receipt, Refused<A::Error>> {
        self.submit(&self.signed(key, call))
    }

    /// Admits and executes a transaction.
    ///
    /// # Errors
    /// The transaction is refused, and has changed nothing.
    pub fn submit(&mut self, transaction: &Transaction) -> Result<Receipt, Refused<A::Error>> {
        let BlockInfo { height, time } = self.moment;
        let next = BlockInfo { height: height + 1, time: time + 1000 };
        if self.ledger.obstacle(&self.rows, next).is_some() {
            return Err(Refused::Failed);
        }
        let mut block = Host::over(&self.rows);
        self.ledger.begin_block(&mut block, next);
        self.ledger.admit(transaction, &block, next)?;
        let result = self.ledger.execute(transaction, &mut block, next, &self.proposer());
        self.ledger.end_block(&mut block, next);
        // This program is the whole quorum.
        Ledger::<A>::confirm_rules(&mut block, next.height, A::RULES.into());
        let effects = block.finish();
        self.rows.commit(effects);
        self.moment = next;
        result
    }

    /// Returns the validator set chosen by stake, or `None` if the chain has no staking.
    pub fn validators(&self) -> Option<Validators> {
        staking::elect(&self.rows)
    }

    /// Slashes a validator as if it had been proved to equivocate.
    pub fn punish(&mut self, offender: &PublicKey) {
        self.ledger.slash(offender, 0, &mut self.rows, self.moment);
    }

    /// Returns the state of an account.
    pub fn account(&self, address: &Address) -> Account {
        account(&self.rows, address)
    }

    /// Decodes an application row stored by [`Host::write`], or returns `None` if it is missing.
    ///
    /// # Panics
    /// If the row is not a `T`.
    pub fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        read_row(&self.rows, key).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns all ledger and application rows.
    pub const fn rows(&self) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        &self.rows
    }
}

/// Returns `count` validators. With staking, gives each of them the minimum stake.
pub(crate) fn seat(count: usize, config: &mut GenesisConfig) -> Validators {
    let stake = config.staking.map_or(1, |staking| staking.least.max(1));
    let keys = (0..=u64::MAX).rev().take(count).map(|number| key(number).public());
    if config.staking.is_some() {
        let staked = |key| (NodeKey(key), Signers::one(key).address(), stake);
        config.stakes.extend(keys.clone().map(staked));
    }
    Validators::new(keys.map(|key| Validator { key, stake })).expect("invalid number of validators")
}

pub(crate) fn genesis(validators: Validators, application: Vec<u8>) -> Genesis {
    let mesh = MeshId::from_hash(Hash::from_bytes([0; 32]));
    Genesis { mesh, name: "sandbox".to_owned(), time: 0, validators, application }
}

pub(crate) fn key(number: u64) -> SecretKey {
    SecretKey::from_bytes(*KEY.hash(&number.to_be_bytes()).as_bytes())
}

impl<A> std::fmt::Debug for Sandbox<A> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sandbox")
            .field("moment", &self.moment)
            .field("rows", &self.rows.len())
            .finish_non_exhaustive()
    }
}
