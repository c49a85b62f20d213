//! Keeping a restored owner from compacting before it has synced.
//!
//! A rewritten value yields to a removal only while that removal is stored. Two compactions that
//! don't know of each other can thus bring a key back: one rewrites its value, and the other
//! discards its removal. An owner's node that runs on an old copy may have forgotten a compaction.
//!
//! So it is in doubt until it has caught up with a peer. Since it may have no peers, the doubt
//! refuses one compaction per run, and a user who asks again overrides it.

use crate::log::proto::rows::{Rows, Table};

/// An empty row that exists while the node is in doubt.
const ROW: [u8; 1] = Table::RestoredOwner.prefix();

/// Whether an owner's node may have forgotten a compaction.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(not(any(feature = "net", test)), allow(dead_code))]
pub(super) struct Doubt {
    lasts: bool,
    is_stored: bool,
    has_refused: bool,
}

impl Doubt {
    pub(super) fn load<R: Rows>(rows: &R, owns: bool) -> Result<Self, R::Error> {
        let is_stored = owns && rows.get(&ROW)?.is_some();
        Ok(Self { lasts: is_stored, is_stored, has_refused: false })
    }

    pub(super) const fn lasts(&self) -> bool {
        self.lasts
    }

    pub(super) const fn set(&mut self, lasts: bool) {
        self.lasts = lasts;
    }

    /// Decides on a compaction that discards entries with several operations.
    #[cfg(any(feature = "net", test))]
    pub(super) const fn admit_compaction(&mut self) -> bool {
        if std::mem::replace(&mut self.has_refused, self.lasts) {
            self.lasts = false;
        }
        !self.lasts
    }

    pub(super) fn store<R: Rows>(&mut self, rows: &mut R) -> Result<(), R::Error> {
        if self.is_stored == self.lasts {
            return Ok(());
        }
        self.is_stored = self.lasts;
        if self.lasts { rows.put(ROW.to_vec(), Vec::new()) } else { rows.delete(&ROW) }
    }
}
