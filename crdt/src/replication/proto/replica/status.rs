//! What a replica tells its driver when asked. Each answer comes from the part that knows it.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{Hash, PublicKey, Time};

use super::{
    Abort, Delivery, Replica, SyncError, SyncPeer, Warning, WriteError, encryption, limits,
    refused, role,
};
use crate::{
    log::proto::{
        access::Access,
        id::{EntryId, FeedId, Position},
        rows::{Base, Overlay},
        space::{Genesis, Role},
        store::EntryStore,
    },
    replication::proto::sync::Row,
};

impl<B: Base> Replica<B> {
    /// Returns the entry store, including unsynced changes.
    pub const fn store(&self) -> &EntryStore<Overlay<B>> {
        self.log.store()
    }

    /// The genesis of the space.
    pub const fn genesis(&self) -> &Genesis {
        self.log.genesis()
    }

    /// Returns the space's access control state.
    pub const fn access(&self) -> &Access {
        self.log.access()
    }

    /// Returns the local feed, if this incarnation of the data folder has written one.
    pub const fn own(&self) -> Option<FeedId> {
        self.signers.feed()
    }

    /// Whether this node would sign the feed's next entry, with its own key or an owner's.
    pub fn continues(&self, feed: &FeedId) -> bool {
        self.signers.continues(feed)
    }

    /// Whether this node has an owner's key.
    pub const fn owns(&self) -> bool {
        self.signers.owns()
    }

    /// Returns this node's role, which is owner if it has an owner's key.
    pub fn own_role(&self) -> Option<Role> {
        role::granted(&self.log, &self.signers)
    }

    /// Returns this node's [role](Self::own_role), or `None` if a peer has proven that this node
    /// was expelled.
    pub fn role(&self) -> Option<Role> {
        self.role.get(&self.log, &self.signers)
    }

    /// Returns the members that have a role, without this node if it was expelled.
    pub fn members(&self) -> impl Iterator<Item = (PublicKey, Role)> {
        let expelled = self.role.is_expelled().then(|| self.signers.me());
        self.access().members().filter(move |(key, _)| Some(*key) != expelled)
    }

    /// Whether this node only stores and forwards the entries of a private space.
    pub fn is_keeper(&self) -> bool {
        self.role.is_keeper(&self.log)
    }

    /// Returns the position up to which everything is synced.
    pub const fn synced(&self) -> Position {
        self.synced.position()
    }

    /// Whether all changes are synced, including deletions.
    pub fn is_synced(&self) -> bool {
        self.commits.is_empty()
    }

    /// Returns the synced row of each feed.
    pub const fn rows(&self) -> &BTreeMap<FeedId, Row> {
        self.synced.rows()
    }

    /// Returns the highest synced entry number of each feed.
    pub fn held(&self) -> impl Iterator<Item = (FeedId, u64)> {
        self.rows().values().map(|row| (row.feed(), row.top()))
    }

    /// Returns the digest of the synced state. Equal digests mean equal entries.
    pub fn digest(&mut self) -> Hash {
        self.synced.digest()
    }

    /// Whether this replica has synced every entry that another replica holds, given that replica's
    /// rows. For a feed with more than two tips, this is known only if the rows are equal.
    ///
    /// # Errors
    /// The base can't be read.
    pub fn covers<'a>(&self, rows: impl IntoIterator<Item = &'a Row>) -> Result<bool, B::Error> {
        self.synced.covers(self.log.store(), rows)
    }

    /// Peers with a session.
    pub fn peers(&self) -> impl Iterator<Item = PublicKey> {
        self.sessions.peers()
    }

    /// Returns the state of each session.
    pub fn sync_peers(&self) -> impl Iterator<Item = SyncPeer> {
        self.sessions.iter().map(|session| session.status(&self.synced))
    }

    /// Whether a peer confirmed in this session, by an acknowledgement, row or digest, that it has
    /// synced a local entry. Always false for other feeds and for peers without a session.
    pub fn is_held_by(&self, peer: &PublicKey, entry: &EntryId) -> bool {
        let is_own = self.own() == Some(entry.feed);
        is_own && self.sessions.get(peer).is_some_and(|session| session.has_confirmed(entry.number))
    }

    /// Starts tracking the writes that are synced on this node now.
    ///
    /// # Errors
    /// The latest writes are void, or the base can't be read.
    pub fn track_delivery(&mut self, now: Time) -> Result<Delivery, SyncError> {
        self.check_deliverable()?;
        let awaits_keys = self.role.may_write(&self.log) && self.encryption.hurry(now);
        let Self { log, signers, synced, .. } = self;
        let delivery = Delivery::new(self.clock.at(now), log, signers, synced, awaits_keys)?;
        // Only the current feed is pushed. A comparison sends or confirms the others.
        if delivery.lacks_any_of(&self.sessions) {
            self.announce(now);
        }
        Ok(delivery)
    }

    /// Whether this many peers have confirmed syncing the tracked writes, or there are none. Only
    /// peers that may read count. A confirmation that this call has seen outlasts its session.
    ///
    /// # Errors
    /// The writes can't arrive any more.
    pub fn is_delivered(&self, delivery: &mut Delivery, nodes: usize) -> Result<bool, SyncError> {
        self.check_deliverable()?;
        if !delivery.include_keys(self.encryption.due().is_some(), &self.log, &self.signers) {
            return Ok(false);
        }
        delivery.retain_keepers(|| self.own_keepers());
        delivery.update(nodes, &self.log, &self.signers, &self.synced, &self.sessions)
    }

    /// Returns the keepers of this node's person. What one of them has is safe: a recovery gets it.
    pub(crate) fn own_keepers(&self) -> BTreeSet<PublicKey> {
        if self.is_forgotten {
            BTreeSet::new()
        } else {
            self.access().keepers_of(&self.signers.me())
        }
    }

    /// Fails if this node was expelled, a lost device could read the write, or the disk is behind.
    pub(super) fn check_may_write(&self) -> Result<(), Abort<B::Error>> {
        if self.role.is_expelled() {
            return Err(refused(WriteError::NotGranted));
        }
        if self.log.has_lost_admin_beside(&self.signers.me()) {
            return Err(refused(WriteError::LostAdmin));
        }
        self.check_not_busy()
    }

    fn check_deliverable(&self) -> Result<(), SyncError> {
        match self.role.problem(&self.log, &self.signers) {
            _ if self.failed => Err(SyncError::Unwritten),
            Some(Warning::Expelled) => Err(SyncError::Expelled),
            _ => Ok(()),
        }
    }

    /// Whether a failed read or write has stopped the replica.
    pub const fn has_failed(&self) -> bool {
        self.failed
    }

    /// Returns the active warnings.
    pub fn warnings(&self, now: Time) -> impl Iterator<Item = Warning> {
        let is_current = |warning: &Warning| !limits::is_of_deleted_document(&self.log, warning);
        self.warnings.active(now).filter(is_current).chain(limits::warnings(
            &self.log,
            &self.signers,
            self.quota(),
        ))
    }

    /// Returns all that needs attention: a lost role, the [warnings](Self::warnings), and peers
    /// with which syncing doesn't get through.
    pub fn problems(&self, now: Time) -> Vec<Warning> {
        let Self { log, signers, role, .. } = self;
        let mut problems: Vec<Warning> = role.problem(log, signers).into_iter().collect();
        problems.extend(encryption::problem(log, signers, role));
        problems.extend(self.warnings(now));
        // Without a role, differences need no other explanation.
        if self.role().is_some() {
            problems.extend(self.sessions.problems(signers));
        }
        problems
    }
}
