//! Document handles.
//!
//! Each document in use is owned by a [document task](task), which handles commands one at a time.
//! Slow work runs on a blocking thread.

use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use aether_store::ReadError;
use tokio::sync::{broadcast, mpsc, oneshot};

use super::{
    Draft, Revision, history,
    listing::Listing,
    names::blocking,
    open_document::OpenDocument,
    proto::{
        ChangeHash,
        body::Refused,
        content::{Content, ObjId},
        edit::{Edit, EditError},
        patch::Patch,
        state::Origin,
        template::Template,
        typed::{ShapeError, TypedError},
        view::{View, ViewError},
    },
    task::{self, Command, Run},
};
use crate::{
    log::proto::{directory::Record, entry::Collection},
    replication::{EventSource, Space, WriteFailed},
};

/// A document in a space: nested maps, lists, texts and counters that many users edit concurrently,
/// online or offline. It is an [Automerge](https://automerge.org) document whose changes are
/// replicated as signed entries of the space.
///
/// **Guarantees.** An edit is visible in this process immediately. Edits within 100 ms are
/// coalesced into one change, which is persisted and sent to peers soon after, at the latest when
/// [`durable`](Self::durable) returns. Replicas with the same entries have the same content.
/// Concurrent writes to the same place are merged: texts character by character, and lists by
/// keeping both items. If two writers set the same key, one value wins and the other is retained as
/// a conflict ([`View::conflicts`]).
///
/// **Cost.** An open document is held in memory with its full history: about 200 bytes per change
/// and 60 per character ever typed. What was [read](Self::read) is held once more. It is unloaded
/// when the last handle is dropped, or a minute after its last use. Opening reads its snapshot and
/// all later entries.
///
/// Cloning is cheap. All handles to a document in one process share its state.
#[derive(Clone)]
pub struct Document {
    pub(super) space: Space,
    pub(super) listing: Arc<Listing>,
    pub(super) template: Arc<Template>,
    pub(super) collection: Collection,
    commands: mpsc::Sender<Command>,
    patches: EventSource<DocumentEvent>,
    pub(super) guest: Option<Arc<str>>,
}

/// An update to a document's content.
#[derive(Clone, Debug)]
pub struct PatchEvent {
    /// The cause of the update.
    pub origin: Origin,
    /// The patches to apply to the previous content, in order.
    pub patches: Vec<Patch>,
}

/// An error reading a document.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DocumentError {
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
    /// The space was closed or deleted on this node.
    #[error("the space was closed on this node: reopen or rejoin it")]
    Left,
    /// The caller's closure panicked, or Automerge panicked while running it. The edit was rolled
    /// back.
    #[error("a read or edit of the document panicked; the document is unchanged")]
    Panicked,
    /// Reading from the store failed.
    #[error(transparent)]
    Store(ReadError),
    /// Automerge panics every time the document is opened.
    #[error("failed to open the document: Automerge panicked; please report this as a bug")]
    Broken,
    /// The object doesn't exist or is of a different kind.
    #[error(transparent)]
    View(#[from] ViewError),
    /// The document doesn't match the requested type.
    #[error(transparent)]
    Shape(#[from] ShapeError),
    /// The requested version refers to changes that are missing or have been invalidated.
    #[error("document version not found on this node")]
    UnknownVersion,
    /// This node has no Automerge actor id left for another draft.
    #[error(
        "this node has reached the limit of drafts for the document: copy the document and \
         continue with the copy"
    )]
    TooManyDrafts,
    /// The document was deleted or [renewed](Document::renew), here or by a peer.
    #[error("document {name:?} was deleted or renewed; open the name again to go on")]
    Deleted {
        /// The document's name.
        name: String,
    },
    /// The name belongs to a document with another template.
    #[error(
        "document {name:?} exists with another template; open it with the template that it was \
         created with, and add fields with `Template::migrate`"
    )]
    OtherTemplate {
        /// The document's name.
        name: String,
    },
    /// The name has documents of several templates.
    #[error("{count} documents are named {name:?}; open the one that you mean with its template")]
    Ambiguous {
        /// The name.
        name: String,
        /// The number of templates.
        count: usize,
    },
    /// The document's template isn't recorded, because the document was written without a record
    /// or the template is over 256 KiB.
    #[error(
        "the template of document {name:?} is not recorded; upgrade the application that wrote \
         it, and edit the document there"
    )]
    UnknownTemplate {
        /// The document's name.
        name: String,
    },
}

