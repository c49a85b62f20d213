//! The ledger state machine: authorization, nonce ordering and fees.

mod calls;
pub(crate) mod elections;
pub(crate) mod request_index;

use std::{cell::Cell, cmp::Ordering, collections::BTreeMap, sync::Arc};

use aether_consensus::{Context, Prepare, ReadRows, State, StateMachine, View};
use aether_core::{
    Hash, PublicKey,
    wire::{Reader, Writer},
};
use aether_light::{Evidence, Genesis, GroupId};
use serde::{Serialize, de::DeserializeOwned};

use self::{elections::Tally, request_index::RequestIndex};
use crate::{
    address::{Address, Signers},
    events::{self, Event, EventPosition},
    genesis::{GenesisConfig, GenesisConfigError},
    host::{self, Account, BlockInfo, Caller, Changes, Effects, Host},
    params::Params,
    receipt::{RECEIPTS, Receipt},
    refused::Refused,
    signatures::SignatureCache,
    staking::{self, NodeKey, Stake},
    transaction::{Transaction, TransactionId},
    upgrades::{self, Upgrade},
};

/// How far a transaction's nonce may exceed the account's next nonce and still be accepted.
/// Transactions with the nonces in between are assumed to be in flight.
pub const MAX_AHEAD: u64 = 1024;

/// The row key of the latest block's work counters.
const WORK: &[u8] = b"w";

/// The user-defined logic of a ledger, beyond moving coins.
///
/// ```
/// use aether_ledger::{Application, Host, Sandbox};
///
/// /// Whoever pays ten coins may write on the wall.
/// struct Wall;
///
/// #[derive(Debug, thiserror::Error)]
/// #[error("writing costs ten coins")]
/// struct TooPoor(#[from] aether_ledger::Overdraft);
///
/// impl Application for Wall {
///     type Call = String;
///     type Error = TooPoor;
///
///     fn execute(&self, text: String, host: &mut Host<'_>) -> Result<(), TooPoor> {
///         let (sender, wall) = (*host.sender(), aether_ledger::Address::of_application("wall"));
///         host.pay(&sender, &wall, 10)?;
///         host.write(b"wall", &text);
///         Ok(())
///     }
/// }
///
/// let mut chain = Sandbox::new(Wall, [15]);
/// let alice = chain.key(0);
/// assert!(chain.call(&alice, &"hello".to_owned()).is_ok());
/// assert!(chain.call(&alice, &"again".to_owned()).is_err());
/// assert_eq!(chain.read::<String>(b"wall").as_deref(), Some("hello"));
/// ```
pub trait Application: Send + 'static {
    /// An operation that accounts can request. Encoded as CBOR, at most 32 KiB.
    type Call: Serialize + DeserializeOwned;
    /// The error returned when a call is refused.
    type Error: std::error::Error + Send + Sync + 'static;

    /// The latest version of the execution rules that this program supports: see [`Upgrade`].
    const RULES: u32 = 1;

    /// The latest version that begins at its height without a block's confirmation that a quorum
    /// has it. Once set, it must be the same in all programs of a ledger, for ever.
    ///
    /// With `None`, leaders hold back an upgrade that no quorum has, which takes an honest leader
    /// of this release before its height. A new application should say `Some(1)`, and then relies
    /// on no leader. If a ledger has halted before rules that no program has, give the version that
    /// was in force: it then goes on under that version.
    const UNCONFIRMED_RULES: Option<u32> = None;

    /// Returns a call's units of work, which determine its [price](crate::Prices).
    fn cost(&self, call: &Self::Call) -> u64 {
        let _ = call;
        1
    }

    /// Reconstructs a call from the events that its transaction [emitted](Host::emit), or returns
    /// `None` if that is impossible. `emitted` holds the events tagged with the sender's address,
    /// newest first. If a call can be reconstructed, reusing its request id for a different call is
    /// [refused](crate::Mempool::submit_once).
    fn recall(sender: &Address, emitted: &[Event]) -> Option<Self::Call> {
        let _ = (sender, emitted);
        None
    }

    /// Executes a call. The result must depend only on the arguments and the host, so that all
    /// members reach the same state.
    ///
    /// # Errors
    /// The call is refused and has no effect.
    fn execute(&self, call: Self::Call, host: &mut Host<'_>) -> Result<(), Self::Error>;
}

