//! The ledger state machine: authorization, nonce ordering and fees.

pub(crate) mod blocks;
pub(crate) mod calls;
pub(crate) mod elections;
mod execution;
pub(crate) mod index;
mod machine;
mod migrations;
mod rule_votes;
pub(crate) mod stake_changes;

use std::{
    cell::{Cell, OnceCell},
    collections::BTreeSet,
};

use aether_consensus::{ReadRows, RowError, View, decode_row};
use aether_ledger_client::{
    Account, Address, Receipt, Transaction, TransactionId, internal::ACCOUNTS, refusal_row, row_key,
};
use aether_light::{Genesis, GroupId};
use quick_cache::sync::Cache;
use serde::de::DeserializeOwned;

use self::{
    blocks::{HookFailure, Rows},
    elections::Tally,
    index::Indexing,
    rule_votes::RuleVotes,
};
pub(crate) use crate::application::Application;
use crate::{
    events::{self, Event, EventPosition},
    genesis::{GenesisConfig, GenesisConfigError, Start},
    host::{BlockInfo, Host},
    params::Params,
    refused::Refused,
    rules::Rules,
    signatures::SignatureCache,
    staking,
    upgrades::{self, InForce, Upgrade},
};

/// How far a transaction's nonce may exceed the account's next nonce and still be accepted.
/// Transactions with the nonces in between are assumed to be in flight.
pub const MAX_AHEAD: u64 = 1024;

/// The number of refused transactions whose reasons a member remembers.
const MAX_REASONS: usize = 4096;

/// A ledger: the [`StateMachine`](aether_consensus::StateMachine) of a group whose accounts make
/// calls to an [`Application`].
///
/// | row | provable | contents |
/// |---|---|---|
/// | `a` and an address | yes | an [`Account`] |
/// | `s` and a node's key | yes | a [`Stake`](crate::Stake) |
/// | `x` and a key | yes | an application row |
/// | `r` and a transaction id | yes | its [`Receipt`] |
/// | `f` and a transaction id | yes | the block that [refused](refusal_row) and charged it |
/// | `e`, a tag and a position | no | an [`Event`] |
/// | `q`, an address and a request id | no | the transaction that has used the id |
/// | `c`, an address and a place | no | a line of a [statement](crate::tokens::statement) |
/// | `E` | no | the first block of the [second edition](Self::is_second_edition) |
/// | `V` | no | the time at which the stakes last changed the validators |
/// | `u` | no | the most recently scheduled [upgrade](Upgrade), and whether it began strict |
/// | `U` and a version | no | nothing: a strict ledger has had these rules |
/// | `v` | no | the validators [elected](crate::tell_ballots), and since when |
/// | `w` | no | the latest block with transactions, its units of work and its event count |
pub struct Ledger<A> {
    pub(crate) application: A,
    pub(crate) chain: GroupId,
    config: GenesisConfig,
    pub(crate) start: Start,
    /// Whether this member proposes, and votes for, the mark that makes block 1 strict.
    pub(crate) wants_mark: bool,
    /// The time of the genesis.
    founded: u64,
    /// The rows before the first block, once they were needed.
    initial_rows: OnceCell<(Rows, Option<HookFailure>)>,
    /// The height from which this member, as a leader, tries a failed migration again.
    next_trial: Cell<u64>,
    signatures: SignatureCache,
    /// The votes received so far in the election of the next validator set.
    pub(crate) tally: Tally,
    rule_votes: RuleVotes,
    indexing: Indexing,
    /// The number of transactions that have used their nonce in the block being executed.
    executed: Cell<u32>,
    /// The latest block's time, and the time that the next would get. The later of the two is used
    /// to check transactions before they are proposed. Execution uses the time of its block.
    time: Cell<u64>,
    pub(crate) clock: Cell<u64>,
    /// The rules of the block that is being executed, or else of the latest.
    block_rules: Cell<Rules>,
    /// Why recent calls were refused. Rows don't say, or rewording an error would fork the ledger.
    reasons: Cache<TransactionId, String>,
}

