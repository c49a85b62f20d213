//! Finding documents by name, whatever their templates.
//!
//! Untyped calls such as `view` and `change` work even if the name has another version of the
//! template. `Document::create` gives a name such a second template on purpose.

use std::sync::{LazyLock, PoisonError};

use aether_store::ReadError;

use super::{ChangeError, Document, DocumentError, proto::template::Template};
use crate::{
    log::proto::{
        directory::{self, DOCUMENTS, Record},
        map::{Action, Edit, MAX_KEY},
    },
    replication::Space,
};

static TEXT: LazyLock<Template> = LazyLock::new(Template::text);

/// Returns the records that a name has with the two built-in templates, even if none is stored.
pub(super) fn built_in(name: &str) -> [Record; 2] {
    [Record::new(name, TEXT.change()), Record::new(name, None)]
}

/// Returns the documents of a name that are listed or have a built-in template.
pub(super) fn lookup(space: &Space, name: &str) -> Result<Vec<Record>, ReadError> {
    existing(space, name, built_in(name))
}

/// Returns all documents of a name. The first call reads an entry of each document of the space.
pub(super) fn search(space: &Space, name: &str) -> Result<Vec<Record>, ReadError> {
    let unlisted = space.document_names().unlisted.clone();
    let hashes = unlisted.lock().unwrap_or_else(PoisonError::into_inner).hashes(space.storage())?;
    let guesses = hashes.iter().map(|hash| Record::new(name, Some((hash, &[][..]))));
    // Read this first: a name that is listed meanwhile must not pass for one without a document.
    let is_listed =
        name.len() <= MAX_KEY && directory::contains(space.storage(), &DOCUMENTS, name.as_bytes())?;
    let found = existing(space, name, built_in(name).into_iter().chain(guesses))?;
    // A name that is listed without a record or a change is an empty text.
    if found.is_empty() && is_listed && !is_stale(space, name)? {
        return Ok(vec![Record::new(name, TEXT.change())]);
    }
    Ok(found)
}

fn existing(
    space: &Space,
    name: &str,
    guesses: impl IntoIterator<Item = Record>,
) -> Result<Vec<Record>, ReadError> {
    let rows = space.storage();
    let mut found = Vec::<Record>::new();
    for record in directory::named(rows, space.feeds(), name)?.into_iter().chain(guesses) {
        let is_known = found.iter().any(|known| {
            known.template == record.template && known.generation == record.generation
        });
        if !is_known
            && record.is_stored(rows)?
            && !directory::is_deleted(rows, &record.collection())?
        {
            found.push(record);
        }
    }
    Ok(found)
}

/// Whether a listed name has only deleted documents, as after an edit concurrent with the deletion.
pub(super) fn is_stale(space: &Space, name: &str) -> Result<bool, ReadError> {
    let records = directory::named(space.storage(), space.feeds(), name)?;
    for record in records.into_iter().chain(built_in(name)) {
        if directory::is_deleted(space.storage(), &record.collection())? {
            return Ok(lookup(space, name)?.is_empty());
        }
    }
    Ok(false)
}

/// Returns a record's template, unless it is missing or isn't the one that the record names.
pub(super) fn template_of(record: &Record) -> Option<Template> {
    let Some(hash) = &record.template else { return Some(Template::empty()) };
    let is_named = |template: &Template| template.change().is_some_and(|(own, _)| own == hash);
    if is_named(&TEXT) {
        return Some(TEXT.clone());
    }
    Template::from_change(&record.change).ok().filter(is_named)
}

/// Reads from a space on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(
    space: &Space,
    read: impl FnOnce(&Space) -> Result<T, DocumentError> + Send + 'static,
) -> Result<T, DocumentError> {
    let space = space.clone();
    aether_task::spawn_blocking(move || read(&space)).await.map_err(|_| DocumentError::Closed)?
}

impl Space {
    /// Returns the document with this name, whatever its template, or `None` if this node has none.
    /// A document exists once an edit of it is durable, or it was [created](Document::create).
    ///
    /// # Errors
    /// The name has documents of several templates, or see [`templates_of`](Self::templates_of).
    pub async fn find_document(&self, name: &str) -> Result<Option<Document>, DocumentError> {
        let name = name.to_owned();
        blocking(self, move |space| match &space.templates_of(&name)?[..] {
            [] => Ok(None),
            [template] => Ok(Some(space.document_from(&name, template))),
            several => Err(DocumentError::Ambiguous { name, count: several.len() }),
        })
        .await
    }

    /// Returns all documents with this name whose templates are recorded, earlier generations
    /// first. There are several if writers disagreed on the template, or if a member's removal
    /// revoked a deletion after the name had been used again.
    ///
    /// # Errors
    /// The store can't be read.
    pub async fn documents_named(&self, name: &str) -> Result<Vec<Document>, DocumentError> {
        let name = name.to_owned();
        let mut records = blocking(self, move |space| Ok(lookup(space, &name)?)).await?;
        records.sort_by_key(|record| record.generation);
        Ok(self.open_records(records))
    }

    pub(super) fn open_records(&self, records: Vec<Record>) -> Vec<Document> {
        let open = |record: Record| {
            let template = template_of(&record)?;
            Some(Document::of_record(self.clone(), record, template))
        };
        records.into_iter().filter_map(open).collect()
    }

    /// Returns the templates of the documents with this name, without migrations. There is more
    /// than one if writers disagreed on it. Blocks on the disk.
    ///
    /// # Errors
    /// The store can't be read, or the name has documents and none has its template recorded.
    pub fn templates_of(&self, name: &str) -> Result<Vec<Template>, DocumentError> {
        let mut records = lookup(self, name)?;
        if records.is_empty() {
            records = search(self, name)?;
        }
        records.sort_by_key(|record| record.template);
        records.dedup_by_key(|record| record.template);
        let templates: Vec<_> = records.iter().filter_map(template_of).collect();
        if templates.is_empty() && !records.is_empty() {
            return Err(DocumentError::UnknownTemplate { name: name.to_owned() });
        }
        Ok(templates)
    }
}

impl Document {
    /// Lists the document in its space without an edit, unless it is listed already. Use this for
    /// an empty document, for one that has no record yet, or to give a name a second template
    /// on purpose. Returns once locally durable.
    ///
    /// # Errors
    /// The document is deleted, or this node can't write to the space.
    pub async fn create(&self) -> Result<(), ChangeError> {
        let listing = self.listing.clone();
        let missing = blocking(&self.space, move |space| {
            listing.check_present()?;
            let mut edits = Vec::new();
            for (of, key, value) in listing.rows() {
                // A name that is too long for a key isn't listed.
                if let Ok(edit) = Edit::new(of, key, Action::Put(value))
                    && !directory::contains(space.storage(), &of, edit.key())?
                {
                    edits.push(edit);
                }
            }
            Ok(edits)
        });
        let edits = missing.await?;
        if !edits.is_empty() {
            self.space.edit(edits).await.map_err(ChangeError::Write)?;
        }
        Ok(())
    }

    /// Checks that this handle doesn't show an empty document in place of one with another
    /// template. [`read`](Self::read) and [`update`](Self::update) do so themselves.
    ///
    /// # Errors
    /// This document doesn't exist yet, and its name does with a template that looks like another
    /// version of this one: either has all root fields of the other.
    pub async fn check_template(&self) -> Result<(), DocumentError> {
        let listing = self.listing.clone();
        blocking(&self.space, move |_| listing.check_template()).await
    }
}
