//! Changes that can't be applied, because they are waiting for dependencies or failed validation.

use std::collections::BTreeSet;

use aether_core::Time;

use super::{Document, Output, Received};
use crate::documents::proto::{ActorId, ChangeHash, VoidReason, body::Refused};

/// A change waiting for its dependencies.
#[derive(Clone, Debug)]
pub(super) struct WaitingChange {
    pub(super) actor: ActorId,
    pub(super) bytes: Vec<u8>,
    pub(super) deps: Vec<ChangeHash>,
    /// Dependencies that aren't in the causal past of any log entry that carries the change.
    pub(super) uncovered: BTreeSet<ChangeHash>,
}

impl Document {
    /// Buffers a change until its dependencies arrive.
    pub(super) fn defer(&mut self, hash: ChangeHash, mut waiting: WaitingChange) -> Received {
        if let Some(before) = self.remove_waiting(&hash) {
            // Another entry carries the same change.
            waiting.uncovered.retain(|dep| before.uncovered.contains(dep));
            if self.is_ready(&waiting) {
                let mut released = Vec::new();
                let received = self.accept_waiting(hash, &waiting, &mut released);
                self.release(released);
                return received;
            }
        }
        if self.waiting_bytes + waiting.bytes.len() > self.config.max_waiting {
            return Received::Full;
        }
        self.insert_waiting(hash, waiting);
        Received::Waiting
    }

    fn insert_waiting(&mut self, hash: ChangeHash, waiting: WaitingChange) {
        self.waiting_bytes += waiting.bytes.len();
        for dep in self.missing(&waiting) {
            self.waiters.entry(dep).or_default().insert(hash);
        }
        self.waiting.insert(hash, waiting);
    }

    fn missing(&self, waiting: &WaitingChange) -> Vec<ChangeHash> {
        let Some(body) = &self.body else { return Vec::new() };
        waiting.deps.iter().filter(|dep| !body.index().contains(dep)).copied().collect()
    }

    fn is_ready(&self, waiting: &WaitingChange) -> bool {
        waiting.uncovered.is_empty() && self.missing(waiting).is_empty()
    }

    pub(super) fn remove_waiting(&mut self, hash: &ChangeHash) -> Option<WaitingChange> {
        let waiting = self.waiting.remove(hash)?;
        self.waiting_bytes -= waiting.bytes.len();
        for dep in &waiting.deps {
            if let Some(waiters) = self.waiters.get_mut(dep) {
                waiters.remove(hash);
                if waiters.is_empty() {
                    self.waiters.remove(dep);
                }
            }
        }
        Some(waiting)
    }

    /// Validates and accepts a waiting change whose dependencies have all arrived.
    fn accept_waiting(
        &mut self,
        hash: ChangeHash,
        waiting: &WaitingChange,
        released: &mut Vec<ChangeHash>,
    ) -> Received {
        let Some(body) = &mut self.body else { return Received::Asleep };
        match body.take(&waiting.bytes, &waiting.actor, |_| true) {
            Ok(hash) => {
                self.has_own_unapplied |= waiting.actor == self.config.settings.actor;
                released.push(hash);
                Received::Taken
            }
            Err(Refused::Void(why)) => {
                self.make_void(hash, why);
                Received::Void(why)
            }
            // Neither needs handling here: the change was decoded before it was buffered, and
            // `release` checks for a broken document.
            Err(Refused::Malformed(_) | Refused::Broken(_)) => Received::Waiting,
        }
    }

    /// Accepts the changes that were waiting for `arrived`.
    pub(super) fn release(&mut self, mut arrived: Vec<ChangeHash>) {
        let mut any = false;
        while let Some(hash) = arrived.pop() {
            for waiter in self.waiters.remove(&hash).unwrap_or_default() {
                let Some(waiting) = self.remove_waiting(&waiter) else { continue };
                if self.is_ready(&waiting) {
                    any |= self.accept_waiting(waiter, &waiting, &mut arrived) == Received::Taken;
                } else {
                    // A dependency that was present on arrival may have been invalidated since.
                    self.insert_waiting(waiter, waiting);
                }
            }
        }
        self.check_broken();
        if any {
            // Apply the unblocked changes with the batch that is already scheduled, or else as soon
            // as possible.
            self.apply_at = self.apply_at.or(Some(Time::ZERO));
        }
    }

    /// Marks a change, and all changes waiting for it, as invalid.
    pub(super) fn make_void(&mut self, hash: ChangeHash, why: VoidReason) {
        let mut open = vec![(hash, why)];
        while let Some((hash, why)) = open.pop() {
            self.remove_waiting(&hash);
            if self.void.insert(hash, why).is_none() {
                self.outputs.push_back(Output::Void(hash, why));
            }
            let waiters = self.waiters.remove(&hash).unwrap_or_default();
            open.extend(waiters.into_iter().map(|waiter| (waiter, VoidReason::Dep(hash))));
        }
    }
}
