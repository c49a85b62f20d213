//! Copying the document entries that this node wrote while its clock was ahead.
//!
//! Peers accept those only when their time comes, but every later edit of the document depends on
//! them. So the first such edit takes copies along. Other documents are left alone: the clock may
//! just as well be behind now, which makes all entries look early.

use std::collections::BTreeSet;

use aether_core::Time;

use crate::{
    log::proto::{
        change::{copy, outline::changes_in},
        entry::{Collection, Entry, Kind},
        rows::Base,
        store::{Source, visit_entries},
    },
    replication::proto::replica::Replica,
};

impl<B: Base> Replica<B> {
    /// Copies the early entries of the documents that this input has edited.
    pub(super) fn carry_early(&mut self, now: Time) -> Result<(), B::Error> {
        if self.latest.is_none_or(|latest| latest.is_due(self.wall(now))) {
            self.carrying.early_copied.clear();
            return Ok(());
        }
        let Some(entry) = self.first_written()? else { return Ok(()) };
        for collection in entry.plain().groups().iter().map(|group| *group.collection()) {
            if collection.kind() == Kind::Document
                && self.carrying.early_copied.insert((entry.header().feed(), collection))
            {
                self.copy_early(now, collection)?;
            }
        }
        Ok(())
    }

    /// Returns the first local entry of this input that has operations.
    fn first_written(&self) -> Result<Option<Entry>, B::Error> {
        for (_, at) in self.batch.held.iter().filter(|(id, _)| Some(id.feed) == self.own.feed) {
            if let Some((_, local, tip)) = self.store.order(at.before()).next().transpose()?
                && let Some(entry) = self.store.entry(local, tip)?
                && !entry.plain().groups().is_empty()
            {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    fn copy_early(&mut self, now: Time, document: Collection) -> Result<(), B::Error> {
        let wall = self.wall(now);
        let author = self.own.key.public();
        let mut early = Vec::new();
        let mut copied = BTreeSet::new();
        visit_entries(self.store.rows(), document, |_, entry, source| {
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
        self.write_ops(now, early.iter().flat_map(copy::ops).map(|op| (document, op))).map(drop)
    }
}
