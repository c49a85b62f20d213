//! Whom a validator hears before it votes, when its data may be an old copy.
//!
//! A validator remembers the followers that link to it, since they may be the only ones with its
//! later blocks. On a [copy](crate::proto::comparison::Origin::Copied) of its data folder, it waits
//! for all of them. A snapshot of a disk doesn't look like a copy, so a validator that decides
//! alone also hears the members of its last run after each start.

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
        add(&mut self.folder.followers, &linked.iter().copied().filter(is_follower).collect());
        if self.stored_folder.as_ref() != Some(&self.folder) {
            self.stored_folder = Some(self.folder.clone());
            notes.push(Output::Folder(self.folder.clone()));
        }
        if config.decides_alone() {
            add(&mut self.recent, linked);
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

/// Adds the linked members to the remembered ones. At the limit, the others make room.
fn add(members: &mut BTreeSet<PublicKey>, linked: &BTreeSet<PublicKey>) {
    if members.union(linked).count() > MAX_COMPANIONS {
        members.retain(|key| linked.contains(key));
    }
    let room = MAX_COMPANIONS.saturating_sub(members.len());
    members.extend((linked - &*members).into_iter().take(room));
}
