//! Reading a member's state on any thread.

use std::sync::Arc;

use super::machine::View;
use crate::{error::SubmitError, storage::frozen::FrozenRows};

/// A member's state after one block. Reading it delays neither votes nor writes, however long that
/// takes. Cloning is cheap. Drop it soon: while it exists, the disk retains the old values of
/// overwritten rows.
#[derive(Clone, Debug)]
pub struct Reader {
    pub(super) rows: Arc<FrozenRows>,
    pub(super) height: u64,
}

impl Reader {
    /// Returns the height of the last block in this state, or 0 before the first.
    pub const fn height(&self) -> u64 {
        self.height
    }

    /// Reads the state on this thread, which blocks on the disk for uncached rows.
    ///
    /// # Errors
    /// A row can't be read.
    pub fn read<T>(&self, ask: impl FnOnce(&View<'_>) -> T) -> Result<T, SubmitError> {
        let view = View::new(&*self.rows, self.height);
        let answer = ask(&view);
        view.failure().map_or(Ok(answer), |reason| Err(SubmitError::Read { reason }))
    }
}
