//! Coordinated upgrades of the execution rules.
//!
//! All members must execute transactions identically, so installing a different program must not
//! change a ledger's behavior by itself. A program that supports new rules follows the old ones
//! until the activation height, which the ledger's governor account sets. While blocks
//! [state](aether_consensus::proto::quorum_rules) that no quorum has the new rules, the upgrade is
//! held, and the old rules go on past that height. A member whose program lacks rules that have
//! begun halts before their first block, and resumes there once the program is upgraded.
//!
//! Stored blocks may state nothing, and their upgrades began at their height. So only a hold is
//! recorded, and an upgrade that a quorum has in time leaves the same rows either way.
//!
//! On a ledger that began lenient, `Application::UNCONFIRMED_RULES` says which versions need no
//! statement. Use `Some(1)` if the ledger has had no upgrade, so that every upgrade waits for one.
//! Version 2 of the built-in ledger needs no statement, and begins at its height.

use aether_consensus::ReadRows;
use aether_ledger_client::Address;
use serde::{Deserialize, Serialize};

use crate::host::Host;

/// The row key of the most recently scheduled upgrade.
pub(crate) const RULES: &[u8] = b"u";

/// A rules version and its activation height.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The rules version. The first is 1.
    pub rules: u32,
    /// The first block executed under these rules, if a quorum of the validators has them by then.
    /// Otherwise they begin once it has.
    pub height: u64,
}

/// The most recently scheduled upgrade, and the rules version before it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Schedule {
    before: u32,
    next: Upgrade,
    /// Whether the upgrade waits for a quorum, once a block has changed that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    is_held: Option<bool>,
    /// Whether the ledger was strict from its first block, and so stores this [`Fenced`].
    #[serde(skip)]
    began_strict: bool,
}

/// The row of a ledger that began strict. Its outer fields name a version that no program has,
/// so that one which only knows lenient ledgers halts. The row is hashed, so its form is fixed.
#[derive(Serialize, Deserialize)]
struct Fenced {
    before: u32,
    next: Upgrade,
    strict: Schedule,
}

/// What the schedule says about a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InForce {
    pub(crate) rules: u32,
    pub(crate) began_strict: bool,
    /// The previous version, if this is the first block after it.
    pub(crate) follows: Option<u32>,
}

/// `unconfirmed` is the application's [`UNCONFIRMED_RULES`](crate::Application::UNCONFIRMED_RULES).
impl Schedule {
    /// The schedule of a ledger that has had no upgrade.
    const fn first(rules: u32, began_strict: bool) -> Self {
        Self { before: rules, next: Upgrade { rules, height: 0 }, is_held: None, began_strict }
    }

    fn is_held(&self, unconfirmed: Option<u32>) -> bool {
        let unconfirmed = unconfirmed.or(self.began_strict.then_some(self.before));
        self.is_held.unwrap_or(unconfirmed.is_some_and(|newest| self.next.rules > newest))
    }

    fn rules(&self, height: u64, unconfirmed: Option<u32>) -> u32 {
        let has_begun = height >= self.next.height && !self.is_held(unconfirmed);
        if has_begun { self.next.rules } else { self.before }
    }

    /// Whether it may be cancelled at `height`. This holds only in states that blocks without
    /// statements never reach, since those have refused every cancellation.
    fn may_cancel(&self, height: u64, unconfirmed: Option<u32>) -> bool {
        self.next.rules > self.before
            && self.is_held(unconfirmed)
            && (self.is_held.is_some() || height >= self.next.height)
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let written = if self.began_strict {
            let Self { before, next, .. } = Self::first(u32::MAX, true);
            ciborium::into_writer(&Fenced { before, next, strict: *self }, &mut bytes)
        } else {
            ciborium::into_writer(self, &mut bytes)
        };
        written.expect("writing to a Vec cannot fail");
        bytes
    }
}

/// An error scheduling an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpgradeError {
    /// The ledger was created without a governor, the account that may schedule upgrades.
    #[error(
        "this ledger has no governor, so its rules cannot be upgraded by a call: its validators \
         can vote for new rules"
    )]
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

fn read_schedule(rows: &dyn ReadRows) -> Schedule {
    let read = |row: Vec<u8>| match ciborium::from_reader(&row[..]) {
        Ok(Fenced { strict, .. }) => Some(Schedule { began_strict: true, ..strict }),
        Err(_) => ciborium::from_reader(&row[..]).ok(),
    };
    rows.get(RULES).and_then(read).unwrap_or(Schedule::first(1, false))
}

/// Returns the first value of the row [`RULES`] of a strict ledger.
pub(crate) fn strict_from_start(rules: u32) -> Vec<u8> {
    Schedule::first(rules, true).encode()
}

/// Returns the value of the row [`RULES`] by which `next` follows the version `before`.
pub(crate) fn schedule(rows: &dyn ReadRows, before: u32, next: Upgrade) -> Vec<u8> {
    Schedule { before, next, is_held: None, ..read_schedule(rows) }.encode()
}

/// Like [`schedule`], for an upgrade that a quorum is known to have.
pub(crate) fn schedule_confirmed(rows: &dyn ReadRows, before: u32, next: Upgrade) -> Vec<u8> {
    Schedule { before, next, is_held: Some(false), ..read_schedule(rows) }.encode()
}

