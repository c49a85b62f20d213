//! Bringing back the edits that documents lose to a fork of this node's own feed.
//!
//! A disk that is rolled back to a snapshot can look exactly as after an ordinary stop, so an
//! honest node can fork. Documents then use one branch. The node writes the changes of the other
//! branch again, and all that were built on them. These are ordinary changes for every release.
//!
//! It does so whenever it has caught up with a peer, and so has what it may have rescued before.
//! Forks of other authors cause no work.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use aether_core::Time;

use super::Replica;
use crate::log::proto::{
    change::ChangeHash,
    directory,
    entry::Collection,
    id::{FeedId, Position},
    rows::Base,
    store::LosingBranch,
};

/// Maximum number of rescue feeds for one forked feed. Other writers can call for more.
const MAX_FEEDS: usize = 256;

/// A replica's progress with its own forks. It only saves reading documents again.
#[derive(Clone, Debug, Default)]
pub(super) struct Rescues {
    is_due: bool,
    done: Vec<Rescue>,
}

#[derive(Clone, Debug)]
struct Rescue {
    branch: LosingBranch,
    /// The lost changes of each document, as of a position. `None` if work may be left.
    lost: BTreeMap<Collection, Option<BTreeSet<ChangeHash>>>,
    at: Position,
}

impl<B: Base> Replica<B> {
    fn own_losing_branches(&self) -> impl Iterator<Item = LosingBranch> {
        let own = self.store.catalog().of(&self.own.key.public());
        own.filter_map(|feed| self.store.losing_branch(feed))
    }

    pub(super) fn schedule_rescue(&mut self) {
        let has_forked = self.own_losing_branches().next().is_some();
        self.rescues.is_due = has_forked && self.expulsion.is_none();
    }

    /// Returns when [`rescue`](Self::rescue) has work. It waits for rebuilds, before which an open
    /// document would show both forms of a change.
    pub(super) fn rescue_due(&self) -> Option<Time> {
        (self.rescues.is_due && self.store.stale().is_empty()).then_some(Time::ZERO)
    }

    /// Writes the lost changes that haven't been written again yet.
    pub(super) fn rescue(&mut self, now: Time) -> Result<(), B::Error> {
        if self.rescue_due().is_none() {
            return Ok(());
        }
        let mut earlier = mem::take(&mut self.rescues).done;
        for branch in self.own_losing_branches().collect::<Vec<_>>() {
            let mut rescue = match earlier.iter().position(|rescue| rescue.branch == branch) {
                Some(index) => earlier.swap_remove(index),
                None => {
                    let documents = self.store.documents_on(&branch)?;
                    let lost = documents.into_iter().map(|document| (document, None)).collect();
                    Rescue { branch, lost, at: Position::ZERO }
                }
            };
            for (document, lost) in &mut rescue.lost {
                if let Some(lost) = lost
                    && !self.store.has_built_on(*document, lost, rescue.at)?
                {
                    continue;
                }
                *lost = self.rescue_document(now, *document, &branch)?;
            }
            rescue.at = self.store.last();
            self.rescues.done.push(rescue);
        }
        Ok(())
    }

    /// Returns the document's lost changes, or `None` if it has to be tried again.
    fn rescue_document(
        &mut self,
        now: Time,
        document: Collection,
        branch: &LosingBranch,
    ) -> Result<Option<BTreeSet<ChangeHash>>, B::Error> {
        if directory::is_deleted(self.store.rows(), &document)? {
            return Ok(None);
        }
        let lost = self.store.lost(&self.space, document, branch)?;
        for run in lost.ops.chunk_by(|(one, _), (other, _)| one == other) {
            let (feed, _) = run[0];
            let ops = run.iter().map(|(_, op)| (document, op.clone())).collect();
            if self.can_rescue_in(&feed, branch)
                && self.write_aside(now, feed, self.wall(now), ops)?.is_none()
            {
                return Ok(None);
            }
        }
        Ok(Some(lost.changes))
    }

    fn can_rescue_in(&self, feed: &FeedId, branch: &LosingBranch) -> bool {
        if let Some(known) = self.store.known(feed) {
            return known.feed().evidence().is_none();
        }
        let own = self.store.catalog().of(&feed.author);
        own.filter(|feed| branch.may_rescue_in(feed)).count() <= MAX_FEEDS
    }
}
