//! Draft handles.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use super::{
    ChangeError, Document, DocumentError,
    actor_slots::Lease,
    open_document::OpenDocument,
    proto::{
        ChangeHash,
        content::{Content, ObjId},
        draft,
        edit::{Edit, EditError},
        patch::Patch,
        view::View,
    },
};
use crate::replication::wall;

/// A branch of a document that stays private until it is [merged](Self::merge), for experiments or
/// for edits that others shouldn't see yet.
///
/// **Guarantees.** Merging a draft has the same result as if another author had made its edits on
/// the base version, concurrently with everything written since. Text typed on either side is kept.
/// If both sides set the same key, one value wins and the other is retained as a conflict. Anything
/// deleted on either side is deleted. A merge is [undone](Document::undo) as one step.
///
/// A draft exists only in memory: unmerged edits are lost when the last handle is dropped.
///
/// **Cost.** Creating a draft copies the document in memory. Creating one from an older version
/// takes as long as opening the document. A node can have 255 drafts of a document open at a time.
/// It can merge at most 255 drafts based on older versions per incarnation of its feed (its
/// append-only log).
///
/// Cloning is cheap, and all clones share the draft.
#[derive(Clone)]
pub struct Draft {
    document: Document,
    branch: Arc<Mutex<Branch>>,
}

pub(super) struct Branch {
    pub(super) draft: draft::Draft,
    pub(super) lease: Lease,
}

/// An error merging a draft. Nothing was merged and the draft is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MergeError {
    /// The document can't be opened.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The draft can't be applied to the document.
    #[error(transparent)]
    Draft(#[from] draft::MergeError),
}

impl Draft {
    pub(super) fn new(document: Document, branch: Branch) -> Self {
        Self { document, branch: Arc::new(Mutex::new(branch)) }
    }

    /// Returns the document that this draft branched from.
    pub const fn document(&self) -> &Document {
        &self.document
    }

    /// Returns the version that this draft is based on.
    pub fn base(&self) -> Vec<ChangeHash> {
        self.branch.lock().unwrap_or_else(PoisonError::into_inner).draft.base().to_vec()
    }

    /// Runs a closure on the draft, on a blocking thread.
    async fn run<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut draft::Draft) -> T + Send + 'static,
    ) -> Result<T, DocumentError> {
        let branch = self.branch.clone();
        let run = move || action(&mut branch.lock().unwrap_or_else(PoisonError::into_inner).draft);
        // A panicking edit is rolled back first.
        aether_task::spawn_blocking(run).await.map_err(|error| match error.is_panic() {
            true => DocumentError::Panicked,
            false => DocumentError::Closed,
        })
    }

    /// Edits the draft atomically: if the closure fails, nothing changes.
    ///
    /// # Errors
    /// The closure fails.
    pub async fn change<T: Send + 'static>(
        &self,
        edit: impl FnOnce(&mut Edit<'_>) -> Result<T, EditError> + Send + 'static,
    ) -> Result<T, ChangeError> {
        let wall = wall();
        Ok(self.run(move |draft| draft.edit(wall, edit)).await??)
    }

    /// Reads the draft.
    ///
    /// # Errors
    /// Automerge panicked.
    pub async fn view<T: Send + 'static>(
        &self,
        read: impl FnOnce(&View<'_>) -> T + Send + 'static,
    ) -> Result<T, DocumentError> {
        let view = move |draft: &mut draft::Draft| draft.view().map(|view| read(&view));
        self.run(view).await?.map_err(|_| DocumentError::Broken)
    }

    /// Returns the draft's entire content.
    ///
    /// # Errors
    /// Automerge panicked.
    pub async fn content(&self) -> Result<Content, DocumentError> {
        Ok(self.view(|view| view.content(ObjId::Root)).await??)
    }

    /// Returns the patches that turn the base version's content into the draft's.
    ///
    /// # Errors
    /// Automerge panicked.
    pub async fn differences(&self) -> Result<Vec<Patch>, DocumentError> {
        self.run(draft::Draft::differences).await?.map_err(|_| DocumentError::Broken)
    }

    /// Merges the draft's edits into the document atomically, as one undo step. Returns once they
    /// are visible, with `true` if there were any; see [`Document::durable`]. The draft keeps its
    /// own state, and can be edited further and merged again.
    ///
    /// # Errors
    /// The document can't be opened, or the draft's base version contains changes that have since
    /// been invalidated.
    pub async fn merge(&self) -> Result<bool, MergeError> {
        let branch = self.branch.clone();
        let merge = move |open_doc: &mut OpenDocument| {
            open_doc.merge(&mut branch.lock().unwrap_or_else(PoisonError::into_inner))
        };
        self.document.run(merge).await?
    }
}

impl fmt::Debug for Draft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Draft").field("document", &self.document).finish_non_exhaustive()
    }
}
