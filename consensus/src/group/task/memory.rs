//! Noticing that a validator which decides alone runs on an old copy of its data.
//!
//! No other validator's permission stops it from signing a second history. So it remembers the
//! members that link to it, and [hears them](Origin::Reopened) after each start. If any shows a
//! vote that it has forgotten, it goes on as after a restore.

use std::collections::BTreeSet;

use aether_core::PublicKey;

use super::Driver;
use crate::{
    comparison::proto::{Admission, Origin},
    error::SubmitError,
};

/// The most members that are remembered.
const MAX_COMPANIONS: usize = 16;

/// The members that a validator which decides alone waits for at its next start.
pub(super) struct Companions {
    /// Those that have linked in this run. One that stays away delays only one start.
    seen: BTreeSet<PublicKey>,
    stored: BTreeSet<PublicKey>,
}

impl Companions {
    pub(super) const fn new(stored: BTreeSet<PublicKey>) -> Self {
        Self { seen: BTreeSet::new(), stored }
    }
}

impl Driver {
    pub(super) fn note_companions(&mut self) {
        if !self.config.decides_alone() || self.admission.is_some() || self.halt.is_some() {
            return;
        }
        let Companions { seen, stored } = &mut self.companions;
        let linked: BTreeSet<PublicKey> = self.peers.keys().collect();
        if seen.union(&linked).count() > MAX_COMPANIONS {
            seen.retain(|key| linked.contains(key));
        }
        let room = MAX_COMPANIONS - seen.len();
        seen.extend((&linked - &*seen).into_iter().take(room));
        if seen != stored {
            stored.clone_from(seen);
            self.commit_note(self.chain.note_companions(&self.companions.stored));
        }
    }

    /// Whether this validator has just started, and has yet to hear the members that it remembers.
    pub(super) fn awaits_companions(&self) -> bool {
        self.admission.as_ref().is_some_and(|waiting| waiting.origin() == Origin::Reopened)
    }

    /// Stops voting if a certificate has shown a vote that this validator has forgotten.
    pub(super) fn check_memory(&mut self) {
        if !self.simplex.take_forgotten() || self.chain.height() < self.anchor.height {
            return;
        }
        if self.admission.is_none() || self.awaits_companions() {
            tracing::error!(group = %self.config.group, height = self.chain.height(),
                "this validator runs on an old copy of its data, and stops voting: put the latest \
                 copy back, or let it catch up with all members and run `aether group admit`");
            self.simplex.withdraw();
            self.admission = Some(Admission::new(self.clock.now(), Origin::Joined));
            self.fail_requests(&SubmitError::Unadmitted);
        }
    }
}