/// A ledger: the [`StateMachine`] of a group whose accounts make calls to an [`Application`].
///
/// | row | provable | contents |
/// |---|---|---|
/// | `a` and an address | yes | an [`Account`] |
/// | `s` and a node's key | yes | a [`Stake`](crate::Stake) |
/// | `x` and a key | yes | an application row |
/// | `r` and a transaction id | yes | its [`Receipt`] |
/// | `e`, a tag and a position | no | an [`Event`] |
/// | `u` | no | the most recently scheduled [upgrade](Upgrade) |
/// | `v` | no | the validators [elected](crate::tell_ballots), and since when |
/// | `w` | no | the latest block with transactions, its units of work and its event count |
pub struct Ledger<A> {
    application: A,
    pub(crate) chain: GroupId,
    config: GenesisConfig,
    signatures: SignatureCache,
    /// The votes received so far in the election of the next validator set.
    pub(crate) tally: Tally,
    /// The index of the request ids that accounts have used.
    pub(crate) requests: RequestIndex,
    /// The latest block's time, used to check transactions before they are proposed. Execution uses
    /// the time of the block being executed.
    time: Cell<u64>,
}

/// The units of work and the number of events in a block so far.
#[derive(Clone, Copy, Debug, Default)]
struct BlockUsage {
    units: u64,
    events: u32,
}

/// The result of a transaction: its changes, and whether the validator set may change.
#[derive(Debug)]
pub(crate) struct Executed {
    pub(crate) receipt: Receipt,
    pub(crate) changes: Changes,
    pub(crate) stakes_changed: bool,
}

impl<A: Application> Ledger<A> {
    /// Creates the ledger for a genesis that contains a [`GenesisConfig`].
    ///
    /// # Errors
    /// The group isn't a ledger.
    pub fn new(application: A, genesis: &Genesis) -> Result<Self, GenesisConfigError> {
        let (chain, config) = (genesis.id()?, GenesisConfig::of(genesis)?);
        let (signatures, time) = (SignatureCache::default(), Cell::new(genesis.time));
        let (tally, requests) = (Tally::default(), RequestIndex::default());
        let ledger = Self { application, chain, config, signatures, tally, requests, time };
        let is_staked = ledger.config.staking.is_some();
        if is_staked && staking::elect(&ledger.genesis_rows()).as_ref() != Some(&genesis.validators)
        {
            return Err(GenesisConfigError::Validators);
        }
        Ok(ledger)
    }

    /// Returns the chain id that transactions are signed for.
    pub const fn chain(&self) -> &GroupId {
        &self.chain
    }

    /// Returns the genesis configuration.
    pub const fn beginning(&self) -> &GenesisConfig {
        &self.config
    }

