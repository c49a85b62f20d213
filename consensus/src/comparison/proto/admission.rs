//! When a member without memory may vote.
//!
//! Such a member knows only the validators of some past epoch. Its own key may have been a quorum
//! then, as a founder's is, and it could sign a second history alone. So it only follows, until it
//! has all that other validators of its epoch report. They must have their memory, and more stake
//! than may be faulty: every quorum then includes one of them, so nothing became final without
//! them. Which views the member must then abstain in is found out as at every start.
//!
//! A new group, and one whose members were all restored, has nobody to ask. There the member looks
//! for a later history first, and is admitted if there is none. So does a validator that decides
//! alone, at each start, since a snapshot of its disk may have been rolled back.
//!
//! A validator on a copy of its data folder may have forgotten final blocks. Unless validators with
//! memory vouch for it, it waits for every member that it remembers, however long they are silent.

use std::time::Duration;

use aether_core::{PublicKey, Time};
use aether_light::Validators;

use super::{Comparison, Report, stake};

/// How long a member waits for peers that it expects. It exceeds the pause between their dials.
const PATIENCE: Duration = Duration::from_secs(6);

/// Why a member has no memory, or can't trust it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// As far as it can tell, the group is new.
    Founded,
    /// It has joined a group that had started, or was restored while the others went on.
    Joined,
    /// All members were restored from backups.
    AllRestored,
    /// It decides alone, and other members may have blocks that its copy lacks.
    Reopened,
    /// Its data folder is a copy, which may be old.
    Copied,
}

/// The decision to admit a member without memory.
#[derive(Debug)]
pub struct Admission {
    origin: Origin,
    /// The members outside the validator set that a search has found, once it is over.
    found: Option<Vec<PublicKey>>,
    remembered: Vec<PublicKey>,
    /// The member's height, and since when it has been there.
    level: (u64, Time),
}

impl Admission {
    /// Starts to wait.
    pub const fn new(now: Time, origin: Origin) -> Self {
        Self { origin, found: None, remembered: Vec::new(), level: (0, now) }
    }

    /// Starts to wait for the members that a [reopened](Origin::Reopened) validator remembers.
    pub const fn reopened(now: Time, members: Vec<PublicKey>) -> Self {
        Self { origin: Origin::Reopened, found: None, remembered: members, level: (0, now) }
    }

    /// Starts to wait for the members that a validator on a [copy](Origin::Copied) remembers.
    pub(crate) const fn copied(now: Time, members: Vec<PublicKey>) -> Self {
        Self { origin: Origin::Copied, found: None, remembered: members, level: (0, now) }
    }

    /// Returns the members that are waited for, whether a search finds them or not.
    pub fn remembered(&self) -> &[PublicKey] {
        &self.remembered
    }

    /// Returns why the member has no memory.
    pub const fn origin(&self) -> Origin {
        self.origin
    }

    /// Notes which of the connected nodes outside the validator set have the group open.
    pub fn on_searched(&mut self, found: Vec<PublicKey>) {
        self.found = Some(found);
    }

    /// Whether the member has got no block for so long that it probably needs its operator.
    pub fn is_overdue(&self, now: Time) -> bool {
        now.since(self.level.1) > PATIENCE
    }

    /// Whether to admit the member now. `is_behind` says that it knows of later blocks or epochs.
    /// `electors` are the previous epoch's validators, while this epoch has no block.
    pub fn is_due(
        &mut self,
        now: Time,
        own: &Report,
        is_behind: bool,
        electors: Option<&Validators>,
        peers: &Comparison,
    ) -> bool {
        if self.level.0 != own.height {
            self.level = (own.height, now);
        }
        // Proof of a later block would have changed the origin, and a claim must not hold it up.
        if self.origin == Origin::Reopened && self.is_overdue(now) {
            return true;
        }
        let agreeing = peers.heard(now).filter(|(_, peer)| {
            peer.report.epoch == own.epoch && peer.is_compared && peer.differs_at.is_none()
        });
        let witnesses: Vec<PublicKey> =
            agreeing.filter(|(_, peer)| peer.report.has_memory).map(|(key, _)| *key).collect();
        let is_vouched_by = |set: &Validators| stake(set, &witnesses) > set.faulty();
        // A copy may be from the start of an epoch that its electors have not followed since.
        let electors = electors.filter(|_| self.origin != Origin::Copied);
        is_vouched_by(&peers.validators)
            || (!is_behind && electors.is_some_and(is_vouched_by))
            || (!is_behind && self.has_newest_history(now, own, peers))
    }

    fn has_newest_history(&self, now: Time, own: &Report, peers: &Comparison) -> bool {
        let Some(found) = &self.found else { return false };
        let has_no_more = |key: &PublicKey| {
            let peer = peers.peers.get(key).filter(|peer| peer.is_heard(now));
            *key == peers.me
                || peer.is_some_and(|peer| peer.is_compared && peer.differs_at.is_none())
        };
        let all_validators = peers.validators.iter().all(|validator| has_no_more(&validator.key));
        let all_others =
            found.iter().chain(&self.remembered).chain(peers.peers.keys()).all(has_no_more);
        // A mere claim must not hold a group up for ever: who has more can send it.
        let is_settled = (all_validators && all_others) || self.is_overdue(now);
        match self.origin {
            Origin::Founded => own.height == 0 && is_settled,
            Origin::AllRestored => all_validators && is_settled,
            Origin::Reopened => is_settled,
            Origin::Copied => {
                all_validators && self.remembered.iter().all(has_no_more) && is_settled
            }
            Origin::Joined => false,
        }
    }
}
