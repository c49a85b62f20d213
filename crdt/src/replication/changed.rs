//! The spaces that have changed, for the one task that looks after them.

use std::{
    collections::BTreeSet,
    mem,
    sync::{Mutex, PoisonError},
};

use tokio::sync::Notify;

use crate::log::proto::id::SpaceId;

#[derive(Debug, Default)]
pub(crate) struct ChangedSpaces {
    spaces: Mutex<BTreeSet<SpaceId>>,
    pub(crate) wake: Notify,
}

impl ChangedSpaces {
    pub(crate) fn insert(&self, space: SpaceId) {
        if self.spaces.lock().unwrap_or_else(PoisonError::into_inner).insert(space) {
            self.wake.notify_one();
        }
    }

    pub(crate) fn take(&self) -> BTreeSet<SpaceId> {
        mem::take(&mut self.spaces.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