    /// Returns the parameters that call execution depends on.
    const fn params(&self) -> Params {
        Params {
            staking: self.config.staking,
            governor: self.config.governor,
            unconfirmed_rules: A::UNCONFIRMED_RULES,
            is_dry_run: false,
        }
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
            || vec![host::ACCOUNTS],
            |it| {
                // The smallest key after this one.
                [&Account::row(it)[..], &[0]].concat()
            },
        );
        let range = &begin[..]..&[host::ACCOUNTS + 1][..];
        let rows = match view.height() {
            0 => Self::genesis_rows(self)
                .into_iter()
                .filter(|(key, _)| range.contains(&&key[..]))
                .collect(),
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

    /// Returns the rules version of the next block, and the most recently scheduled upgrade.
    pub fn rules(&self, view: &View<'_>) -> (u32, Option<Upgrade>) {
        (upgrades::rules(view, view.height() + 1, A::UNCONFIRMED_RULES), upgrades::newest(view))
    }

    /// Checks that a transaction may be proposed, either now or after its account's earlier
    /// transactions. Returns the account's next nonce.
    pub(crate) fn check_admission(
        &self,
        view: &View<'_>,
        transaction: &Transaction,
    ) -> Result<u64, Refused<A::Error>> {
        let moment = BlockInfo { height: view.height() + 1, time: self.time.get() };
        self.read(view, |rows| {
            self.admit(transaction, rows, moment)?;
            Ok(account(rows, &transaction.sender()).nonce)
        })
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
        if view.height() > 0 { read(view) } else { read(&self.genesis_rows()) }
    }

    /// Returns the minimum fee for a signed or unsigned transaction, or `None` if the application
    /// does not recognize the call, or panics over it.
    pub fn least_fee(&self, transaction: &Transaction) -> Option<u64> {
        let (_, units) = self.decode_call(transaction).ok()?;
        Some(self.price(transaction, units))
    }

    fn price(&self, transaction: &Transaction, work: u64) -> u64 {
        self.config.prices.least(transaction.signed_len(), work)
    }

    /// Returns the shared cache of verified signatures.
    pub(crate) const fn signatures(&self) -> &SignatureCache {
        &self.signatures
    }

    /// Runs the stateless checks, and returns the transaction's id, call and units of work.
    fn check_stateless(
        &self,
        transaction: &Transaction,
        time: u64,
    ) -> Result<(TransactionId, A::Call, u64), Refused<A::Error>> {
        let id = self.signatures.verify(&self.chain, transaction)?;
        if transaction.expires != 0 && transaction.expires < time {
            return Err(Refused::Expired);
        }
        let (call, units) = self.decode_call(transaction)?;
        let (fee, least) = (transaction.fee, self.price(transaction, units));
        if fee < least {
            return Err(Refused::Fee { fee, least });
        }
        Ok((id, call, units))
    }

    /// Executes a transaction on these rows.
    pub(crate) fn execute(
        &self,
        transaction: &Transaction,
        rows: &dyn ReadRows,
        at: (BlockInfo, &Address),
    ) -> Result<Executed, Refused<A::Error>> {
        self.execute_with(transaction, rows, at, self.params())
    }

    fn execute_with(
        &self,
        transaction: &Transaction,
        rows: &dyn ReadRows,
        (moment, proposer): (BlockInfo, &Address),
        params: Params,
    ) -> Result<Executed, Refused<A::Error>> {
        let BlockInfo { height, time } = moment;
        if params.is_dry_run
            && is_far_future(transaction.expires, time)
            && !transaction.is_request()
        {
            return Err(Refused::Far);
        }
        let (id, call, units) = self.check_stateless(transaction, time)?;
        let caller = Caller { sender: transaction.sender(), id };
        let mut host = Host::new(rows, params, caller, moment);
        let (mut account, fee) = (host.account(&caller.sender), transaction.fee);
        check_nonce(transaction.nonce, account.nonce)?;
        let mut work = BlockUsage::of(rows, height);
        let most = self.config.prices.most_work;
        let done = work.units.checked_add(units).filter(|done| *done <= most);
        work.units = done.ok_or(Refused::Full)?;
        account.nonce += 1;
        host.set_account(&caller.sender, account);
        let paid = host.pay(&caller.sender, proposer, fee);
        paid.map_err(|poor| Refused::Poor { has: poor.has, fee })?;
        self.run_call(call, &mut host)?;
        let receipt = Receipt { id, height, time };
        Ok(finish_transaction(receipt, host.finish(), work))
    }

    /// Checks against the finalized state that a transaction may be proposed.
    pub(crate) fn admit(
        &self,
        transaction: &Transaction,
        rows: &dyn ReadRows,
        moment: BlockInfo,
    ) -> Result<(), Refused<A::Error>> {
        // The block's proposer, who receives the fee, is not known yet. Assume that it isn't the
        // sender, so that the call can't spend the fee.
        let params = Params { is_dry_run: true, ..self.params() };
        let at = (moment, &null_caller().sender);
        let executed = self.execute_with(transaction, rows, at, params);
        executed.map(drop).or_else(allow_nonce_gap)
    }

    /// Returns the rows of the genesis state.
    pub(crate) fn genesis_rows(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut rows = BTreeMap::new();
        let GenesisConfig { accounts, stakes, .. } = &self.config;
        let staked = stakes.iter().map(|(_, _, coins)| (staking::stake_account(), *coins));
        for (address, coins) in accounts.iter().copied().chain(staked) {
            let before = account(&rows, &address);
            let has = Account { coins: before.coins + coins, ..before };
            rows.insert(Account::row(&address), has.value());
        }
        for (NodeKey(key), owner, coins) in stakes {
            let stake = Stake { owner: *owner, coins: *coins, until: None };
            rows.insert(Stake::row(key), encode(&stake));
        }
        rows
    }

    /// Returns the effects of slashing a validator that equivocated.
    pub(crate) fn slash(
        &self,
        offender: &PublicKey,
        rows: &dyn ReadRows,
        moment: BlockInfo,
    ) -> Effects {
        let mut host = Host::new(rows, self.params(), null_caller(), moment);
        host.slash(offender);
        host.finish()
    }
}

impl BlockUsage {
    fn of(rows: &dyn ReadRows, height: u64) -> Self {
        let row = rows.get(WORK).unwrap_or_default();
        let mut reader = Reader::new(&row);
        match (reader.u64(), reader.u64(), reader.u32()) {
            (Ok(at), Ok(units), Ok(events)) if at == height => Self { units, events },
            _ => Self::default(),
        }
    }

