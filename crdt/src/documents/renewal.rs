//! Continuing a document under its name, without its history.

use futures::future::BoxFuture;

use super::{
    ChangeError, CopyError, Document, DocumentError,
    names::{self, blocking},
    proto::{copy::Copy, edit::Edit},
};
use crate::log::proto::{
    directory::{RENEWED, Record},
    map::{self, Action},
};

/// How often the content is copied if edits keep coming between.
const MAX_TRIES: usize = 3;

impl Document {
    /// Continues the document under its name with its present content, and without the history
    /// that counts toward its [limit](Self::weight). Returns the new handle once that is locally
    /// durable. See the [copy module](crate::proto::document::copy) for what is preserved.
    ///
    /// On all nodes, earlier handles then fail with [`DocumentError::Deleted`], and opening the
    /// name again yields the renewed document. The earlier one stays in the
    /// [trash](crate::Space::trash) until a [compaction](crate::Space::compact) at least 30 days
    /// later. Edits of nodes that hadn't heard of the renewal reach only that one, so restore it to
    /// see them.
    ///
    /// # Errors
    /// The document is edited all the time, or the errors of [`view`](Self::view) and
    /// [`commit`](Self::commit). The document then stays as it was.
    pub fn renew(&self) -> BoxFuture<'_, Result<Self, CopyError>> {
        Box::pin(async move {
            for _ in 0..MAX_TRIES {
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
                    next.replace_namesakes().await?;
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

    /// Moves the other generations to the trash. An interrupted renewal may have left one.
    async fn replace_namesakes(&self) -> Result<(), ChangeError> {
        let own = self.listing.record.clone();
        let others = blocking(&self.space, move |space| {
            let mut all = names::lookup(space, &own.name)?;
            all.retain(|other| {
                other.template == own.template && other.generation != own.generation
            });
            Ok(all)
        });
        let others = others.await?;
        if others.is_empty() {
            return Ok(());
        }
        let mark = |record: &Record| {
            let name = Action::Put(record.name.clone().into_bytes());
            map::Edit::new(*RENEWED, *record.collection().id(), name).ok()
        };
        let marks = others.iter().filter_map(mark).collect();
        self.space.edit(marks).await.map_err(ChangeError::Write)?;
        self.space.delete_records(self.name(), &others, false).await
    }
}
