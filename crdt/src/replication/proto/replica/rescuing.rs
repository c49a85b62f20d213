//! Bringing back the edits that documents lose to a fork of this node's own feed.
//!
//! A disk that is rolled back to a snapshot can look exactly as after an ordinary stop, so an
//! honest node can fork. Documents then use one branch. The node writes the changes of the other
//! branch again, and all that were built on them. These are ordinary changes.
//!
//! It does so whenever it has caught up with a peer, and so has what it may have rescued before.
//! Forks of other authors cause no work.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use aether_core::Time;

use super::{space_log::SpaceLog, writer::Writer};
use crate::log::proto::{
    change::ChangeHash,
    directory,
    entry::Collection,
    id::{FeedId, Position},
    rows::Base,
    store::{LosingBranch, has_built_on},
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

impl Rescues {
    pub(super) fn schedule<B: Base>(&mut self, writer: &Writer<'_, B>) {
        self.is_due = !own_losing_branches(writer).is_empty() && !writer.role.is_expelled();
    }

    /// Returns when [`rescue`](Self::rescue) has work. It waits for rebuilds, before which an open
    /// document would show both forms of a change.
    pub(super) fn due<B: Base>(&self, log: &SpaceLog<B>) -> Option<Time> {
        (self.is_due && log.store().stale().is_empty()).then_some(Time::ZERO)
    }

    /// Writes the lost changes that haven't been written again yet.
    pub(super) fn rescue<B: Base>(&mut self, writer: &mut Writer<'_, B>) -> Result<(), B::Error> {
        if self.due(writer.log).is_none() {
            return Ok(());
        }
        let mut earlier = mem::take(self).done;
        for branch in own_losing_branches(writer) {
            let mut rescue = match earlier.iter().position(|rescue| rescue.branch == branch) {
                Some(index) => earlier.swap_remove(index),
                None => {
                    let documents =
                        branch.documents(writer.store().rows(), writer.store().catalog())?;
                    let lost = documents.into_iter().map(|document| (document, None)).collect();
                    Rescue { branch: branch.clone(), lost, at: Position::ZERO }
                }
            };
            for (document, lost) in &mut rescue.lost {
                if let Some(lost) = lost
                    && !has_built_on(writer.store().rows(), *document, lost, rescue.at)?
                {
                    continue;
                }
                *lost = rescue_document(writer, *document, &branch)?;
            }
            rescue.at = writer.store().last();
            self.done.push(rescue);
        }
        Ok(())
    }
}

fn own_losing_branches<B: Base>(writer: &Writer<'_, B>) -> Vec<LosingBranch> {
    let catalog = writer.store().catalog();
    catalog.of(&writer.signers.me()).filter_map(|feed| LosingBranch::of(catalog, feed)).collect()
}

/// Returns the document's lost changes, or `None` if it has to be tried again.
fn rescue_document<B: Base>(
    writer: &mut Writer<'_, B>,
    document: Collection,
    branch: &LosingBranch,
) -> Result<Option<BTreeSet<ChangeHash>>, B::Error> {
    let store = writer.store();
    if directory::is_deleted(store.rows(), &document)? {
        return Ok(None);
    }
    let lost = branch.lost(store.rows(), store.catalog(), &writer.log.space(), document)?;
    for run in lost.ops.chunk_by(|(one, _), (other, _)| one == other) {
        let (feed, _) = run[0];
        let ops = run.iter().map(|(_, op)| (document, op.clone())).collect();
        if can_rescue_in(writer.log, &feed, branch)
            && writer.write_aside(feed, writer.wall, ops)?.is_none()
        {
            return Ok(None);
        }
    }
    Ok(Some(lost.changes))
}

fn can_rescue_in<B: Base>(log: &SpaceLog<B>, feed: &FeedId, branch: &LosingBranch) -> bool {
    if let Some(known) = log.store().known(feed) {
        return known.feed().evidence().is_none();
    }
    let own = log.store().catalog().of(&feed.author);
    own.filter(|feed| branch.may_rescue_in(feed)).count() <= MAX_FEEDS
}