    fn value(self, height: u64) -> Vec<u8> {
        let mut writer = Writer::with_capacity(20);
        writer.u64(height).u64(self.units).u32(self.events);
        writer.finish()
    }
}

/// Adds the event, receipt and block usage rows to a call's changes.
fn finish_transaction(receipt: Receipt, done: Effects, mut work: BlockUsage) -> Executed {
    let Effects { mut changes, events, stakes_changed } = done;
    for (tag, data) in events {
        let key = events::key(&tag, (receipt.height, work.events));
        changes.insert(key, Some([receipt.id.0.as_ref(), &data[..]].concat()));
        work.events += 1;
    }
    changes.insert(Receipt::row(&receipt.id), Some(receipt.value()));
    changes.insert(WORK.to_vec(), Some(work.value(receipt.height)));
    Executed { receipt, changes, stakes_changed }
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).expect("writing to a Vec cannot fail");
    bytes
}

/// Checks that `nonce` is the account's next nonce.
fn check_nonce<E>(nonce: u64, next: u64) -> Result<(), Refused<E>> {
    match nonce.cmp(&next) {
        Ordering::Less => Err(Refused::Used { nonce, next }),
        Ordering::Equal => Ok(()),
        Ordering::Greater => Err(Refused::Early { nonce, next }),
    }
}

/// Accepts a nonce that is slightly ahead, since earlier transactions may be in flight.
fn allow_nonce_gap<E>(refused: Refused<E>) -> Result<(), Refused<E>> {
    match refused {
        Refused::Early { nonce, next } if nonce - next <= MAX_AHEAD => Ok(()),
        refused => Err(refused),
    }
}

fn null_caller() -> Caller {
    let none = [0; 32];
    Caller { sender: Address::from_bytes(none), id: TransactionId(Hash::from_bytes(none)) }
}

pub(crate) fn account(rows: &dyn ReadRows, address: &Address) -> Account {
    Host::new(rows, Params::default(), null_caller(), BlockInfo { height: 0, time: 0 })
        .account(address)
}

/// Applies row changes, and updates the validator set if the stakes require it.
fn write(changes: Changes, stakes_changed: bool, state: &mut State<'_>) {
    for (key, value) in changes {
        match value {
            Some(value) => state.put(&key, value),
            None => state.remove(&key),
        }
    }
    if stakes_changed
        && let Some(elected) = staking::elect(&*state)
        && elected != *state.validators()
    {
        state.set_validators(elected);
    }
}

impl<A: Application> StateMachine for Ledger<A> {
    type Command = Transaction;
    type Reply = Result<Receipt, Refused<A::Error>>;

    /// This check does not execute the call; only the [`Mempool`](crate::Mempool) does a dry run.
    /// Callers that bypass the mempool get the application's result once the transaction is final.
    fn check(&self, transaction: &Transaction, state: &View<'_>) -> Result<(), String> {
        if let Some(ballots) = self.ballots(transaction) {
            return self.check_ballots(&ballots).map_err(|refused| refused.to_string());
        }
        let (has, fee) = (self.account(state, &transaction.sender()), transaction.fee);
        let judge = || {
            self.check_stateless(transaction, self.time.get())?;
            check_nonce(transaction.nonce, has.nonce)?;
            if has.coins < fee { Err(Refused::Poor { has: has.coins, fee }) } else { Ok(()) }
        };
        judge().or_else(allow_nonce_gap).map_err(|refused: Refused<A::Error>| refused.to_string())
    }

