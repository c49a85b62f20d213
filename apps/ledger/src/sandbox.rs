//! An in-memory chain for testing applications.

use std::{collections::BTreeMap, time::Duration};

use aether_consensus::{Validator, Validators};
use aether_core::{Domain, Hash, MeshId, PublicKey, SecretKey};
use aether_light::Genesis;
use serde::de::DeserializeOwned;

use crate::{
    address::{Address, Signers},
    genesis::GenesisConfig,
    host::{Account, BlockInfo, Changes, row_key},
    ledger::{Application, Ledger, account},
    receipt::Receipt,
    refused::Refused,
    staking::{self, NodeKey},
    transaction::Transaction,
    upgrades,
};

const KEY: Domain = Domain::new("aether 2026-12 ledger sandbox key v1");

/// A chain without nodes. Each transaction is admitted and executed by the same code that members
/// run, in its own block, one second after the previous block.
pub struct Sandbox<A> {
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
        let proposer = key(u64::MAX).public();
        let addresses = (0..).map(|number| Signers::one(key(number).public()).address());
        let accounts = addresses.zip(coins).collect();
        let mut beginning = GenesisConfig { accounts, ..GenesisConfig::default() };
        change(&mut beginning);
        let stake = beginning.staking.map_or(1, |staking| staking.least.max(1));
        if beginning.staking.is_some() {
            let owner = Signers::one(proposer).address();
            beginning.stakes.push((NodeKey(proposer), owner, stake));
        }
        let validator = Validator { key: proposer, stake };
        let genesis = Genesis {
            mesh: MeshId::from_hash(Hash::from_bytes([0; 32])),
            name: "sandbox".to_owned(),
            time: 0,
            validators: Validators::new([validator]).expect("one validator is a valid set"),
            application: beginning.encode(),
        };
        let ledger = Ledger::new(application, &genesis).expect("invalid genesis configuration");
        let rows = ledger.genesis_rows();
        Self { ledger, rows, moment: BlockInfo { height: 0, time: 0 } }
    }

    /// Returns an account's key, which is the same in every run.
    pub fn key(&self, number: u64) -> SecretKey {
        key(number)
    }

    /// Returns the address of a [key](Self::key)'s single-key account.
    pub fn address(&self, number: u64) -> Address {
        Signers::one(key(number).public()).address()
    }

    /// Returns the account that receives the fees.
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
        transaction.fee =
            self.ledger.least_fee(&transaction).expect("failed to decode the encoded call");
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
        self.ledger.admit(transaction, &self.rows, next)?;
        let done = self.ledger.execute(transaction, &self.rows, (next, &self.proposer()));
        self.moment = next;
        let done = done?;
        self.apply_changes(done.changes);
        // This program is the whole quorum.
        let row =
            upgrades::reschedule(&self.rows, next.height, A::RULES.into(), A::UNCONFIRMED_RULES);
        self.rows.extend(row.map(|row| (upgrades::RULES.to_vec(), row)));
        Ok(done.receipt)
    }

    fn apply_changes(&mut self, changes: Changes) {
        for (key, value) in changes {
            match value {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
    }

    /// Returns the validator set chosen by stake, or `None` if the chain has no staking.
    pub fn validators(&self) -> Option<Validators> {
        staking::elect(&self.rows)
    }

    /// Slashes a validator as if it had been proved to equivocate.
    pub fn punish(&mut self, offender: &PublicKey) {
        let done = self.ledger.slash(offender, &self.rows, self.moment);
        self.apply_changes(done.changes);
    }

    /// Returns the state of an account.
    pub fn account(&self, address: &Address) -> Account {
        account(&self.rows, address)
    }

    /// Decodes an application row stored by [`Host::write`](crate::Host::write).
    pub fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        ciborium::from_reader(&self.rows.get(&row_key(key))?[..]).ok()
    }

    /// Returns all ledger and application rows.
    pub const fn rows(&self) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        &self.rows
    }
}

fn key(number: u64) -> SecretKey {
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
