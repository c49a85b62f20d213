//! Deleting documents. The [directory] describes what is stored.
//!
//! A deletion also takes the edits of a node that believed that it was beginning a new document.
//! Nodes that reuse the name concurrently share the next document. A deleted document returns if
//! its deletion is revoked. If the name was used again meanwhile, it opens the earlier document,
//! with a warning, and `Space::documents_named` opens both.

use aether_store::ReadError;

use super::{
    ChangeError, Document, DocumentError,
    names::{self, blocking},
    renewal::Mark,
};
use crate::{
    log::proto::{
        directory::{self, DELETED, DOCUMENTS, RECORDS, RENEWED, Record},
        entry::Collection,
        map::{self, Action, Edit, Keys},
        time::Wall,
    },
    replication::{Space, WriteFailed, wall},
};

/// How long compactions spare the earlier generation of a renewed document: 30 days.
const RENEWED_MILLIS: u64 = 30 * 86_400_000;

impl Document {
    /// Deletes the document on all replicas. Returns once locally durable. Its bytes stay on disk
    /// until a [checkpoint](Space::checkpoint) or a [compaction](Space::compact).
    ///
    /// The deletion wins over concurrent edits. Once a node has it, the document's handles fail
    /// with [`DocumentError::Deleted`], and its subscriptions end. Opening the name again
    /// yields a new document.
    ///
    /// # Errors
    /// This node can't write to the space.
    pub async fn delete(&self) -> Result<(), ChangeError> {
        let name = self.name().to_owned();
        let all = blocking(&self.space, move |space| Ok(names::lookup(space, &name)?)).await?;
        let is_last = all.iter().all(|record| record.collection() == self.collection);
        let records = std::slice::from_ref(&self.listing.record);
        self.space.delete_records(self.name(), records, is_last).await
    }
}

impl Space {
    /// [Deletes](Document::delete) the documents with this name, whatever their templates. Returns
    /// whether this node had any.
    ///
    /// # Errors
    /// This node can't write to the space.
    pub async fn delete_document(&self, name: &str) -> Result<bool, ChangeError> {
        // A document whose first edits are still pending must be found too.
        for document in self.documents_in_use(name) {
            // If the edits can't be stored, there is nothing to find.
            let _ = document.run_durably(|_| Ok::<_, DocumentError>(())).await;
        }
        let owned = name.to_owned();
        let records = blocking(self, move |space| Ok(names::search(space, &owned)?)).await?;
        if !records.is_empty() {
            self.delete_records(name, &records, true).await?;
        }
        Ok(!records.is_empty())
    }

    fn documents_in_use(&self, name: &str) -> Vec<Document> {
        let names = self.document_names();
        let records: Vec<_> =
            names.in_use.values().filter(|record| record.name == name).cloned().collect();
        drop(names);
        self.open_records(records)
    }

    pub(super) async fn delete_records(
        &self,
        name: &str,
        records: &[Record],
        frees_name: bool,
    ) -> Result<(), ChangeError> {
        let mark = |record: &Record| {
            Edit::new(*DELETED, *record.collection().id(), Action::Put(Vec::new())).ok()
        };
        let marks: Vec<_> = records.iter().filter_map(mark).collect();
        let mut edits = marks.clone();
        edits.extend(records.iter().filter_map(|record| removal(&RECORDS, &record.key())));
        if frees_name {
            edits.extend(removal(&DOCUMENTS, name.as_bytes()));
        }
        self.edit(edits).await.map_err(ChangeError::Write)?;
        self.document_names().set_clash(name, false);
        // That entry spells out the name. With its marks superseded, compaction can drop it.
        self.edit(marks).await.map_err(ChangeError::Write)?;
        Ok(())
    }

    /// Removes what concurrent writers have listed of deleted documents, which would keep their
    /// entries from being compacted. So goes the mark of a renewed document that is old and
    /// lacks no edits, or whose name was deleted.
    pub(crate) async fn unlist_deleted(&self) -> Result<(), WriteFailed> {
        // Compaction reads the same store next, and reports a failure to do so.
        let edits = blocking(self, |space| Ok(leftovers(space)?)).await.unwrap_or_default();
        if !edits.is_empty() {
            self.edit(edits).await?;
        }
        Ok(())
    }
}

/// Returns the edit that removes a key, or `None` if the key is too long to exist.
fn removal(of: &Collection, key: &[u8]) -> Option<Edit> {
    Edit::new(*of, key, Action::Remove).ok()
}

fn leftovers(space: &Space) -> Result<Vec<Edit>, ReadError> {
    let rows = space.storage();
    let mut edits = Vec::new();
    for row in map::scan(&RECORDS, Keys::All, rows) {
        let (key, _) = row?;
        if let Some(document) = key.last_chunk::<16>()
            && directory::contains(rows, &DELETED, document)?
        {
            edits.extend(removal(&RECORDS, &key));
        }
    }
    for (document, mark) in Mark::all(space)? {
        let key = document.id();
        let long_ago = Wall::from_millis(wall().as_millis().saturating_sub(RENEWED_MILLIS));
        let is_old = !directory::listers(rows, space.feeds(), &RENEWED, key, long_ago)?.is_empty();
        if (is_old && !mark.has_late_edits(space, &document)?)
            || names::lookup(space, &mark.name)?.is_empty()
        {
            edits.extend(removal(&RENEWED, key));
        }
    }
    for row in map::scan(&DOCUMENTS, Keys::All, rows) {
        let (key, _) = row?;
        if let Ok(name) = str::from_utf8(&key)
            && names::is_stale(space, name)?
        {
            edits.extend(removal(&DOCUMENTS, &key));
        }
    }
    Ok(edits)
}
