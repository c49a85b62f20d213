//! Whom a validator hears before it votes, when its data may be an old copy.
//!
//! A validator remembers the followers that link to it, since they may be the only ones with its
//! later blocks. On a [copy](crate::proto::comparison::Origin::Copied) of its data folder, it waits
//! for all of them. A snapshot of a disk doesn't look like a copy, so a validator that decides
//! alone also hears the members of its last run after each start.
//!
//! It remembers the first 16 followers, and forgets those that are away when its operator admits
//! it. A validator that is proved to have signed a block and forgotten it doesn't vote, even after
//! a restart. If it needs others for a quorum, it abstains on its latest folder too.

use std::collections::BTreeSet;

use aether_core::{Hash, PublicKey, Time};

use super::Output;
use crate::{comparison::proto::Admission, simplex::proto::replica::Config};

/// The most members that are remembered.
const MAX_COMPANIONS: usize = 16;

/// The data folder in which a member knows that it has forgotten nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustedFolder {
    /// The folder's identity, which no copy shares.
    pub identity: Hash,
    /// The followers that a validator on a copy of that folder waits for.
    pub followers: BTreeSet<PublicKey>,
}

#[derive(Debug)]
pub(super) struct Companions {
    /// The current folder, with the followers of all runs.
    folder: TrustedFolder,
    stored_folder: Option<TrustedFolder>,
    /// The members that have linked in this run. One that stays away delays only one start.
    recent: BTreeSet<PublicKey>,
    stored_recent: BTreeSet<PublicKey>,
}

impl Companions {
    pub(super) fn new(
        identity: Hash,
        stored_recent: BTreeSet<PublicKey>,
        stored_folder: Option<TrustedFolder>,
    ) -> Self {
        let followers = stored_folder.as_ref().map_or(&stored_recent, |folder| &folder.followers);
        let folder = TrustedFolder { identity, followers: followers.clone() };
        Self { folder, stored_folder, recent: BTreeSet::new(), stored_recent }
    }

    /// Returns what a validator with memory waits for at its start.
    pub(super) fn doubt(
        &self,
        config: &Config,
        is_anchored: bool,
        has_seeds: bool,
    ) -> Option<Admission> {
        let TrustedFolder { identity, followers } = &self.folder;
        let is_copy = self.stored_folder.as_ref().is_some_and(|noted| noted.identity != *identity);
        let knows_others = config.validators.len() > 1 || !followers.is_empty();
        if is_copy && knows_others && config.me.is_some() {
            return Some(Admission::copied(Time::ZERO, followers.iter().copied().collect()));
        }
        let expects_others = has_seeds || !self.stored_recent.is_empty();
        let waits = is_anchored && config.decides_alone() && expects_others;
        waits.then(|| Admission::reopened(Time::ZERO, self.stored_recent.iter().copied().collect()))
    }

    /// Trusts the current folder, and adds the linked members. Returns the notes that have changed.
    pub(super) fn remember(
        &mut self,
        config: &Config,
        linked: &BTreeSet<PublicKey>,
    ) -> Vec<Output> {
        let mut notes = Vec::new();
        let is_follower = |key: &PublicKey| config.validators.index(key).is_none();
        self.folder.followers.retain(is_follower);
        // Any node can link as a follower, so none makes room for a newer one.
        add(&mut self.folder.followers, linked.iter().copied().filter(is_follower));
        if self.stored_folder.as_ref() != Some(&self.folder) {
            self.stored_folder = Some(self.folder.clone());
            notes.push(Output::Folder(self.folder.clone()));
        }
        if config.decides_alone() {
            if self.recent.union(linked).count() > MAX_COMPANIONS {
                self.recent.retain(|key| linked.contains(key));
            }
            add(&mut self.recent, linked.iter().copied());
            if self.stored_recent != self.recent {
                self.stored_recent.clone_from(&self.recent);
                notes.push(Output::Companions(self.recent.clone()));
            }
        }
        notes
    }

    /// Gives up the followers of earlier runs.
    pub(super) fn forget_followers(&mut self) {
        self.folder.followers.clear();
    }
}

/// Adds the linked members to the remembered ones, up to the limit.
fn add(members: &mut BTreeSet<PublicKey>, linked: impl Iterator<Item = PublicKey>) {
    for key in linked {
        if members.len() < MAX_COMPANIONS {
            members.insert(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use aether_core::SecretKey;
    use aether_light::{GroupId, Validator, Validators};

    use super::*;
    use crate::simplex::proto::pace::Pacing;

    #[test]
    fn no_crowd_makes_a_validator_forget_an_absent_follower() {
        let key = |seed| SecretKey::from_bytes([seed; 32]).public();
        let zero = Hash::from_bytes([0; 32]);
        let config = Config {
            group: GroupId::from_hash(zero),
            epoch: 0,
            validators: Validators::new([Validator { key: key(0), stake: 1 }]).unwrap(),
            me: Some(0),
            pacing: Pacing::default(),
            renewal: Duration::MAX,
        };
        let mut companions = Companions::new(zero, BTreeSet::new(), None);
        companions.remember(&config, &[key(1)].into());
        companions.remember(&config, &(2..40).map(key).collect());
        assert!(companions.folder.followers.contains(&key(1)));
        assert_eq!(companions.folder.followers.len(), MAX_COMPANIONS);
    }
}
