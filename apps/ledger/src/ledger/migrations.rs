//! Trying `init` and `migrate` ahead of their block.
//!
//! No block is executed in which one of them fails. A corrected program would execute it
//! differently, and so could never join the ledger.
//!
//! `Ledger::vote_for_rules` tries the migration first: it returns the hook's error, and casts no
//! vote. While a governor's upgrade waits, leaders try it, log the error and make no statement, so
//! the old rules go on. It may still fail in its block, if rows have changed since the trial.
//!
//! A failure of `begin_block`, `end_block` or a call is part of the history, so only a new version
//! can correct it. A panic in `recall` makes that call one that can't be reconstructed.

use aether_consensus::{ReadRows, View};

use super::{
    Application, Ledger,
    blocks::{HookFailure, WriteRows as _},
};
use crate::{
    host::{BlockInfo, Host},
    upgrades::{self, Upgrade},
};

/// The number of blocks after which a leader tries a failed migration again.
const TRIAL_INTERVAL: u64 = 32;

impl<A: Application> Ledger<A> {
    /// Returns the failure that keeps this program from executing a block.
    pub(crate) fn obstacle(&self, rows: &dyn ReadRows, block: BlockInfo) -> Option<HookFailure> {
        match block.height {
            1 => self.initial_state().1.clone(),
            _ => self.migrate(&mut Host::over(rows), block),
        }
    }

    /// Returns how the migration would fail, if a version began with the next block.
    pub(super) fn try_migration(&self, view: &View<'_>, rules: u32) -> Option<HookFailure> {
        let block = self.next_block(view);
        self.read(view, |rows| {
            let from = self.rules_at(rows, view.height()).version;
            let next = Upgrade { rules, height: block.height };
            let mut trial = Host::over(rows);
            trial.set(upgrades::RULES, upgrades::schedule_confirmed(rows, from, next));
            self.migrate(&mut trial, block)
        })
    }

    /// Whether stating that a quorum has this version could release a migration that fails.
    pub(super) fn would_release_failure(&self, view: &View<'_>, quorum: u64) -> bool {
        let now = self.next_rules(view);
        let stated = u32::try_from(quorum).unwrap_or(u32::MAX).min(A::RULES);
        let pending = upgrades::newest(view).filter(|next| next.rules > now.version);
        let target = pending.map_or(stated, |next| next.rules);
        // Where upgrades begin unconfirmed, a statement may be needed to hold one.
        let waits = now.began_strict || A::UNCONFIRMED_RULES.is_some();
        if !waits || target <= now.version || target > stated {
            return false;
        }
        if view.height() >= self.next_trial.get() && self.try_migration(view, target).is_some() {
            tracing::error!(rules = target, "new rules must wait: correct `migrate`, and restart");
            self.next_trial.set(view.height() + TRIAL_INTERVAL);
        }
        view.height() < self.next_trial.get()
    }
}
