//! Exchanging encoded changes with an editor that has its own Automerge.

use tokio::sync::broadcast::{self, error::RecvError};

use super::{
    ChangeError, Document, DocumentError, Lane, LaneError, LastingLane, Patches, lanes,
    names::blocking,
    open_document::OpenDocument,
    proto::{ActorId, ChangeHash, body::Committed, state::Origin},
    receipts::Issuer,
    task::Command,
};
use crate::{
    log::proto::{change::outline::changes_in, id::Position, store},
    replication::SpaceEvent,
};

/// The changes that bring a copy of a document to a version.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChangeBatch {
    /// Valid changes in Automerge's format, each after its dependencies.
    pub changes: Vec<Committed>,
    /// The whole document as Automerge saves it, in place of the changes. Only the first batch of a
    /// subscription that [allows it](ChangeBatches::or_snapshot) may have one.
    pub snapshot: Option<Vec<u8>>,
    /// Receipts for the changes that this node has signed, if the subscription
    /// [asks for them](ChangeBatches::with_receipts).
    pub receipts: Vec<Vec<u8>>,
    /// The document's version on this node.
    pub version: Vec<ChangeHash>,
}

/// A subscription to a document's changes. See [`Document::changes_since`].
#[derive(Debug)]
pub struct ChangeBatches {
    document: Document,
    events: broadcast::Receiver<SpaceEvent>,
    patches: Patches,
    version: Vec<ChangeHash>,
    /// The last entry that the previous batch covers, if there was a batch.
    at: Option<Position>,
    allows_snapshot: bool,
    issuer: Option<Issuer>,
}

impl Document {
    /// Returns the Automerge actor that a lane writes as in this document.
    #[doc(hidden)]
    pub fn actor_of(&self, lane: &Lane) -> ActorId {
        lane.actor(&self.space, &self.collection)
    }

    /// Validates, applies and signs changes that were written in `holder`'s
    /// [lane](crate::Space::lease_lane), in order. Returns once they are durable on this node.
    /// Changes that the document has already are skipped, so retrying is safe.
    ///
    /// # Errors
    /// The lease has ended, a change is invalid, or the changes can't be stored.
    #[doc(hidden)]
    pub async fn submit(&self, holder: &str, changes: Vec<Vec<u8>>) -> Result<(), LaneError> {
        // The lease may be in a newer feed than the one that the document was opened with.
        self.send(Command::UseFeed(lanes::own_feed(&self.space).await?)).await?;
        let holder = holder.to_owned();
        // Wait for durability after a refusal too, for the changes before it.
        let submit = move |open_doc: &mut OpenDocument| {
            Ok::<_, LaneError>(open_doc.submit(&holder, changes))
        };
        self.run_durably(submit).await??
    }

    /// Like [`submit`](Self::submit), for a lane that never ends. Its user is the author.
    ///
    /// # Errors
    /// A change is invalid, or the changes can't be stored.
    #[doc(hidden)]
    pub async fn submit_in(
        &self,
        lane: LastingLane,
        changes: Vec<Vec<u8>>,
    ) -> Result<(), LaneError> {
        self.send(Command::UseFeed(lanes::own_feed(&self.space).await?)).await?;
        let document = self.clone().for_guest(lane.guest.as_deref());
        let submit = move |open_doc: &mut OpenDocument| {
            Ok::<_, LaneError>(open_doc.submit_in(&lane, changes))
        };
        document.run_durably(submit).await??
    }

    /// Returns those of these changes that this node has stored, but that aren't in the document:
    /// they were revoked, lost to a fork, or depend on a change that is missing.
    ///
    /// # Errors
    /// The document can't be read.
    #[doc(hidden)]
    pub async fn dropped(
        &self,
        mut changes: Vec<ChangeHash>,
    ) -> Result<Vec<ChangeHash>, DocumentError> {
        changes = self.run(move |open_doc| open_doc.lacking(changes)).await??;
        if changes.is_empty() {
            return Ok(changes);
        }
        let document = self.collection;
        let stored = blocking(&self.space, move |space| {
            let mut stored = Vec::new();
            for change in &changes {
                let spare = store::spare_with(space.storage(), &space.id(), &document, change)?;
                stored.extend(spare.map(|_| *change));
            }
            store::visit_entries(space.storage(), document, |_, entry, _| {
                let all = changes_in(entry, document).map(|(change, _)| change.hash);
                stored.extend(all.filter(|hash| changes.contains(hash)));
            })?;
            Ok(stored)
        });
        // Some may have arrived meanwhile.
        let stored = stored.await?;
        self.run(move |open_doc| open_doc.lacking(stored)).await?
    }

    /// Subscribes to the changes that a version lacks, now and in future. Hashes that this node
    /// doesn't know are ignored. Only changes that are durable on this node are delivered.
    ///
    /// # Errors
    /// The document can't be opened.
    #[doc(hidden)]
    pub async fn changes_since(
        &self,
        version: Vec<ChangeHash>,
    ) -> Result<ChangeBatches, DocumentError> {
        let events = self.space.subscribe();
        let patches = self.patches().await?;
        Ok(ChangeBatches {
            document: self.clone(),
            events,
            patches,
            version,
            at: None,
            allows_snapshot: false,
            issuer: None,
        })
    }
}

impl ChangeBatches {
    /// Lets the first batch be a snapshot, if that is smaller.
    #[must_use]
    pub const fn or_snapshot(mut self) -> Self {
        self.allows_snapshot = true;
        self
    }

    /// Adds receipts for [`Document::take_back`] to each batch. For that, the first batch with
    /// changes reads the whole history.
    #[must_use]
    pub fn with_receipts(mut self) -> Self {
        self.issuer = Some(Issuer::default());
        self
    }

    /// Returns the first batch at once, even if it is empty, and later ones when the version has
    /// changed. A slow reader gets larger batches and misses nothing. Not cancel safe.
    ///
    /// # Errors
    /// The document can't be read any more, or edits were rolled back. Subscribe again.
    pub async fn next(&mut self) -> Result<ChangeBatch, ChangeError> {
        loop {
            if let Some(at) = self.at {
                self.wait_for_entry(at).await?;
            }
            let since = self.version.clone();
            let may_be_snapshot = self.allows_snapshot && self.at.is_none();
            let read =
                move |open_doc: &mut OpenDocument| open_doc.changes_since(&since, may_be_snapshot);
            let (batch, at) = self.document.run_durably(read).await??;
            if self.at.replace(at).is_none() || batch.version != self.version {
                self.version.clone_from(&batch.version);
                let Some(issuer) = &mut self.issuer else { return Ok(batch) };
                return Ok(issuer.complete(&self.document, batch).await?);
            }
        }
    }

    /// Waits until the document has an entry after `at`, or is rebuilt. Patches alone won't do:
    /// they are delayed for batching, and a change may have none.
    async fn wait_for_entry(&mut self, at: Position) -> Result<(), DocumentError> {
        loop {
            tokio::select! {
                event = self.events.recv() => if event == Err(RecvError::Closed) {
                    return Err(DocumentError::Closed);
                },
                event = self.patches.next() => match event.ok_or(DocumentError::Closed)? {
                    Ok(event) if event.origin != Origin::Rebuilt => continue,
                    _ => return Ok(()),
                },
            }
            let Document { space, collection, .. } = self.document.clone();
            let has_entry =
                move || store::changes(space.storage(), &collection, at).next().is_some();
            if aether_task::spawn_blocking(has_entry).await.map_err(|_| DocumentError::Closed)? {
                return Ok(());
            }
        }
    }
}
