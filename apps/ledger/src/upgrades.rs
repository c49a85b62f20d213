//! Coordinated upgrades of the execution rules.
//!
//! All members must execute transactions identically, so installing a different program must not
//! change a ledger's behavior by itself. A program that supports new rules follows the old ones
//! until the activation height, which the ledger's governor account sets. A member whose program
//! lacks the new rules halts before that block, and resumes there once the program is upgraded.

use aether_consensus::ReadRows;
use serde::{Deserialize, Serialize};

use crate::{address::Address, host::Host};

/// The row key of the most recently scheduled upgrade.
const RULES: &[u8] = b"u";

/// A rules version and its activation height.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The rules version. A ledger starts at version 1.
    pub rules: u32,
    /// The first block executed under these rules.
    pub height: u64,
}

/// The most recently scheduled upgrade, and the rules version before it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Schedule {
    before: u32,
    next: Upgrade,
}

/// An error scheduling an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpgradeError {
    /// The ledger was created without a governor, the account that may schedule upgrades.
    #[error("this ledger has no governor, so its rules cannot be upgraded")]
    Fixed,
    /// The sender is not the ledger's governor.
    #[error("only the ledger's governor, {governor}, may schedule an upgrade")]
    Governor {
        /// The governor.
        governor: Address,
    },
    /// The activation height is not in the future.
    #[error("invalid upgrade height: block {height} is not in the future")]
    Late {
        /// The requested height.
        height: u64,
    },
    /// The rules version is not higher than the current one.
    #[error("invalid rules version: it must be higher than the current version {rules}")]
    Old {
        /// The current version.
        rules: u32,
    },
}

fn read_schedule(rows: &dyn ReadRows) -> Option<Schedule> {
    ciborium::from_reader(&rows.get(RULES)?[..]).ok()
}

/// Returns the rules version at `height`.
pub(crate) fn rules(rows: &dyn ReadRows, height: u64) -> u32 {
    match read_schedule(rows) {
        Some(Schedule { next, .. }) if height >= next.height => next.rules,
        Some(Schedule { before, .. }) => before,
        None => 1,
    }
}

/// Returns the most recently scheduled upgrade.
pub(crate) fn newest(rows: &dyn ReadRows) -> Option<Upgrade> {
    Some(read_schedule(rows)?.next)
}

/// Upgrade operations.
impl Host<'_> {
    /// Returns the version of the execution rules for the current block, initially 1. An
    /// application that changes its behavior branches on this version, and declares the latest
    /// version that it supports in [`RULES`](crate::Application::RULES).
    pub fn rules(&self) -> u32 {
        rules(self, self.block().height)
    }

    /// Whether to enforce a restriction that was introduced in version `rules`. Returns `true` once
    /// that version is active, and always during the dry run before a call is proposed. The dry run
    /// thus reports users' mistakes early, while members of all releases still execute proposed
    /// calls identically.
    pub fn refuses_by(&self, rules: u32) -> bool {
        self.params.is_dry_run || self.rules() >= rules
    }

    /// Schedules new rules for a future block, if the sender is the governor. Replaces any upgrade
    /// that is not active yet. Leave enough blocks for all members to update their programs:
    /// outdated members halt at that height, and the ledger waits until a quorum has updated.
    ///
    /// # Errors
    /// The sender is not the governor, or the height or version is not above the current one.
    pub fn upgrade(&mut self, next: Upgrade) -> Result<(), UpgradeError> {
        let governor = self.params.governor.ok_or(UpgradeError::Fixed)?;
        if governor != *self.sender() {
            return Err(UpgradeError::Governor { governor });
        }
        if next.height <= self.block().height {
            return Err(UpgradeError::Late { height: next.height });
        }
        let before = self.rules();
        if next.rules <= before {
            return Err(UpgradeError::Old { rules: before });
        }
        let mut bytes = Vec::new();
        let schedule = Schedule { before, next };
        ciborium::into_writer(&schedule, &mut bytes).expect("writing to a Vec cannot fail");
        self.set_row(RULES.to_vec(), Some(bytes));
        Ok(())
    }
}