impl From<TypedError> for DocumentError {
    fn from(error: TypedError) -> Self {
        match error {
            TypedError::Shape(mismatch) => Self::Shape(mismatch),
            TypedError::View(error) => Self::View(error),
        }
    }
}

impl From<ReadError> for DocumentError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Closed { .. } => Self::Left,
            error => Self::Store(error),
        }
    }
}

/// An error applying or persisting an edit.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The edit itself failed and had no effect.
    #[error(transparent)]
    Edit(#[from] EditError),
    /// The document can't be opened.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The edits couldn't be written and were rolled back.
    #[error("the edits were rolled back: {0}")]
    Write(WriteFailed),
    /// Other replicas would reject the change, so it was rolled back.
    #[error("the edits were rolled back: other replicas would reject them")]
    Refused(#[source] Refused),
}

impl Space {
    /// Returns the document with this name, initially empty. It is loaded on first use.
    pub fn document(&self, name: &str) -> Document {
        self.document_from(name, &Template::empty())
    }

    /// Returns the document with this name, initialized from a template such as [`Template::text`].
    /// All users must pass the same template, apart from its [migrations](Template::migrate).
    ///
    /// Another template yields a separate document, and a [warning](Self::warnings). If it looks
    /// like [another version](Document::check_template) of the name's template, typed calls fail.
    pub fn document_from(&self, name: &str, template: &Template) -> Document {
        Document::new(self.clone(), name, template.clone())
    }
}

impl Document {
    pub(crate) fn new(space: Space, name: &str, template: Template) -> Self {
        let mut record = Record::new(name, template.change());
        // If the store can't be read, the document's first use reports it.
        let _ = record.advance(space.storage(), space.feeds());
        Self::of_record(space, record, template)
    }

    pub(super) fn of_record(space: Space, record: Record, template: Template) -> Self {
        let collection = record.collection();
        let listing = Arc::new(Listing { space: space.clone(), record, collection });
        let (commands, patches) = task::get_or_spawn(&listing, &template);
        Self {
            space,
            listing,
            template: Arc::new(template),
            collection,
            commands,
            patches,
            guest: None,
        }
    }

    /// Returns the document's name.
    pub fn name(&self) -> &str {
        &self.listing.record.name
    }

    /// Returns the template that this handle was opened with.
    pub fn template(&self) -> &Template {
        &self.template
    }

    /// Returns the number of deleted documents that had this name and template before. A
    /// [renewal](Self::renew) skips some numbers.
    pub fn generation(&self) -> u32 {
        self.listing.record.generation
    }

    /// Returns the document's id in its space, a hash of its name, template and generation.
    #[doc(hidden)]
    pub const fn id(&self) -> Collection {
        self.collection
    }

    /// Edits the document atomically: if the closure fails, nothing changes. Returns once the edit
    /// is visible; see [`durable`](Self::durable).
    ///
    /// The closure runs on a blocking thread, with exclusive access to the document.
    ///
    /// # Errors
    /// The closure fails, or the document can't be opened.
    pub async fn change<T: Send + 'static>(
        &self,
        edit: impl FnOnce(&mut Edit<'_>) -> Result<T, EditError> + Send + 'static,
    ) -> Result<T, ChangeError> {
        Ok(self.run(move |open_doc| open_doc.edit(edit)).await??)
    }

    /// Waits until all edits so far are locally durable. Takes one disk sync.
    ///
    /// # Errors
    /// The edits can't be persisted and were rolled back, or the document is deleted.
    pub async fn durable(&self) -> Result<(), ChangeError> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Durable(reply)).await?;
        answer.await.map_err(|_| DocumentError::Closed)??;
        match self.listing.check_present() {
            Err(deleted @ DocumentError::Deleted { .. }) => Err(deleted.into()),
            _ => Ok(()),
        }
    }

    /// Edits the document and waits until the edit is durable.
    ///
    /// # Errors
    /// The errors of [`change`](Self::change) and [`durable`](Self::durable).
    pub async fn commit<T: Send + 'static>(
        &self,
        edit: impl FnOnce(&mut Edit<'_>) -> Result<T, EditError> + Send + 'static,
    ) -> Result<T, ChangeError> {
        Ok(self.run_durably(move |open_doc| open_doc.edit(edit)).await??)
    }

    /// Applies an edit that is too large for one change, in parts. The edit is atomic on peers too:
    /// they see no part until all have arrived. `part` is called until it returns `true`. Returns
    /// once all parts are durable.
    ///
    /// Costs the memory and time of one copy of the document.
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    pub async fn commit_in_parts(
        &self,
        part: impl FnMut(&mut Edit<'_>) -> Result<bool, EditError> + Send + 'static,
    ) -> Result<(), ChangeError> {
        Ok(self.run_durably(move |open_doc| open_doc.edit_in_parts(part)).await??)
    }

    /// Reads the current state of the document.
    ///
    /// # Errors
    /// The document can't be opened.
    pub async fn view<T: Send + 'static>(
        &self,
        read: impl FnOnce(&View<'_>) -> T + Send + 'static,
    ) -> Result<T, DocumentError> {
        self.run(move |open_doc| open_doc.view(read)).await?
    }

    /// Reads the document at a past version. Reading from an object takes time linear in its size.
    ///
    /// # Errors
    /// The document can't be opened, or doesn't have that version.
    pub async fn view_at<T: Send + 'static>(
        &self,
        version: Vec<ChangeHash>,
        read: impl FnOnce(&View<'_>) -> T + Send + 'static,
    ) -> Result<T, DocumentError> {
        self.run(move |open_doc| open_doc.view_at(&version, read)).await?
    }

    /// Returns the document's entire content.
    ///
    /// # Errors
    /// The document can't be opened.
    pub async fn content(&self) -> Result<Content, DocumentError> {
        Ok(self.view(|view| view.content(ObjId::Root)).await??)
    }

    /// Creates the lists, texts, maps and counters that the template's
    /// [migrations](Template::migrate) add, so that [`change`](Self::change) and drafts can edit
    /// them. Replicas that do so concurrently create the same objects. [`read`](Self::read) and
    /// [`update`](Self::update) don't need this.
    ///
    /// # Errors
    /// The errors of [`change`](Self::change) and [`check_template`](Self::check_template).
    pub async fn migrate(&self) -> Result<(), ChangeError> {
        self.check_template().await?;
        let template = self.template.clone();
        Ok(self.run(move |open_doc| open_doc.migrate(&template)).await??)
    }

    /// Returns the document's version: its heads, which are the changes that no other change
    /// depends on. Equal versions imply equal documents. Pending edits are committed first.
    ///
    /// # Errors
    /// The document can't be opened.
    pub async fn version(&self) -> Result<Vec<ChangeHash>, DocumentError> {
        self.run(|open_doc| open_doc.version()).await?
    }

    /// Returns the document's weight, a measure of its size including history: about one unit per
    /// character typed or deleted. Edits beyond 2,097,152 units are rejected; a
    /// [renewed](Self::renew) document starts without history.
    ///
    /// # Errors
    /// The document can't be opened.
    pub async fn weight(&self) -> Result<u64, DocumentError> {
        self.run(|open_doc| open_doc.weight()).await?
    }

    /// Creates a branch from the current or a given version, private until it is merged.
    ///
    /// # Errors
    /// The document can't be opened, doesn't have that version, or has too many drafts.
    pub async fn draft(&self, at: Option<Vec<ChangeHash>>) -> Result<Draft, DocumentError> {
        let branch = self.run(move |open_doc| open_doc.draft(at.as_deref())).await??;
        Ok(Draft::new(self.clone(), branch))
    }

    /// Undoes this process's latest edit that isn't undone yet, and returns whether there was one.
    /// Edits to one object within half a second of each other are undone together. Other authors'
    /// edits are preserved. Edits can be undone for as long as the document has a handle.
    ///
    /// # Errors
    /// As [`change`](Self::change).
    pub async fn undo(&self) -> Result<bool, ChangeError> {
        Ok(self.run(OpenDocument::undo).await??)
    }

    /// Whether there is an edit to [undo](Self::undo). Others may have overwritten it since.
    ///
    /// # Errors
    /// The document can't be opened.
    pub async fn can_undo(&self) -> Result<bool, DocumentError> {
        self.run(|open_doc| open_doc.can_undo()).await
    }

    /// Whether there is an undo to [redo](Self::redo).
    ///
    /// # Errors
    /// The document can't be opened.
    pub async fn can_redo(&self) -> Result<bool, DocumentError> {
        self.run(|open_doc| open_doc.can_redo()).await
    }

    /// Ends the current undo group, so later edits are undone separately even without a pause.
    ///
    /// # Errors
    /// The document can't be opened.
    pub async fn undo_barrier(&self) -> Result<(), DocumentError> {
        self.run(OpenDocument::undo_barrier).await
    }

    /// Reverts the last undo, unless there was an edit since. Returns whether there was one.
    ///
    /// # Errors
    /// As [`change`](Self::change).
    pub async fn redo(&self) -> Result<bool, ChangeError> {
        Ok(self.run(OpenDocument::redo).await??)
    }

    /// Reads all stored changes of the document, in the order this node accepted them.
    ///
    /// # Errors
    /// The changes can't be read.
    pub async fn history(&self) -> Result<Vec<Revision>, DocumentError> {
        let listing = self.listing.clone();
        let template = self.template.clone();
        blocking(&self.space, move |space| {
            listing.check_present()?;
            Ok(history::read(space, &listing.collection, &template)?)
        })
        .await
    }

    /// Subscribes to future updates. The document stays open while it has subscribers.
    ///
    /// # Errors
    /// The document can't be opened.
    pub async fn patches(&self) -> Result<Patches, DocumentError> {
        let events = self.patches.subscribe();
        self.run(|_| ()).await?;
        Ok(Patches { events })
    }

    pub(super) async fn send(&self, command: Command) -> Result<(), DocumentError> {
        self.commands.send(command).await.map_err(|_| DocumentError::Closed)
    }

    /// Runs a closure on the document, opening it first if necessary.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut OpenDocument) -> T + Send + 'static,
    ) -> Result<T, DocumentError> {
        self.request(action, Command::Run).await
    }

    /// Runs an edit and waits until it is durable.
    pub(super) async fn run_durably<T: Send + 'static, E: Send + 'static>(
        &self,
        action: impl FnOnce(&mut OpenDocument) -> Result<T, E> + Send + 'static,
    ) -> Result<Result<T, E>, ChangeError> {
        let (reply, answer) = oneshot::channel();
        let done = self.request(action, |run| Command::Commit(run, reply)).await?;
        if done.is_ok() {
            answer.await.map_err(|_| DocumentError::Closed)??;
        }
        Ok(done)
    }

    async fn request<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut OpenDocument) -> T + Send + 'static,
        command: impl FnOnce(Run) -> Command,
    ) -> Result<T, DocumentError> {
        let (reply, answer) = oneshot::channel();
        let listing = self.listing.clone();
        let guest = self.guest.clone();
        let action = move |open_doc: &mut OpenDocument| open_doc.run_as(guest.as_deref(), action);
        let run = move |open_doc: Result<&mut OpenDocument, DocumentError>| {
            // The task may not have heard of a deletion yet.
            let open_doc = open_doc.and_then(|open_doc| listing.check_present().map(|()| open_doc));
            let result = catch_unwind(AssertUnwindSafe(|| open_doc.map(action)));
            // The caller may have stopped waiting.
            let _ = reply.send(result.unwrap_or(Err(DocumentError::Panicked)));
        };
        self.send(command(Box::new(run))).await?;
        answer.await.map_err(|_| DocumentError::Closed)?
    }
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Document").field("space", &self.space).finish_non_exhaustive()
    }
}

/// An item broadcast to patch subscribers.
pub(super) type DocumentEvent = Result<PatchEvent, Missed>;

/// A subscription to a document's updates. See [`Document::patches`].
#[derive(Debug)]
pub struct Patches {
    events: broadcast::Receiver<DocumentEvent>,
}

/// The subscriber missed patches, or the document was reopened. Read the document again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("some patches were missed; read the document again")]
pub struct Missed;

impl Patches {
    /// Returns the next event, or `None` once the node has stopped, the space was left, or all
    /// handles to the document are dropped. Cancel safe.
    ///
    /// # Errors
    /// Events were missed: more than 1,024 were queued, or edits couldn't be written and were
    /// rolled back.
    pub async fn next(&mut self) -> Option<Result<PatchEvent, Missed>> {
        match self.events.recv().await {
            Ok(event) => Some(event),
            Err(broadcast::error::RecvError::Lagged(_)) => Some(Err(Missed)),
            Err(broadcast::error::RecvError::Closed) => None,
        }
    }
}