    /// Verifies signatures ahead of execution and caches the result.
    fn prepare(&self) -> Option<Prepare<Transaction>> {
        let (signatures, chain) = (self.signatures.clone(), self.chain);
        Some(Arc::new(move |transactions| drop(signatures.verify_all(&chain, transactions))))
    }

    /// Account, receipt, stake and application rows are provable.
    fn is_proved(&self, key: &[u8]) -> bool {
        matches!(key.first(), Some(&(host::ACCOUNTS | RECEIPTS | staking::STAKES | host::APP_ROWS)))
    }

    fn rules(&self) -> u64 {
        A::RULES.into()
    }

    fn wants_quorum_rules(
        &self,
        version: u64,
        commands: &mut dyn Iterator<Item = Transaction>,
        state: &View<'_>,
    ) -> bool {
        let Some(governor) = self.config.governor else { return false };
        let mut senders = commands.map(|transaction| transaction.sender());
        // The governor may name the very next block, so its own block must be able to hold that.
        upgrades::reschedule(state, state.height(), version, A::UNCONFIRMED_RULES).is_some()
            || (A::UNCONFIRMED_RULES.is_none() && senders.any(|sender| sender == governor))
    }

    fn on_quorum_rules(&self, context: &Context<'_>, version: u64, state: &mut State<'_>) {
        if let Some(row) =
            upgrades::reschedule(state, context.height, version, A::UNCONFIRMED_RULES)
        {
            state.put(upgrades::RULES, row);
        }
    }

    fn knows(&self, context: &Context<'_>, state: &View<'_>) -> Result<(), String> {
        let rules = upgrades::rules(state, context.height, A::UNCONFIRMED_RULES);
        let known = A::RULES;
        let height = context.height;
        let reason = || {
            format!(
                "the ledger uses rules version {rules} from block {height} on, but this program \
                 supports only up to version {known}: upgrade it. If no program has that version, \
                 set `Application::UNCONFIRMED_RULES` to the version in force, on all members"
            )
        };
        if rules <= known { Ok(()) } else { Err(reason()) }
    }

    fn begin(&self, context: &Context<'_>, state: &mut State<'_>) {
        self.time.set(context.time);
        if context.height == 1 {
            let begin = Self::genesis_rows(self).into_iter();
            write(begin.map(|(key, value)| (key, Some(value))).collect(), false, state);
        }
    }

    fn apply(
        &self,
        context: &Context<'_>,
        transaction: Transaction,
        state: &mut State<'_>,
    ) -> Self::Reply {
        if let Some(ballots) = self.ballots(&transaction) {
            return self.elect(context, (&transaction, &ballots), state);
        }
        let proposer = Signers::one(*context.proposer).address();
        let executed = self.execute(&transaction, state, (block_info(context), &proposer))?;
        write(executed.changes, executed.stakes_changed, state);
        self.index_request(&transaction, executed.receipt.id);
        Ok(executed.receipt)
    }

    fn recovered(&self, context: &Context<'_>, state: &mut State<'_>) {
        let mut host = Host::new(&*state, self.params(), null_caller(), block_info(context));
        host.reseat(state.validators());
        let Effects { changes, .. } = host.finish();
        write(changes, false, state);
    }

    fn punish(
        &self,
        context: &Context<'_>,
        offender: &PublicKey,
        _: &Evidence,
        state: &mut State<'_>,
    ) {
        let Effects { changes, stakes_changed, .. } =
            self.slash(offender, state, block_info(context));
        write(changes, stakes_changed, state);
    }
}

/// Whether `time` is so far in the future that it must be in the wrong unit, such as microseconds.
pub(crate) const fn is_far_future(time: u64, now: u64) -> bool {
    time.saturating_sub(now) > 100 * 366 * 86_400_000
}

const fn block_info(context: &Context<'_>) -> BlockInfo {
    BlockInfo { height: context.height, time: context.time }
}

impl<A> std::fmt::Debug for Ledger<A> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ledger").field("chain", &self.chain).finish_non_exhaustive()
    }
}
