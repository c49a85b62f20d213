//! Keeping a restored owner from compacting before it has synced.
//!
//! A restated value yields to a removal only while that removal is stored. Two compactions that
//! don't know of each other can thus bring a key back: one restates its value, and the other
//! discards its removal. An owner's node that runs on an old copy may have forgotten a compaction.
//!
//! So it is in doubt until it has caught up with a peer. Since it may have no peers, the doubt
//! refuses one compaction per run, and a user who asks again overrides it.

use super::Replica;
use crate::log::proto::rows::{Base, Rows as _};

/// An empty row that exists while the node is in doubt.
const ROW: [u8; 1] = [42];

/// Whether an owner's node may have forgotten a compaction.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(not(any(feature = "net", test)), allow(dead_code))]
pub(super) struct Doubt {
    pub(super) lasts: bool,
    is_stored: bool,
    has_refused: bool,
}

impl<B: Base> Replica<B> {
    /// Notes that the base may be an old copy. The next input stores that.
    #[cfg(any(feature = "net", test))]
    pub(crate) const fn note_restored(&mut self) {
        self.doubt.lasts = self.owns();
    }

    /// Decides on a compaction that discards entries with several operations.
    #[cfg(any(feature = "net", test))]
    pub(crate) const fn admit_compaction(&mut self) -> bool {
        if std::mem::replace(&mut self.doubt.has_refused, self.doubt.lasts) {
            self.doubt.lasts = false;
        }
        !self.doubt.lasts
    }

    pub(super) fn load_doubt(&mut self) -> Result<(), B::Error> {
        self.doubt.is_stored = self.owns() && self.store.rows().get(&ROW)?.is_some();
        self.doubt.lasts = self.doubt.is_stored;
        Ok(())
    }

    pub(super) fn store_doubt(&mut self) -> Result<(), B::Error> {
        if self.doubt.is_stored == self.doubt.lasts {
            return Ok(());
        }
        self.doubt.is_stored = self.doubt.lasts;
        let rows = self.store.rows_mut();
        if self.doubt.lasts { rows.put(ROW.to_vec(), Vec::new()) } else { rows.delete(&ROW) }
    }
}