impl<A: Application> Ledger<A> {
    /// Creates the ledger for a genesis that contains a [`GenesisConfig`].
    ///
    /// # Errors
    /// The group isn't a ledger.
    pub fn new(application: A, genesis: &Genesis) -> Result<Self, GenesisConfigError> {
        let chain = genesis.id()?;
        let (config, start) = Start::decode(&genesis.application)?;
        let rows = blocks::rows_of(&config, &start);
        if config.staking.is_some() && staking::elect(&rows).as_ref() != Some(&genesis.validators) {
            return Err(GenesisConfigError::Validators);
        }
        let rules = Rules::new::<A>(&config, &start, Self::in_force(&rows, 0));
        Ok(Self {
            application,
            chain,
            config,
            wants_mark: start == Start::ByFirstBlock,
            start,
            founded: genesis.time,
            initial_rows: OnceCell::new(),
            next_trial: Cell::new(0),
            signatures: SignatureCache::default(),
            tally: Tally::default(),
            rule_votes: RuleVotes::default(),
            indexing: Indexing::default(),
            executed: Cell::new(0),
            reasons: Cache::new(MAX_REASONS),
            time: Cell::new(genesis.time),
            clock: Cell::new(0),
            block_rules: Cell::new(rules),
        })
    }

    /// Returns the chain id that transactions are signed for.
    pub const fn chain(&self) -> &GroupId {
        &self.chain
    }

    /// Returns the genesis configuration.
    pub const fn beginning(&self) -> &GenesisConfig {
        &self.config
    }

    /// Returns the parameters of a call.
    const fn params(config: &GenesisConfig, rules: Rules) -> Params {
        Params {
            staking: config.staking,
            governor: config.governor,
            unconfirmed_rules: A::UNCONFIRMED_RULES,
            is_dry_run: false,
            version: rules.version,
            is_strict: rules.is_strict,
            is_second_edition: rules.is_second_edition,
        }
    }

    /// Returns the parameters of a hook, which is strict on every ledger.
    const fn hook_params(config: &GenesisConfig, rules: Rules) -> Params {
        Params { is_strict: true, ..Self::params(config, rules) }
    }

    pub(crate) fn in_force(rows: &dyn ReadRows, height: u64) -> InForce {
        upgrades::in_force(rows, height, A::UNCONFIRMED_RULES)
    }

    /// Returns the rules of the block at `height`, which is the next or the last one on `rows`.
    pub(crate) fn rules_at(&self, rows: &dyn ReadRows, height: u64) -> Rules {
        Rules::new::<A>(&self.config, &self.start, Self::in_force(rows, height))
    }

    fn next_rules(&self, view: &View<'_>) -> Rules {
        self.read(view, |rows| self.rules_at(rows, view.height() + 1))
    }

    fn next_block(&self, view: &View<'_>) -> BlockInfo {
        BlockInfo { height: view.height() + 1, time: self.time.get().max(self.clock.get()) }
    }

    /// Whether the next block follows the second edition of this library's own rules:
    ///
    /// - Request ids are in the state, so every member knows them without any old block.
    /// - A call with a field that the application doesn't know is refused.
    /// - Slashing takes its share of any stake, validators can vote to expel a staked one, a stake
    ///   that is unbonding can be staked again, and changes of the validators
    ///   [take turns](Refused::Changing).
    ///
    /// [`found`](Self::found) begins a ledger in this edition. Any other reaches it with
    /// [`SECOND_EDITION_FROM`](Application::SECOND_EDITION_FROM).
    pub fn is_second_edition(&self, view: &View<'_>) -> bool {
        self.next_rules(view).is_second_edition
    }

    /// Whether the next block is strict: a call that it refuses pays its fee, uses its nonce and
    /// counts against its limit of work, and a row that [doesn't decode](Host::read) refuses the
    /// call. New ledgers are strict. A lenient one becomes strict with
    /// [`STRICT_FROM`](Application::STRICT_FROM).
    pub fn is_strict(&self, view: &View<'_>) -> bool {
        self.awaits_mark(view) || self.next_rules(view).is_strict
    }

    fn awaits_mark(&self, view: &View<'_>) -> bool {
        view.height() == 0 && self.wants_mark
    }

    /// Decodes an application row, or returns `None` if it is missing.
    ///
    /// # Errors
    /// The row is not a `T`.
    pub fn row<T: DeserializeOwned>(
        &self,
        view: &View<'_>,
        key: &[u8],
    ) -> Result<Option<T>, RowError> {
        self.read(view, |rows| read_row(rows, key))
    }

    /// Returns an account's balance and next nonce.
    pub fn account(&self, view: &View<'_>, address: &Address) -> Account {
        self.read(view, |rows| account(rows, address))
    }

