//! Copying the document entries that this node wrote while its clock was ahead.
//!
//! Peers accept those only when their time comes, but every later edit of the document depends on
//! them. So the first such edit takes copies along. Other documents are left alone: the clock may
//! just as well be behind now, which makes all entries look early.

use std::collections::BTreeSet;

use crate::{
    log::proto::{
        change::{copy, outline::changes_in},
        entry::{Collection, Entry, Kind},
        id::FeedId,
        rows::Base,
        store::{Source, visit_entries},
    },
    replication::proto::replica::writer::Writer,
};

/// The documents whose early entries were copied, with the local feed at the time.
#[derive(Clone, Debug, Default)]
pub(super) struct EarlyCopies(BTreeSet<(FeedId, Collection)>);

impl EarlyCopies {
    /// Copies the early entries of the documents that this input has edited.
    pub(super) fn copy<B: Base>(&mut self, writer: &mut Writer<'_, B>) -> Result<(), B::Error> {
        if writer.signers.postdated(writer.wall).is_none() {
            self.0.clear();
            return Ok(());
        }
        let Some(entry) = first_written(writer)? else { return Ok(()) };
        for collection in entry.plain().groups().iter().map(|group| *group.collection()) {
            if collection.kind() == Kind::Document
                && self.0.insert((entry.header().feed(), collection))
            {
                copy_early(writer, collection)?;
            }
        }
        Ok(())
    }
}

/// Returns the first local entry of this input that has operations.
fn first_written<B: Base>(writer: &Writer<'_, B>) -> Result<Option<Entry>, B::Error> {
    let store = writer.store();
    let own = writer.signers.feed();
    for (_, at) in writer.log.news().held.iter().filter(|(id, _)| Some(id.feed) == own) {
        if let Some((_, local, tip)) = store.order(at.before()).next().transpose()?
            && let Some(entry) = store.entry(local, tip)?
            && !entry.plain().groups().is_empty()
        {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}

fn copy_early<B: Base>(writer: &mut Writer<'_, B>, document: Collection) -> Result<(), B::Error> {
    let author = writer.signers.me();
    let wall = writer.wall;
    let mut early = Vec::new();
    let mut copied = BTreeSet::new();
    visit_entries(writer.store().rows(), document, |_, entry, source| {
        let header = entry.header();
        if header.author() != author || header.time().is_due(wall) {
            return;
        }
        if source == Source::Copy {
            copied.insert(header.hash());
        } else if source == Source::Direct && changes_in(entry, document).next().is_some() {
            early.push(entry.clone());
        }
    })?;
    early.retain(|entry| !copied.contains(&entry.header().hash()));
    writer.write_ops(early.iter().flat_map(copy::ops).map(|op| (document, op))).map(drop)
}
