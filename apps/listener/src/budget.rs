//! The budget of file descriptors for clients, shared by all listeners of the process.
//!
//! The budget is the open file limit minus a reserve. The reserve is half of the limit, but at most
//! 2,048. Half of the budget is split equally among the listeners, so that a flood of connections
//! to one listener doesn't starve another. The other half is first come, first served.
//!
//! A connection counts as one file, or as two at the HTTP API and the edge. Each further concurrent
//! request on an edge's connection counts as one more.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// Maximum number of file descriptors that are reserved for uses other than clients.
const MAX_RESERVE: usize = 2048;

static USAGE: Mutex<Usage> = Mutex::new(Usage::new());

/// Returns the process's current open file limit, if it has one.
pub fn file_limit() -> Option<usize> {
    #[cfg(unix)]
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    #[cfg(not(unix))]
    let limit: Option<u64> = None;
    limit.and_then(|limit| limit.try_into().ok())
}

/// Returns the number of files reserved for storage, peers and the rest of the program.
pub fn reserve() -> usize {
    reserve_of(file_limit().unwrap_or(usize::MAX))
}

fn reserve_of(limit: usize) -> usize {
    MAX_RESERVE.min(limit / 2)
}

fn usage() -> MutexGuard<'static, Usage> {
    USAGE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The file descriptors in use, by listener.
#[derive(Debug)]
struct Usage {
    files: BTreeMap<u64, usize>,
    next_id: u64,
}

impl Usage {
    const fn new() -> Self {
        Self { files: BTreeMap::new(), next_id: 0 }
    }

    fn add_listener(&mut self) -> u64 {
        self.next_id += 1;
        self.files.insert(self.next_id, 0);
        self.next_id
    }

    /// Reserves more files for a listener, unless that exceeds the budget or cuts into other
    /// listeners' shares.
    fn take(&mut self, listener: u64, count: usize, limit: usize) -> bool {
        let budget = limit - reserve_of(limit);
        let part = budget / (2 * self.files.len());
        let claim = |(&id, &used): (&u64, &usize)| match id == listener {
            true => used + count,
            false => used.max(part),
        };
        let fits = self.files.iter().map(claim).sum::<usize>() <= budget;
        if fits {
            self.files.entry(listener).and_modify(|used| *used += count);
        }
        fits
    }

    fn give_back(&mut self, listener: u64, count: usize) {
        self.files.entry(listener).and_modify(|used| *used -= count);
    }
}

/// A listener's share of the process's file descriptor budget.
#[derive(Debug)]
pub(crate) struct Share(u64);

impl Share {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(usage().add_listener()))
    }

    pub(crate) fn take(self: &Arc<Self>, count: usize) -> Option<Files> {
        let limit = file_limit().unwrap_or(usize::MAX);
        usage().take(self.0, count, limit).then(|| Files { share: Arc::clone(self), count })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        usage().files.remove(&self.0);
    }
}

/// File descriptors that count against the process's budget until this value is dropped.
#[derive(Debug)]
pub struct Files {
    share: Arc<Share>,
    count: usize,
}

impl Drop for Files {
    fn drop(&mut self) {
        usage().give_back(self.share.0, self.count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reserves every file available to a listener, and returns their number.
    fn flood(usage: &mut Usage, listener: u64, limit: usize) -> usize {
        (0..limit).take_while(|_| usage.take(listener, 1, limit)).count()
    }

    #[test]
    fn clients_leave_a_reserve() {
        for (limit, budget) in [(256, 128), (4096, 2048), (10_000, 7952)] {
            let mut usage = Usage::new();
            let listener = usage.add_listener();
            assert_eq!(flood(&mut usage, listener, limit), budget);
        }
    }

    #[test]
    fn a_flooded_listener_leaves_the_others_their_parts() {
        let mut usage = Usage::new();
        let listeners = [(); 4].map(|()| usage.add_listener());
        assert_eq!(listeners.map(|listener| flood(&mut usage, listener, 256)), [80, 16, 16, 16]);
        usage.give_back(listeners[0], 80);
        assert_eq!(flood(&mut usage, listeners[1], 256), 64);
        assert_eq!(flood(&mut usage, listeners[0], 256), 16);
    }
}
