//! Waiting until other nodes hold this node's writes, including the edits of open documents.
//!
//! Peers take a write that was made while this node's clock was ahead only once its time has come.
//! Until then, a wait ends with `SyncError::Postdated` when all other writes have arrived.
//! Repeating such a write or grant makes it arrive now.

use tokio::sync::oneshot;

use super::{DocumentError, handle::DocumentEvent, open_document::OpenDocument, task::Command};
use crate::replication::{Request, Space, SyncError};

impl Space {
    /// Waits until another node holds all that this node has written to the space. This is
    /// [`synced_to(1)`](Self::synced_to).
    ///
    /// # Errors
    /// The writes can't arrive any more, or the space or the node was closed.
    pub async fn synced(&self) -> Result<(), SyncError> {
        self.synced_to(1).await
    }

    /// Waits until `nodes` other nodes have each confirmed that all earlier writes of this node are
    /// on their disks. That includes access changes, edits of documents that weren't durable yet,
    /// and writes from before a restart. Returns at once if this node has never written.
    ///
    /// In a private space, one of them must be a keeper of this device's person, if there are any.
    ///
    /// Only nodes that may read the space and are connected during the call count. While there are
    /// too few, or they refuse the writes, the call keeps waiting: give it a timeout, and then ask
    /// [`standing`](Self::standing) why. Cancel safe.
    ///
    /// # Errors
    /// The writes can't arrive any more, or the space or the node was closed.
    pub async fn synced_to(&self, nodes: usize) -> Result<(), SyncError> {
        let are_stored = self.store_edits().await;
        if self.is_left() {
            return Err(SyncError::Left);
        }
        // If edits were rolled back, only ask the driver whether it knows a better reason.
        let nodes = if are_stored { nodes } else { 0 };
        let held = self.request(|space, reply| Request::Synced { space, nodes, reply }).await;
        held.unwrap_or(Err(SyncError::Closed))?;
        if are_stored { Ok(()) } else { Err(SyncError::Unwritten) }
    }

    /// Waits until all documents show the changes that the store has.
    pub(crate) async fn show_stored_changes(&self) {
        for commands in self.documents().running::<Command, DocumentEvent>().await {
            let (done, answer) = oneshot::channel::<()>();
            let apply = move |open_doc: Result<&mut OpenDocument, DocumentError>| {
                // The document's next user gets the error.
                let _ = open_doc.and_then(OpenDocument::apply_stored);
                drop(done);
            };
            let _ = commands.send(Command::Run(Box::new(apply))).await;
            let _ = answer.await;
        }
    }

    /// Waits until the edits of all documents are durable. Returns `false` after a rollback.
    async fn store_edits(&self) -> bool {
        let mut answers = Vec::new();
        for commands in self.documents().running::<Command, DocumentEvent>().await {
            let (waiter, answer) = oneshot::channel();
            // A task that has ended has nothing left to write.
            let _ = commands.send(Command::Flush(waiter)).await;
            answers.push(answer);
        }
        let answers = futures::future::join_all(answers).await;
        answers.into_iter().flatten().all(|is_stored| is_stored)
    }
}
