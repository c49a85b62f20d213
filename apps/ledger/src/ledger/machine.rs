//! The ledger as the state machine of a group.

use std::sync::Arc;

use aether_consensus::{Context, Prepare, State, StateMachine, View};
use aether_core::PublicKey;
use aether_ledger_client::{
    Receipt, Signers, Transaction,
    internal::{ACCOUNTS, APP_ROWS, RECEIPTS, REFUSALS},
};
use aether_light::Evidence;

use super::{
    Application, Ledger, blocks::WriteRows, elections::single_ballot, rule_votes::Votes,
    stake_changes,
};
use crate::{
    genesis::Start,
    host::{BlockInfo, Caller, Changes, Host},
    records,
    refused::Refused,
    staking, upgrades,
};

impl<A: Application> StateMachine for Ledger<A> {
    type Command = Transaction;
    type Reply = Result<Receipt, Refused<A::Error>>;

    /// This check does not execute the call; only the [`Mempool`](crate::Mempool) does a dry run.
    /// Callers that bypass the mempool get the application's result once the transaction is final.
    fn check(&self, transaction: &Transaction, state: &View<'_>) -> Result<(), String> {
        let checked = if let Some(ballots) = self.ballots(transaction) {
            self.check_ballots(&ballots, self.next_rules(state))
        } else if let Some(ballot) = single_ballot(transaction) {
            self.check_single_ballot(ballot, self.next_rules(state), self.is_strict(state))
        } else if let Some(votes) = Votes::of(transaction) {
            self.check_rule_votes(&votes, state)
        } else {
            self.check_payable(state, transaction)
        };
        checked.map_err(|refused| refused.to_string())
    }

    /// Verifies signatures ahead of execution and caches the result.
    fn prepare(&self) -> Option<Prepare<Transaction>> {
        let (signatures, chain) = (self.signatures.clone(), self.chain);
        Some(Arc::new(move |transactions| drop(signatures.verify_all(&chain, transactions))))
    }

    /// Account, receipt, refusal, stake and application rows are provable.
    fn is_proved(&self, key: &[u8]) -> bool {
        matches!(key.first(), Some(&(ACCOUNTS | RECEIPTS | REFUSALS | staking::STAKES | APP_ROWS)))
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
        let mut senders = commands.map(|transaction| transaction.sender());
        let is_sender = |governor| senders.any(|sender| sender == governor);
        // The governor may name the very next block, so its own block must be able to hold that.
        let is_needed = upgrades::reschedule(state, state.height(), version, A::UNCONFIRMED_RULES)
            .is_some()
            || (A::UNCONFIRMED_RULES.is_none() && self.config.governor.is_some_and(is_sender));
        is_needed && !self.would_release_failure(state, version)
    }

    fn on_quorum_rules(&self, context: &Context<'_>, version: u64, state: &mut State<'_>) {
        Self::confirm_rules(state, context.height, version);
    }

    fn knows(&self, context: &Context<'_>, state: &View<'_>) -> Result<(), String> {
        let rules = self.read(state, |rows| self.rules_at(rows, context.height)).version;
        let known = A::RULES;
        let height = context.height;
        let reason = || {
            format!(
                "the ledger uses rules version {rules} from block {height} on, but this program \
                 supports only up to version {known}: upgrade it. If no program has that version, \
                 set `Application::UNCONFIRMED_RULES` to the version in force, on all members"
            )
        };
        if rules > known {
            return Err(reason());
        }
        match self.obstacle(state, block_info(context)) {
            None => Ok(()),
            Some(failure) => Err(format!(
                "{failure}. Block {height} was not executed: correct the hook, under the same \
                 version, and restart all members"
            )),
        }
    }

    fn wants_first_block_mark(&self, state: &View<'_>) -> bool {
        let first = self.rules_at(state, 1);
        let has_later_rules = self.config.governor.is_none() && first.version > 1;
        self.awaits_mark(state) || first.began_strict || has_later_rules
    }

    fn on_first_block_mark(&self, state: &mut State<'_>) {
        if self.start == Start::ByFirstBlock {
            state.put(upgrades::RULES, upgrades::strict_from_start(1));
        }
    }

    fn begin(&self, context: &Context<'_>, state: &mut State<'_>) {
        self.time.set(context.time);
        if context.height == 1 {
            for (key, value) in self.genesis_rows() {
                state.put(key, value.clone());
            }
            if self.wants_mark && !self.rules_at(state, 1).is_strict {
                tracing::warn!(
                    "the ledger began lenient, so refused calls are free until an upgrade to \
                     `Application::STRICT_FROM`"
                );
            }
        }
        self.begin_block(state, block_info(context));
        if !self.block_rules.get().is_second_edition {
            records::note_covered(&mut state.local(), context.height, context.time);
        } else if let Some((key, value)) = records::note_agreed(state, context.height, context.time)
        {
            state.put(key, value);
        }
    }

    fn end(&self, context: &Context<'_>, state: &mut State<'_>) {
        self.end_block(state, block_info(context));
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
        if let Some(ballot) = single_ballot(&transaction) {
            self.count_single_ballot(context, ballot, state)?;
        } else if let Some(votes) = Votes::of(&transaction) {
            self.count_rule_votes(context.height, &votes, state)?;
        } else {
            let proposer = Signers::one(*context.proposer).address();
            return self.execute(&transaction, state, block_info(context), &proposer);
        }
        // A vote belongs to no account, so its receipt isn't stored.
        Ok(Receipt { id: transaction.id(&self.chain), height: context.height, time: context.time })
    }

    fn recovered(&self, context: &Context<'_>, state: &mut State<'_>) {
        let params = self.block_params();
        let mut host = Host::new(&*state, params, Caller::NOBODY, block_info(context));
        host.reseat(state.validators());
        let changes = host.finish().changes;
        state.change(changes);
    }

    fn punish(
        &self,
        context: &Context<'_>,
        offender: &PublicKey,
        evidence: &Evidence,
        state: &mut State<'_>,
    ) {
        self.slash(offender, evidence.epoch(), state, block_info(context));
    }
}

impl WriteRows for State<'_> {
    fn change(&mut self, changes: Changes) {
        for (key, value) in changes {
            match value {
                Some(value) => self.put(&key, value),
                None => self.remove(&key),
            }
        }
    }

    fn set(&mut self, key: &[u8], value: Vec<u8>) {
        self.put(key, value);
    }

    fn keep_locally(&mut self, key: &[u8], value: Vec<u8>) {
        self.local().put(key, value);
    }

    fn must_wait(&self, call: &Host<'_>) -> bool {
        stake_changes::is_settling(self, call.block().time)
            && staking::elect(call).is_some_and(|elected| elected != *self.validators())
    }

    fn elect_by_stake(&mut self, now: Option<u64>) {
        if let Some(elected) = staking::elect(&*self)
            && elected != *self.validators()
        {
            self.set_validators(elected);
            if let Some(now) = now {
                stake_changes::note_change(self, now);
            }
        }
    }
}

pub(super) const fn block_info(context: &Context<'_>) -> BlockInfo {
    BlockInfo { height: context.height, time: context.time }
}
