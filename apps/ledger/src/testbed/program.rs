//! One interface to the programs of a testbed, whose applications are of different types.

use aether_ledger_client::{Address, Receipt, Transaction};

use crate::{
    host::{BlockInfo, Changes, Host},
    ledger::{
        Application, Ledger,
        blocks::{HookFailure, Rows, WriteRows as _, rows_of},
    },
    rules::Rules,
    upgrades::{self, Upgrade},
};

/// A final block. The one at height 0 writes the initial rows.
pub(super) struct Block {
    pub(super) info: BlockInfo,
    pub(super) proposer: Address,
    pub(super) transactions: Vec<Transaction>,
    /// A version that is scheduled for the next block.
    pub(super) upgrade: Option<u32>,
    /// The newest rules that a quorum has.
    pub(super) quorum_rules: u64,
}

/// What a program makes of a block.
pub(super) struct Executed {
    pub(super) changes: Changes,
    pub(super) results: Vec<Result<Receipt, String>>,
    pub(super) failure: Option<HookFailure>,
}

pub(super) trait Program {
    fn newest_rules(&self) -> u32;
    fn rules_at(&self, rows: &Rows, height: u64) -> Rules;
    /// Whether a block that states these rules of a quorum would hold or release an upgrade.
    fn would_reschedule(&self, rows: &Rows, height: u64, quorum_rules: u64) -> bool;
    fn failure_before(&self, rows: &Rows, block: BlockInfo) -> Option<HookFailure>;
    fn quote(&self, rules: u32, transaction: &Transaction) -> Option<u64>;
    /// Tries the calls as a mempool does, which shows state that is kept outside of the rows.
    fn rehearse(&self, rows: &Rows, block: &Block);
    fn run(&self, rows: &Rows, block: &Block) -> Executed;
}

impl<A: Application> Program for Ledger<A> {
    fn newest_rules(&self) -> u32 {
        A::RULES
    }

    fn rules_at(&self, rows: &Rows, height: u64) -> Rules {
        Self::rules_at(self, rows, height)
    }

    fn would_reschedule(&self, rows: &Rows, height: u64, quorum_rules: u64) -> bool {
        upgrades::reschedule(rows, height, quorum_rules, A::UNCONFIRMED_RULES).is_some()
    }

    fn failure_before(&self, rows: &Rows, block: BlockInfo) -> Option<HookFailure> {
        self.obstacle(rows, block)
    }

    fn quote(&self, rules: u32, transaction: &Transaction) -> Option<u64> {
        self.least_fee_under(rules, transaction)
    }

    fn rehearse(&self, rows: &Rows, block: &Block) {
        for transaction in &block.transactions {
            drop(self.admit(transaction, rows, block.info));
        }
    }

    fn run(&self, rows: &Rows, block: &Block) -> Executed {
        let BlockInfo { height, time } = block.info;
        let mut rows = Host::over(rows);
        let mut results = Vec::new();
        if height == 0 {
            for (key, value) in rows_of(self.beginning(), &self.start) {
                rows.set(&key, value);
            }
            let failure =
                Self::init(&self.application, self.beginning(), &self.start, &mut rows, time);
            return Executed { changes: rows.finish().changes, results, failure };
        }
        let at_begin = self.begin_block(&mut rows, block.info);
        for transaction in &block.transactions {
            let result = self.execute(transaction, &mut rows, block.info, &block.proposer);
            results.push(result.map_err(|refused| refused.to_string()));
        }
        if let Some(rules) = block.upgrade {
            let before = Self::rules_at(self, &rows, height).version;
            let row = upgrades::schedule(&rows, before, Upgrade { rules, height: height + 1 });
            rows.set(upgrades::RULES, row);
        }
        let at_end = self.end_block(&mut rows, block.info);
        Self::confirm_rules(&mut rows, height, block.quorum_rules);
        Executed { changes: rows.finish().changes, results, failure: at_begin.or(at_end) }
    }
}
