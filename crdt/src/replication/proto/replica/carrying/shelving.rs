//! Shelving the entries that an admin's removal revokes, and restoring them if that removal lapses.

use crate::{
    log::proto::{
        access::{FeedStatus, Void},
        id::{EntryId, FeedId},
        rows::Base,
        store::Revoked,
    },
    replication::proto::replica::{Warning, space_log::SpaceLog, writer::Writer},
};

/// Keeps those of the entries just revoked that may become valid again, or that a writer may need
/// for a repair. Returns a warning if they didn't all fit.
pub(super) fn keep_revoked<B: Base>(
    writer: &mut Writer<'_, B>,
    revoked: &Revoked,
) -> Result<Option<Warning>, B::Error> {
    for feed in &revoked.feeds {
        if writer.log.is_open(feed) {
            // No removal did this: an author can evict its own feeds without end.
            writer.store_mut().traces_mut().forget(feed)?;
        }
    }
    for entry in &revoked.entries {
        if needs_shelf(writer, &entry.header().feed()) {
            writer.store_mut().shelf().put(entry)?;
        }
        if needs_proofs(writer, &entry.header().feed()) {
            writer.store_mut().traces_mut().keep_proof(entry)?;
        }
    }
    let is_needed = |feed: &&FeedId| needs_shelf(writer, feed) || needs_proofs(writer, feed);
    let cut = revoked.cut.iter().find(is_needed);
    Ok(cut.map(|feed| Warning::RevokedTooMuch { author: feed.author }))
}

fn needs_shelf<B: Base>(writer: &Writer<'_, B>, feed: &FeedId) -> bool {
    // The store sets this node's own entries aside in any case.
    feed.author != writer.signers.me() && may_reopen(writer.log, feed)
}

fn needs_proofs<B: Base>(writer: &Writer<'_, B>, feed: &FeedId) -> bool {
    writer.store().traces().is_traced(feed) && !writer.may_write()
}

/// Ingests the shelved entries that are valid again, and deletes those that never will be.
pub(super) fn review_shelf<B: Base>(writer: &mut Writer<'_, B>) -> Result<(), B::Error> {
    for feed in writer.store_mut().shelf().feeds()? {
        if may_reopen(writer.log, &feed) {
            continue;
        }
        for id in writer.store_mut().shelf().entries(&feed)? {
            // A restored entry may complete the chain that another admin's removal pins.
            if !may_reopen(writer.log, &feed)
                && let Some(entry) = writer.store_mut().shelf().take(&id)?
                && let Some(authority) = writer.store().known(&feed).map(|known| known.authority())
                && entry.header().authority().is_none_or(|stated| stated == authority)
                && writer.log.is_open(&feed)
                && writer.log.is_admitted(entry.header(), authority)
            {
                writer.ingest(&entry, authority)?;
                writer.log.announce();
            }
        }
    }
    Ok(())
}

/// Whether a feed is closed by a removal that can lapse, which an owner's can't.
fn may_reopen<B: Base>(log: &SpaceLog<B>, feed: &FeedId) -> bool {
    let can_lapse = |removal: &EntryId| !log.genesis().is_owner(&removal.feed.author);
    match log.store().known(feed).map(|known| log.access().standing(*feed, known.authority())) {
        Some(FeedStatus::Void(Void::Removed { by })) => can_lapse(&by),
        Some(FeedStatus::Pinned(pinned)) => {
            pinned.removals().iter().all(|pins| can_lapse(&pins.removal))
        }
        _ => false,
    }
}
