//! What happens around a block's transactions: the initial rows, the hooks and the counters.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use aether_consensus::ReadRows;
use aether_core::{
    PublicKey,
    wire::{Reader, Writer},
};
use aether_ledger_client::{Account, TransactionId, row_key};

use super::{Application, Ledger, account, calls};
use crate::{
    events,
    genesis::{GenesisConfig, Start},
    host::{BlockInfo, Caller, Changes, Effects, Host},
    params::Params,
    records::{self, Records, Stamp},
    refused::Refused,
    rules::Rules,
    staking::{self, NodeKey, Stake},
    upgrades,
};

/// The row key of the latest block's counters.
const WORK: &[u8] = b"w";
/// The key prefix of the versions that a strict ledger has left behind.
const PAST_RULES: &[u8] = b"U";

/// All rows of a ledger, in memory.
pub(crate) type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// The rows that a block is executed on: a member's, or those of a test.
pub(crate) trait WriteRows: ReadRows {
    fn change(&mut self, changes: Changes);

    /// Makes the validators those that the stakes elect. In the second edition, the next change
    /// [waits](Self::must_wait) for some time after `now`.
    fn elect_by_stake(&mut self, now: Option<u64>) {
        let _ = now;
    }

    /// Whether a call would change the validators too soon after the last change.
    fn must_wait(&self, call: &Host<'_>) -> bool {
        let _ = call;
        false
    }

    /// Keeps a record that isn't agreed on. Only a member does.
    fn keep_locally(&mut self, key: &[u8], value: Vec<u8>) {
        let _ = (key, value);
    }

    fn keep(&mut self, records: Records, is_agreed: bool) {
        for (key, value) in records {
            if is_agreed { self.set(&key, value) } else { self.keep_locally(&key, value) }
        }
    }

    fn set(&mut self, key: &[u8], value: Vec<u8>) {
        self.change(Changes::from([(key.to_vec(), Some(value))]));
    }

    fn commit(&mut self, effects: Effects) {
        self.change(effects.changes);
        if effects.stakes_changed {
            self.elect_by_stake(effects.time);
        }
    }
}

impl WriteRows for Rows {
    fn change(&mut self, changes: Changes) {
        for (key, value) in changes {
            match value {
                Some(value) => self.insert(key, value),
                None => self.remove(&key),
            };
        }
    }
}

impl WriteRows for Host<'_> {
    fn change(&mut self, changes: Changes) {
        changes.into_iter().for_each(|(key, value)| self.set_row(key, value));
    }
}

/// The units of work and the number of events in a block so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BlockUsage {
    height: u64,
    pub(super) units: u64,
    pub(super) events: u32,
    /// The units of refused calls. They leave the row when the block ends.
    pub(super) refused: u64,
}

impl BlockUsage {
    pub(super) fn of(rows: &dyn ReadRows, height: u64) -> Self {
        let row = rows.get(WORK).unwrap_or_default();
        let mut reader = Reader::new(&row);
        match (reader.u64(), reader.u64(), reader.u32()) {
            (Ok(at), Ok(units), Ok(events)) if at == height => {
                Self { height, units, events, refused: reader.u64().unwrap_or(0) }
            }
            _ => Self { height, ..Self::default() },
        }
    }

    pub(super) fn has_room(self, units: u64, most: u64) -> bool {
        (self.units + self.refused).checked_add(units).is_some_and(|all| all <= most)
    }

    fn value(self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(28);
        writer.u64(self.height).u64(self.units).u32(self.events);
        if self.refused > 0 {
            writer.u64(self.refused);
        }
        writer.finish()
    }

    /// Adds the rows of the events, and of these counters, to the changes.
    pub(super) fn record(mut self, id: &TransactionId, mut effects: Effects) -> Effects {
        for (tag, data) in effects.events.drain(..) {
            let key = events::key(&tag, (self.height, self.events));
            effects.changes.insert(key, Some([id.0.as_ref(), &data[..]].concat()));
            self.events += 1;
        }
        effects.changes.insert(WORK.to_vec(), Some(self.value()));
        effects
    }
}

/// A hook that has failed, and so has changed nothing.
#[derive(Clone, Debug, thiserror::Error)]
#[error("`Application::{hook}` failed: {reason}")]
pub(crate) struct HookFailure {
    pub(crate) hook: &'static str,
    pub(crate) reason: String,
}

/// Returns the rows that a genesis spells out.
pub(crate) fn rows_of(config: &GenesisConfig, start: &Start) -> Rows {
    let mut rows = Rows::new();
    let staked = config.stakes.iter().map(|(_, _, coins)| (staking::stake_account(), *coins));
    for (address, coins) in config.accounts.iter().copied().chain(staked) {
        let before = account(&rows, &address);
        let has = Account { coins: before.coins + coins, ..before };
        rows.insert(Account::row(&address), has.value());
    }
    for (NodeKey(key), owner, coins) in &config.stakes {
        let stake = Stake { owner: *owner, coins: *coins, until: None };
        let mut bytes = Vec::new();
        ciborium::into_writer(&stake, &mut bytes).expect("writing to a Vec cannot fail");
        rows.insert(Stake::row(key), bytes);
    }
    if let Start::Strict { rules, rows: own, .. } = start {
        rows.set(upgrades::RULES, upgrades::strict_from_start(*rules));
        rows.extend(own.iter().map(|(key, value)| (row_key(key), value.clone())));
    }
    rows
}