pub(crate) fn in_force(rows: &dyn ReadRows, height: u64, unconfirmed: Option<u32>) -> InForce {
    let schedule = read_schedule(rows);
    let rules = schedule.rules(height, unconfirmed);
    let is_first = height == schedule.next.height && rules > schedule.before;
    InForce {
        rules,
        began_strict: schedule.began_strict,
        follows: is_first.then_some(schedule.before),
    }
}

/// Holds or releases the pending upgrade, after block `height` has stated that a quorum has the
/// rules up to `quorum`. Returns the new value of the row [`RULES`], if it changes.
pub(crate) fn reschedule(
    rows: &dyn ReadRows,
    height: u64,
    quorum: u64,
    unconfirmed: Option<u32>,
) -> Option<Vec<u8>> {
    let mut schedule = read_schedule(rows);
    let settled = schedule.rules(height, unconfirmed).max(unconfirmed.unwrap_or(0));
    let must_wait = quorum < u64::from(schedule.next.rules);
    if schedule.next.rules <= settled || must_wait == schedule.is_held(unconfirmed) {
        return None;
    }
    schedule.is_held = Some(must_wait);
    schedule.next.height = schedule.next.height.max(height + 1);
    Some(schedule.encode())
}

/// Returns the most recently scheduled upgrade.
pub(crate) fn newest(rows: &dyn ReadRows) -> Option<Upgrade> {
    Some(read_schedule(rows).next).filter(|next| next.height > 0)
}

/// Upgrade operations.
impl Host<'_> {
    /// Returns the version of the execution rules for the current block. An
    /// application that changes its behavior branches on this version, and declares the latest
    /// version that it supports in [`RULES`](crate::Application::RULES).
    pub const fn rules(&self) -> u32 {
        self.params.version
    }

    /// Whether to enforce a restriction that was introduced in version `rules`. Returns `true` once
    /// that version is active, and always during the dry run before a call is proposed. The dry run
    /// thus reports users' mistakes early, while all members still execute proposed
    /// calls identically.
    pub const fn refuses_by(&self, rules: u32) -> bool {
        self.params.is_dry_run || self.rules() >= rules
    }

    /// Schedules new rules for a future block, if the sender is the governor. Replaces any upgrade
    /// that is not active yet. The rules wait beyond that block until a quorum has them, and
    /// members that lack them then halt. The current version cancels an upgrade that is overdue.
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
        let may_cancel =
            read_schedule(self).may_cancel(self.block().height, self.params.unconfirmed_rules);
        if next.rules < before || (next.rules == before && !may_cancel) {
            return Err(UpgradeError::Old { rules: before });
        }
        let row = schedule(self, before, next);
        self.set_row(RULES.to_vec(), Some(row));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn rules(rows: &dyn ReadRows, height: u64, unconfirmed: Option<u32>) -> u32 {
        in_force(rows, height, unconfirmed).rules
    }

    /// The stored row of a lenient ledger, for version 3 from block 3.
    const LENIENT_ROW: &[u8] = b"\xa2\x66before\x01\x64next\xa2\x65rules\x03\x66height\x03";

    #[test]
    fn a_new_schedule_is_stored_as_released_programs_store_it() {
        let next = Upgrade { rules: 3, height: 3 };
        assert_eq!(schedule(&BTreeMap::new(), 1, next), LENIENT_ROW);
    }

    #[test]
    fn released_programs_halt_on_the_row_of_a_ledger_that_began_strict() {
        let rows = BTreeMap::from([(RULES.to_vec(), strict_from_start(1))]);
        let row = schedule(&rows, 1, Upgrade { rules: 3, height: 3 });
        assert!(row.ends_with(&[b"\x66strict", LENIENT_ROW].concat()));
        let as_released: Schedule = ciborium::from_reader(&row[..]).unwrap();
        assert_eq!(as_released.rules(1, None), u32::MAX);
    }

    #[test]
    fn rules_begin_when_due_and_last_stated_to_be_known_and_never_end() {
        for unconfirmed in [None, Some(2), Some(3)] {
            // Each of six blocks states nothing, too little, or enough.
            for case in 0..3_u64.pow(6) {
                let mut rows = BTreeMap::from([(RULES.to_vec(), LENIENT_ROW.to_vec())]);
                let mut is_known = unconfirmed != Some(2);
                let mut was_held = false;
                let mut has_begun = false;
                for (height, digit) in (1..).zip(0..6) {
                    has_begun |= height >= 3 && is_known;
                    was_held |= !has_begun && !is_known;
                    assert_eq!(rules(&rows, height, unconfirmed) == 3, has_begun, "{case}");
                    assert!(was_held || rows[RULES] == LENIENT_ROW, "{case}");
                    let quorum = 1 + case / 3_u64.pow(digit) % 3;
                    if quorum > 1 {
                        is_known = quorum == 3 || unconfirmed == Some(3);
                        let changed = reschedule(&rows, height, quorum, unconfirmed);
                        rows.extend(changed.map(|row| (RULES.to_vec(), row)));
                    }
                }
            }
        }
    }
}
