//! Continuing a document under its name, without its history.
//!
//! If two nodes renew a document at once, all nodes open the same one of the two, and warn of the
//! other. The next renewal moves that one to the trash.

use aether_store::ReadError;
use futures::future::BoxFuture;

use super::{
    ChangeError, CopyError, Document, DocumentError,
    names::{self, blocking},
    proto::{copy::Copy, edit::Edit},
};
use crate::{
    log::proto::{
        directory::{self, RENEWED, Record},
        entry::{Collection, Kind},
        id::Position,
        map::{self, Action, Keys},
        store,
    },
    replication::Space,
};

/// How often the content is copied if edits keep coming between.
const MAX_TRIES: usize = 3;

/// The value that [`RENEWED`] has for an earlier document.
pub(super) struct Mark {
    /// The number of its entries that the renewal, or a later restoration, has read.
    entries: u64,
    pub(super) name: String,
}

fn count_entries(space: &Space, document: &Collection) -> Result<u64, ReadError> {
    store::changes(space.storage(), document, Position::ZERO).map(|row| row.map(|_| 1)).sum()
}

impl Mark {
    fn of(space: &Space, record: &Record) -> Result<Self, ReadError> {
        Ok(Self { entries: count_entries(space, &record.collection())?, name: record.name.clone() })
    }

    /// Returns all marks, each with its document.
    pub(super) fn all(space: &Space) -> Result<Vec<(Collection, Self)>, ReadError> {
        let mut all = Vec::new();
        for row in map::scan(&RENEWED, Keys::All, space.storage()) {
            let (key, alive) = row?;
            let value = alive.last(space.storage(), space.feeds())?.unwrap_or_default();
            let Some((entries, name)) = value.split_first_chunk() else { continue };
            let Ok(id) = key.try_into() else { continue };
            let name = String::from_utf8_lossy(name).into_owned();
            let mark = Self { entries: u64::from_be_bytes(*entries), name };
            all.push((Collection::from_parts(id, Kind::Document), mark));
        }
        Ok(all)
    }

    pub(super) fn has_late_edits(
        &self,
        space: &Space,
        document: &Collection,
    ) -> Result<bool, ReadError> {
        Ok(count_entries(space, document)? > self.entries)
    }

    fn edit(&self, record: &Record) -> Option<map::Edit> {
        let value = [&self.entries.to_be_bytes(), self.name.as_bytes()].concat();
        map::Edit::new(*RENEWED, *record.collection().id(), Action::Put(value)).ok()
    }
}

impl Space {
    /// Returns the names of the [renewed](Document::renew) documents that lack edits of a node that
    /// was away. Those are in the earlier document, which stays in the [trash](Self::trash) until
    /// it is restored or the name is deleted. Reads this node's replica, and contacts no peer.
    ///
    /// # Errors
    /// The store can't be read.
    pub fn late_edits(&self) -> BoxFuture<'_, Result<Vec<String>, DocumentError>> {
        Box::pin(blocking(self, |space| {
            let mut names = Vec::new();
            for (document, mark) in Mark::all(space)? {
                names.extend(mark.has_late_edits(space, &document)?.then_some(mark.name));
            }
            Ok(names)
        }))
    }

    /// Returns the edit that says that a document's present edits were seen, if it was renewed.
    pub(super) async fn mark_anew(
        &self,
        record: Record,
    ) -> Result<Option<map::Edit>, DocumentError> {
        let edit = blocking(self, move |space| {
            if !directory::contains(space.storage(), &RENEWED, record.collection().id())? {
                return Ok(None);
            }
            Ok(Mark::of(space, &record)?.edit(&record))
        });
        edit.await
    }
}

impl Document {
    /// Continues the document under its name with its present content, and without the history
    /// that counts toward its [limit](Self::weight). Returns the new handle once that is locally
    /// durable. It preserves what a [copy](Self::copy_to) does.
    ///
    /// On all nodes, earlier handles then fail with [`DocumentError::Deleted`], and opening the
    /// name again yields the renewed document. The earlier one stays in the
    /// [trash](crate::Space::trash) until a [compaction](crate::Space::compact) at least 30 days
    /// later. Edits of nodes that hadn't heard of the renewal reach only that one, so restore it to
    /// see them. [`Space::late_edits`] tells when there are some.
    ///
    /// # Errors
    /// The document is edited all the time, or the errors of [`view`](Self::view) and
    /// [`commit`](Self::commit). The document then stays as it was.
    pub fn renew(&self) -> BoxFuture<'_, Result<Self, CopyError>> {
        Box::pin(async move {
            for _ in 0..MAX_TRIES {
                let marks = self.mark_name_conflicts().await?;
                let version = self.version().await?;
                let read = self.view_at(version.clone(), Copy::exact).await?;
                let mut copy = read.map_err(DocumentError::View)?;
                self.space.document_names().expect_clash(self.name());
                let next = self.later_generation();
                let part = move |edit: &mut Edit<'_>| copy.step(edit).map(|()| copy.is_done());
                next.commit_in_parts(part).await?;
                // An empty document has had no edit that lists it.
                next.create().await?;
                if self.version().await.is_ok_and(|latest| latest == version) {
                    next.replace_name_conflicts(marks).await?;
                    return Ok(next);
                }
                next.delete().await?;
            }
            Err(CopyError::Busy { name: self.name().to_owned() })
        })
    }

    /// Returns a new document that the name means only once this one is deleted. Its number is
    /// random, since two nodes that wrote the content to one document would double it.
    #[expect(clippy::disallowed_methods, reason = "the number must differ between nodes")]
    fn later_generation(&self) -> Self {
        let skipped = u32::from(rand::random::<u16>());
        let generation = self.generation().saturating_add(1 + skipped);
        let record = Record { generation, ..self.listing.record.clone() };
        Self::of_record(self.space.clone(), record, self.template().clone())
    }

    /// Returns the marks of all generations. An interrupted renewal may have left several.
    async fn mark_name_conflicts(&self) -> Result<Vec<(Record, Mark)>, DocumentError> {
        let own = self.listing.record.clone();
        let marks = blocking(&self.space, move |space| {
            let all = names::lookup(space, &own.name)?.into_iter();
            let mark = |other: Record| Ok((other.clone(), Mark::of(space, &other)?));
            all.filter(|other| other.template == own.template).map(mark).collect()
        });
        marks.await
    }

    /// Moves those generations to the trash.
    async fn replace_name_conflicts(&self, marks: Vec<(Record, Mark)>) -> Result<(), ChangeError> {
        let others: Vec<_> = marks.iter().map(|(record, _)| record.clone()).collect();
        if others.is_empty() {
            return Ok(());
        }
        let marks = marks.iter().filter_map(|(record, mark)| mark.edit(record)).collect();
        self.space.edit(marks).await.map_err(ChangeError::Write)?;
        self.space.delete_records(self.name(), &others, false).await
    }
}