/// Returns the versions that a ledger has left behind. A lenient one has no record of them, so for
/// it the last numbers below its version stand in.
pub(super) fn past_rules(rows: &dyn ReadRows, now: Rules) -> BTreeSet<u32> {
    let keys = rows.scan(PAST_RULES).into_keys();
    let recorded = keys.filter_map(|key| Some(u32::from_be_bytes(*key.last_chunk()?)));
    let guessed = (1..now.version).rev().take(256).chain([1]).filter(|_| !now.began_strict);
    recorded.chain(guessed).chain(now.follows).collect()
}

impl<A: Application> Ledger<A> {
    /// Returns the rows before the first block.
    pub(crate) fn genesis_rows(&self) -> &Rows {
        &self.initial_state().0
    }

    pub(super) fn initial_state(&self) -> &(Rows, Option<HookFailure>) {
        self.initial_rows.get_or_init(|| {
            let mut rows = rows_of(&self.config, &self.start);
            let failure =
                Self::init(&self.application, &self.config, &self.start, &mut rows, self.founded);
            (rows, failure)
        })
    }

    pub(crate) fn init(
        application: &A,
        config: &GenesisConfig,
        start: &Start,
        rows: &mut impl WriteRows,
        time: u64,
    ) -> Option<HookFailure> {
        let block = BlockInfo { height: 0, time };
        let params =
            Self::hook_params(config, Rules::new::<A>(config, start, Self::in_force(rows, 0)));
        Self::run_hook("init", params, rows, block, |host| application.init(host))
    }

    /// Runs the hooks before a block's transactions. Returns the first failure, which is logged.
    pub(crate) fn begin_block(
        &self,
        rows: &mut impl WriteRows,
        block: BlockInfo,
    ) -> Option<HookFailure> {
        let failure = self.migrate(rows, block);
        self.block_rules.set(self.rules_at(rows, block.height));
        self.executed.set(0);
        let hook = |host: &mut Host<'_>| self.application.begin_block(host);
        let later = Self::run_hook("begin_block", self.block_params(), rows, block, hook);
        failure.or(later)
    }

    pub(super) fn migrate(
        &self,
        rows: &mut impl WriteRows,
        block: BlockInfo,
    ) -> Option<HookFailure> {
        let rules = self.rules_at(rows, block.height);
        let from = rules.follows?;
        let hook = |host: &mut Host<'_>| self.application.migrate(from, host);
        let failure =
            Self::run_hook("migrate", Self::hook_params(&self.config, rules), rows, block, hook);
        if rules.is_strict {
            rows.set(&[PAST_RULES, &from.to_be_bytes()].concat(), Vec::new());
        }
        failure
    }

    /// Runs the hook after a block's transactions. Returns its failure, which is logged.
    pub(crate) fn end_block(
        &self,
        rows: &mut impl WriteRows,
        block: BlockInfo,
    ) -> Option<HookFailure> {
        let usage = BlockUsage::of(rows, block.height);
        if usage.refused > 0 {
            rows.set(WORK, BlockUsage { refused: 0, ..usage }.value());
        }
        let hook = |host: &mut Host<'_>| self.application.end_block(host);
        Self::run_hook("end_block", self.block_params(), rows, block, hook)
    }

    fn run_hook(
        hook: &'static str,
        params: Params,
        rows: &mut impl WriteRows,
        block: BlockInfo,
        code: impl FnOnce(&mut Host<'_>) -> Result<(), A::Error>,
    ) -> Option<HookFailure> {
        let mut host = Host::new(&*rows, params, Caller::NOBODY, block);
        if let Err(refused) = calls::run(&mut host, code) {
            let reason = match refused {
                Refused::Failed => None,
                refused => calls::guarded(move || refused.to_string()),
            };
            let reason = reason.unwrap_or_else(|| "it panicked, or wrote too large a row".into());
            tracing::error!(hook, height = block.height, %reason, "a hook failed, without effect");
            return Some(HookFailure { hook, reason });
        }
        let mut effects = host.finish();
        // A hook that does nothing must write nothing, or old blocks would give other rows.
        if !effects.events.is_empty() {
            effects = BlockUsage::of(rows, block.height).record(&Caller::NOBODY.id, effects);
        }
        rows.commit(effects);
        None
    }

    /// Holds or releases a pending upgrade, after a block has stated which rules a quorum has.
    pub(crate) fn confirm_rules(rows: &mut impl WriteRows, height: u64, version: u64) {
        if let Some(row) = upgrades::reschedule(rows, height, version, A::UNCONFIRMED_RULES) {
            rows.set(upgrades::RULES, row);
        }
    }

    /// Slashes a validator that equivocated in an epoch.
    pub(crate) fn slash(
        &self,
        offender: &PublicKey,
        epoch: u64,
        rows: &mut impl WriteRows,
        block: BlockInfo,
    ) {
        let params = self.block_params();
        let mut host = Host::new(&*rows, params, Caller::NOBODY, block);
        host.slash(offender);
        let stamp = Stamp::of_slash(block.height, block.time, offender, epoch);
        let records = records::of_movements(stamp, take(&mut host.movements));
        let effects = host.finish();
        rows.commit(effects);
        rows.keep(records, params.is_second_edition);
    }

    /// Returns the parameters of a hook in the block that is being executed.
    pub(super) const fn block_params(&self) -> Params {
        Self::hook_params(&self.config, self.block_rules.get())
    }
}