    /// Returns up to `most` accounts that follow `after`, in address order.
    pub fn accounts(
        &self,
        view: &View<'_>,
        after: Option<&Address>,
        most: usize,
    ) -> Vec<(Address, Account)> {
        let begin = after.map_or_else(
            || vec![ACCOUNTS],
            |it| {
                // The smallest key after this one.
                [&Account::row(it)[..], &[0]].concat()
            },
        );
        let range = &begin[..]..&[ACCOUNTS + 1][..];
        let rows = match view.height() {
            0 => ReadRows::range(self.genesis_rows(), range).collect(),
            _ => view.first(range, most),
        };
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            Some((Address::from_bytes(key[1..].try_into().ok()?), Account::read(Some(&value))?))
        };
        rows.into_iter().filter_map(read).take(most).collect()
    }

    /// Returns a transaction's receipt, or `None` if it is not final or was refused.
    pub fn receipt(&self, view: &View<'_>, id: &TransactionId) -> Option<Receipt> {
        Receipt::read(id, &view.get(&Receipt::row(id))?)
    }

    /// Returns what became of a transaction that has used its nonce: its receipt, or
    /// [`Refused::Charged`]. Returns `None` for any other.
    pub fn outcome(
        &self,
        view: &View<'_>,
        id: &TransactionId,
    ) -> Option<Result<Receipt, Refused<A::Error>>> {
        self.receipt(view, id).map(Ok).or_else(|| {
            let Receipt { height, .. } = Receipt::read(id, &view.get(&refusal_row(id))?)?;
            Some(Err(Refused::Charged { height, reason: self.reasons.get(id) }))
        })
    }

    /// Returns the rules version of the next block, and the most recently scheduled upgrade.
    pub fn rules(&self, view: &View<'_>) -> (u32, Option<Upgrade>) {
        (self.next_rules(view).version, upgrades::newest(view))
    }

    /// Returns the latest events [emitted](Host::emit) with a tag, newest first, optionally only
    /// those before a position.
    pub fn newest(
        &self,
        view: &View<'_>,
        tag: &[u8],
        before: Option<EventPosition>,
        most: usize,
    ) -> Vec<Event> {
        events::newest(view, tag, before, most)
    }

    /// Returns the first events with a tag after a position, oldest first.
    pub fn since(
        &self,
        view: &View<'_>,
        tag: &[u8],
        after: EventPosition,
        most: usize,
    ) -> Vec<Event> {
        events::since(view, tag, after, most)
    }

    /// Runs `read` on the current rows, or on the genesis rows before the first block.
    fn read<T>(&self, view: &View<'_>, read: impl FnOnce(&dyn ReadRows) -> T) -> T {
        if view.height() > 0 { read(view) } else { read(self.genesis_rows()) }
    }

    /// Returns the minimum fee in the next block for a signed or unsigned transaction, or `None` if
    /// the application does not recognize the call, or panics over it.
    pub fn least_fee_at(&self, view: &View<'_>, transaction: &Transaction) -> Option<u64> {
        self.least_fee_under(self.next_rules(view).version, transaction)
    }

    /// Like [`least_fee_at`](Self::least_fee_at), under the rules of the last block that this value
    /// has executed, or else those of the genesis.
    pub fn least_fee(&self, transaction: &Transaction) -> Option<u64> {
        self.least_fee_under(self.block_rules.get().version, transaction)
    }

    pub(crate) fn least_fee_under(&self, rules: u32, transaction: &Transaction) -> Option<u64> {
        Some(self.price(transaction, self.decode_call(transaction, rules).ok()?.units))
    }

    /// Returns the distinct minimum fees of a transaction under all rules that have been in force.
    pub(crate) fn least_fees(&self, view: &View<'_>, transaction: &Transaction) -> BTreeSet<u64> {
        let next = self.next_rules(view);
        let mut versions = blocks::past_rules(view, next);
        versions.insert(next.version);
        versions.into_iter().filter_map(|rules| self.least_fee_under(rules, transaction)).collect()
    }

    fn price(&self, transaction: &Transaction, work: u64) -> u64 {
        self.config.prices.least(transaction.signed_len(), work)
    }

    /// Returns the shared cache of verified signatures.
    pub(crate) const fn signatures(&self) -> &SignatureCache {
        &self.signatures
    }
}

pub(crate) fn account(rows: &dyn ReadRows, address: &Address) -> Account {
    Host::over(rows).account(address)
}

pub(crate) fn read_row<T: DeserializeOwned>(
    rows: &dyn ReadRows,
    key: &[u8],
) -> Result<Option<T>, RowError> {
    rows.get(&row_key(key)).map(|value| decode_row(key, &value)).transpose()
}

/// Whether `time` is so far in the future that it must be in the wrong unit, such as microseconds.
pub(crate) const fn is_far_future(time: u64, now: u64) -> bool {
    time.saturating_sub(now) > 100 * 366 * 86_400_000
}

impl<A> std::fmt::Debug for Ledger<A> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ledger").field("chain", &self.chain).finish_non_exhaustive()
    }
}
