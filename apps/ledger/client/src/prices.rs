//! The fee schedule.

use serde::{Deserialize, Serialize};

/// The minimum transaction fees, in coins, and the work limit per block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Prices {
    /// The fee per transaction.
    pub base: u64,
    /// The fee per byte of the transaction.
    pub byte: u64,
    /// The fee per unit of the call's work, which the application counts.
    pub work: u64,
    /// The maximum units of work per block. Transactions that exceed this limit must be
    /// resubmitted.
    pub most_work: u64,
}

impl Default for Prices {
    /// No fees and no work limit.
    fn default() -> Self {
        Self { base: 0, byte: 0, work: 0, most_work: u64::MAX }
    }
}

impl Prices {
    /// Returns the minimum fee for `len` bytes and `work` units. An overflow saturates to an
    /// unaffordable fee.
    pub fn least(&self, len: usize, work: u64) -> u64 {
        let len = u64::try_from(len).unwrap_or(u64::MAX);
        let bytes = self.byte.saturating_mul(len);
        self.base.saturating_add(bytes).saturating_add(self.work.saturating_mul(work))
    }
}
