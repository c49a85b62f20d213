//! The judge, as the threads of a seed share it.

use std::sync::{Arc, Mutex, MutexGuard};

use crate::proto::edges::laws::Judge;

#[derive(Clone)]
pub(super) struct Record(Arc<Mutex<Judge>>);

impl Record {
    pub(super) fn new(judge: Judge) -> Self {
        Self(Arc::new(Mutex::new(judge)))
    }

    pub(super) fn judge(&self) -> MutexGuard<'_, Judge> {
        self.0.lock().expect("no thread panics")
    }
}
