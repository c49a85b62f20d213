//! Late feeds: those after an author's first [`MAX_INCARNATIONS`].
//!
//! Earlier releases began a feed after each crash, and wrote to late feeds although their peers
//! refused them. This release retains them, so those writes arrive as they were signed, and thus
//! exactly once. A peer of an earlier release lacks them until it is upgraded. It still gets the
//! entries that cite them, since it is shown that it need not wait.

use super::Config;
use crate::log::proto::{
    access::{Incarnations, MAX_INCARNATIONS},
    entry::Header,
    feed::Tip,
    map::Feeds as _,
    rows::Rows,
    store::{EntryStore, Walker},
};

/// Returns the limit on feeds per author, which leaves half of a space's feeds to the others.
pub(super) fn incarnations(config: &Config) -> Incarnations {
    Incarnations::with_limit(MAX_INCARNATIONS.max(config.max_feeds / 2))
}

/// Returns the first headers of the late feeds that a stored header cites.
pub(super) fn credentials<R: Rows>(
    store: &EntryStore<R>,
    incarnations: &Incarnations,
    header: &[u8],
) -> Result<Vec<Vec<u8>>, R::Error> {
    let mut all = Vec::new();
    if !incarnations.has_late() {
        return Ok(all);
    }
    let header = Header::decode(header).expect("rows written by this store are well-formed");
    for cited in header.frontier() {
        if let Some(local) = store.catalog().local(&cited.feed)
            && incarnations.is_late(cited.feed, store.catalog().at(local).authority())
            && let Some((_, first)) = store.step(&Walker::new(local, Tip::ROOT, 0))?
        {
            all.extend(store.stored(&first)?.map(|stored| stored.header));
        }
    }
    Ok(all)
}
