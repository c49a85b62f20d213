//! Copies of documents.

use super::{
    ChangeError, Document, DocumentError,
    open_document::OpenDocument,
    proto::{
        ChangeHash,
        copy::{self, Source},
        edit::Edit,
    },
};
use crate::replication::Space;

/// An error copying a document.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// The target document has already been written to.
    #[error("document {name:?} already exists; choose another name for the copy")]
    Exists {
        /// The name of the target.
        name: String,
    },
    /// The document was edited again and again while it was being renewed.
    #[error("document {name:?} is being edited; renew it when nobody is typing")]
    Busy {
        /// The document's name.
        name: String,
    },
    /// The document can't be read.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The copy can't be written. Nothing was written.
    #[error(transparent)]
    Change(#[from] ChangeError),
}

impl Document {
    /// Copies the current content, without history, into a new document in the same space and with
    /// the same template. Returns once the copy is locally durable. To go on under the same name,
    /// [renew](Self::renew) the document.
    ///
    /// A copy has every value, including text blocks and marks. Marks get the default expansion,
    /// conflicts are resolved to the winner, and counters start at their current value.
    ///
    /// The application must direct other users to the copy. They are not notified, and their
    /// concurrent or later writes to the old document don't reach it.
    ///
    /// # Errors
    /// Fails if the target already exists, and with the errors of [`view`](Self::view) and
    /// [`commit`](Self::commit).
    pub async fn copy_to(&self, name: &str) -> Result<Self, CopyError> {
        self.copy_into(&self.space, name).await
    }

    pub(crate) async fn copy_into(&self, space: &Space, name: &str) -> Result<Self, CopyError> {
        let template = self.template().clone();
        let initial: Vec<ChangeHash> =
            template.change().map(|(hash, _)| *hash).into_iter().collect();
        let copy = Self::new(space.clone(), name, template);
        if copy.collection == self.collection && space.id() == self.space.id() {
            return Err(CopyError::Exists { name: name.to_owned() });
        }
        let version = self.version().await?;
        let source = Source::new(self.space.id().to_string(), self.name().to_owned(), &version);
        let read = self.view_at(version, move |view| copy::Copy::new(view, source));
        let mut work = read.await?.map_err(DocumentError::View)?;
        let part = move |edit: &mut Edit<'_>| {
            work.step(edit)?;
            Ok(work.is_done())
        };
        let name = name.to_owned();
        let write = move |open_doc: &mut OpenDocument| -> Result<(), CopyError> {
            // Another task may have started copying to the same target meanwhile.
            if open_doc.version()? != initial {
                return Err(CopyError::Exists { name });
            }
            Ok(open_doc.edit_in_parts(part).map_err(ChangeError::from)?)
        };
        copy.run_durably(write).await??;
        Ok(copy)
    }

    /// Returns the source of this document, if it is a copy.
    ///
    /// # Errors
    /// The document can't be opened.
    pub async fn copied_from(&self) -> Result<Option<Source>, DocumentError> {
        Ok(self.view(Source::of).await??)
    }
}
