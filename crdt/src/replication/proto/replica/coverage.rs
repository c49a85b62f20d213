//! Replication status, for callers that must wait for it. See rule 3 of the [module](super).

use aether_core::{PublicKey, Time};

use super::Replica;
use crate::{
    log::proto::{
        id::{EntryId, FeedId},
        rows::Base,
    },
    replication::proto::sync::Row,
};

impl<B: Base> Replica<B> {
    /// Whether a peer confirmed in this session, by an acknowledgement, row or digest, that it has
    /// synced a local entry. Always false for other feeds and for peers without a session.
    pub fn is_held_by(&self, peer: &PublicKey, entry: &EntryId) -> bool {
        let is_own = self.own.feed == Some(entry.feed);
        is_own && self.sessions.get(peer).is_some_and(|session| session.has_confirmed(entry.number))
    }

    /// Whether this replica has synced every entry that another replica holds, given that replica's
    /// rows. For a feed with more than two tips, this is known only if the rows are equal.
    ///
    /// # Errors
    /// The base can't be read.
    pub fn covers<'a>(&self, rows: impl IntoIterator<Item = &'a Row>) -> Result<bool, B::Error> {
        for row in rows.into_iter().filter(|row| self.rows.get(&row.feed()) != Some(row)) {
            if row.tips().is_empty() && !row.is_empty() {
                return Ok(false);
            }
            for tip in row.tips() {
                let id = EntryId { feed: row.feed(), number: tip.number, hash: tip.hash };
                let position = self.store.position(&id)?;
                if position.is_none_or(|position| position > self.synced) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Returns the highest synced entry number of each feed.
    pub fn held(&self) -> impl Iterator<Item = (FeedId, u64)> {
        self.rows.values().map(|row| (row.feed(), row.top()))
    }

    pub(super) fn compare_soon(&mut self, now: Time, peer: PublicKey) {
        if let Some(session) = self.sessions.get_mut(&peer) {
            session.due = session.due.min(now);
            self.tick(now, peer);
        }
    }
}
