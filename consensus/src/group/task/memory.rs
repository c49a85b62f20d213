//! Noticing that a validator runs on an old copy of its data.
//!
//! A validator remembers the followers that link to it, since they may be the only ones with its
//! later blocks. On a [copy](Origin::Copied) of its data folder, it waits for all of them. One that
//! decides alone also hears those of its last run [after each start](Origin::Reopened). If any
//! shows a vote that it has forgotten, it goes on as after a restore.

use std::collections::BTreeSet;

use aether_core::PublicKey;

use super::Driver;
use crate::{
    comparison::proto::{Admission, Origin},
    error::{OpenError, SubmitError},
    storage::chain::{Chain, TrustedFolder},
};

/// The most members that are remembered.
const MAX_COMPANIONS: usize = 16;

/// The members that a validator waits for at its next start.
pub(super) struct Companions {
    /// Those that have linked in this run. One that stays away delays only one start.
    seen: BTreeSet<PublicKey>,
    stored: BTreeSet<PublicKey>,
    /// The stored note, with the followers of all runs.
    folder: Option<TrustedFolder>,
}

impl Companions {
    pub(super) fn load(chain: &Chain) -> Result<Self, OpenError> {
        let stored = chain.noted_companions()?;
        Ok(Self { seen: BTreeSet::new(), stored, folder: chain.noted_folder()? })
    }
}

/// Adds the linked members to the remembered ones. At the limit, the others make room.
fn remember(members: &mut BTreeSet<PublicKey>, linked: &BTreeSet<PublicKey>) {
    if members.union(linked).count() > MAX_COMPANIONS {
        members.retain(|key| linked.contains(key));
    }
    let room = MAX_COMPANIONS - members.len();
    members.extend((linked - &*members).into_iter().take(room));
}

impl Driver {
    /// Stores whom this member waits for at its next start, unless it doubts its memory.
    pub(super) fn note_companions(&mut self) {
        if self.admission.is_some() || self.halt.is_some() {
            return;
        }
        let known = self.companions.folder.as_ref().map(|folder| folder.followers.clone());
        self.trust_folder(known.unwrap_or_else(|| self.companions.stored.clone()));
        if !self.config.decides_alone() {
            return;
        }
        let Companions { seen, stored, .. } = &mut self.companions;
        remember(seen, &self.peers.keys().collect());
        if seen != stored {
            stored.clone_from(seen);
            self.commit_note(self.chain.note_companions(&self.companions.stored));
        }
    }

    /// Notes the data folder as trusted, with these followers and the linked ones.
    pub(super) fn trust_folder(&mut self, mut followers: BTreeSet<PublicKey>) {
        let is_follower = |key: &PublicKey| self.config.validators.index(key).is_none();
        followers.retain(is_follower);
        remember(&mut followers, &self.peers.keys().filter(is_follower).collect());
        let folder = TrustedFolder { identity: self.store.marker().identity(), followers };
        if self.companions.folder.as_ref() != Some(&folder) {
            self.commit_note(self.chain.note_folder(&folder));
            self.companions.folder = Some(folder);
        }
    }

    /// Whether this validator has just started, and has yet to hear the members that it remembers.
    pub(super) fn awaits_companions(&self) -> bool {
        self.admission.as_ref().is_some_and(|waiting| match waiting.origin() {
            Origin::Reopened => true,
            Origin::Copied => !waiting.is_overdue(self.clock.now()),
            _ => false,
        })
    }

    /// Stops voting if a certificate has shown a vote that this validator has forgotten.
    pub(super) fn check_memory(&mut self) {
        if !self.simplex.take_forgotten() || self.chain.height() < self.anchor.height {
            return;
        }
        let origin = self.admission.as_ref().map(Admission::origin);
        if matches!(origin, None | Some(Origin::Reopened | Origin::Copied)) {
            tracing::error!(group = %self.config.group, height = self.chain.height(),
                "this validator runs on an old copy of its data, and stops voting: put the latest \
                 copy back, or let it catch up with all members and run `aether group admit`");
            self.simplex.withdraw();
            self.admission = Some(Admission::new(self.clock.now(), Origin::Joined));
            self.fail_requests(&SubmitError::Unadmitted);
        }
    }
}
