//! When scheduled rules begin.
//!
//! They begin only after a block has [stated](aether_consensus::proto::quorum_rules) that a quorum
//! has them. The governance contract knows nothing of that. So if their
//! block comes first, [`HELD`] is added to the contract's `nextBlock`. The contract then goes on
//! reporting the old version, and lets the governor cancel.
//!
//! An upgrade from version 1 is always held first. Stored blocks of version 1 have statements
//! that left no row, so one may only be stored once the upgrade is overdue.
//!
//! While an upgrade is overdue, `nextBlock()` returns the named block plus 2²⁵⁵.

use aether_consensus::ReadRows;
use alloy_primitives::U256;

use crate::{
    contracts::{EARLIER_RULES_SLOT, GOVERNANCE, NEXT_BLOCK_SLOT, NEXT_RULES_SLOT},
    rows::{self, Head},
    vm::Vm,
};

/// 2²⁵⁵, which puts a block out of reach.
const HELD: U256 = U256::from_limbs([0, 0, 0, 1 << 63]);

/// The latest decision on the rules, as of the chain's head.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    /// The number of the block after the head.
    pub(super) coming: U256,
    earlier: U256,
    version: U256,
    from: U256,
    /// The newest version that a quorum was last stated to have.
    quorum: u64,
}

impl Schedule {
    /// Returns `None` if the chain has version 1, and nothing else is scheduled.
    pub(crate) fn read(vm: &Vm, state: &dyn ReadRows) -> Option<Self> {
        let slot = |slot| vm.state(state).slot(&GOVERNANCE, slot);
        let version = Some(slot(NEXT_RULES_SLOT)).filter(|version| *version > U256::ONE)?;
        Some(Self {
            coming: U256::from(rows::read::<Head>(state, rows::HEAD)?.number + 1),
            earlier: slot(EARLIER_RULES_SLOT),
            version,
            from: slot(NEXT_BLOCK_SLOT),
            quorum: rows::read(state, rows::QUORUM_RULES).unwrap_or(1),
        })
    }

    /// Whether the upgrade has yet to begin, and needs more than the version `quorum`.
    fn waits_with(&self, quorum: u64) -> bool {
        self.from >= self.coming && self.version > self.earlier.max(U256::from(quorum))
    }

    /// Whether stating that a quorum has this version would hold or release the upgrade.
    pub(super) fn is_changed_by(&self, quorum: u64) -> bool {
        let may_count = self.earlier > U256::ONE || self.is_overdue();
        may_count && self.waits_with(quorum) != self.waits_with(self.quorum)
    }

    /// Whether the upgrade was held when its block came.
    fn is_overdue(&self) -> bool {
        self.from.checked_sub(HELD).is_some_and(|named| named < self.coming)
    }

    /// Whether the coming block is the one that was named for other rules.
    pub(super) fn is_at_hand(&self) -> bool {
        self.version > self.earlier && self.from == self.coming
    }

    /// Whether the coming block must take the chain from version 1 to version 2.
    pub(super) fn installs_version_2(&self) -> bool {
        let is_wanted = self.earlier <= U256::ONE && self.version == U256::from(2);
        is_wanted && self.quorum >= 2 && (self.is_overdue() || self.is_at_hand())
    }

    /// Returns the version that has yet to begin, and the block that was named for it.
    pub(crate) fn pending(&self) -> Option<(U256, U256)> {
        let named = if self.is_overdue() { self.from - HELD } else { self.from };
        (self.version > self.rules()).then_some((self.version, named))
    }

    /// Returns the version of the coming block.
    pub(super) fn rules(&self) -> U256 {
        let has_begun = self.from <= self.coming && !self.waits_with(self.quorum);
        if has_begun { self.version } else { self.earlier }
    }

    /// Returns the `nextBlock` that the coming block must set, if any.
    pub(super) fn moved(&self) -> Option<U256> {
        if self.waits_with(self.quorum) {
            return (self.from == self.coming).then(|| self.from + HELD);
        }
        // The same block of the group may seal one more block, which still has the old rules.
        self.is_overdue().then(|| self.coming + U256::from(2))
    }
}
