//! Bringing back a deleted document, or the content that one had before a device edited it.

use std::collections::BTreeSet;

use aether_core::{PublicKey, Time};

use super::{
    ChangeError, Document, DocumentError, history,
    names::{self, blocking},
    open_document::{DocumentContext, OpenDocument},
    proto::{
        ChangeHash,
        content::{Content, ObjId},
        copy::Copy,
        edit::Edit,
        template::Template,
        view::{View, ViewError},
    },
};
use crate::{
    log::proto::{
        directory::{self, Record},
        time::Wall,
    },
    replication::{Request, Space, wall},
};

/// What became of a document that was to be restored.
pub(crate) enum Outcome {
    /// The document of this name got the content.
    Written(String),
    /// A document has the content already.
    Same,
    /// The device began the document in that time, so there is no earlier content.
    Recent,
    /// Both of its names have other content.
    Taken,
}

/// The part of a document's history that comes back.
struct Before {
    heads: Vec<ChangeHash>,
    /// Whether somebody else has written on top of what is left out.
    has_later_edits: bool,
}

/// Finds the version without a device's changes since a time, and without those that build on them.
fn before(all: &[history::Revision], undone: Option<(PublicKey, Wall)>) -> Before {
    let mut all: Vec<_> = all.iter().filter(|revision| revision.counts).collect();
    let mut left_out = BTreeSet::new();
    let mut has_later_edits = false;
    // A change may be stored before one that it depends on.
    loop {
        let known = left_out.len();
        all.retain(|revision| {
            let is_own = undone.is_some_and(|(device, _)| revision.author == device);
            let is_undone =
                is_own && undone.is_some_and(|(_, since)| revision.time.wall() >= since);
            let goes = is_undone || revision.deps.iter().any(|dep| left_out.contains(dep));
            has_later_edits |= goes && !is_own;
            left_out.extend(goes.then_some(revision.change));
            !goes
        });
        if left_out.len() == known {
            break;
        }
    }
    let inner: BTreeSet<_> = all.iter().flat_map(|revision| &revision.deps).collect();
    let heads = all.iter().map(|revision| revision.change).filter(|hash| !inner.contains(hash));
    Before { heads: heads.collect(), has_later_edits }
}

impl Space {
    /// Writes a document's content again, as it was before a device's edits since a time. It goes
    /// to a document beside it if it would replace another author's edits.
    pub(crate) async fn restore_document(
        &self,
        record: Record,
        undone: Option<(PublicKey, Wall)>,
    ) -> Result<Outcome, ChangeError> {
        let seen = self.mark_anew(record.clone()).await?.filter(|_| undone.is_none());
        let outcome = self.write_again(record, undone).await?;
        if let Some(seen) = seen.filter(|_| matches!(outcome, Outcome::Written(_) | Outcome::Same))
        {
            self.edit(vec![seen]).await.map_err(ChangeError::Write)?;
        }
        Ok(outcome)
    }

    async fn write_again(
        &self,
        record: Record,
        undone: Option<(PublicKey, Wall)>,
    ) -> Result<Outcome, ChangeError> {
        let name = record.name.clone();
        let unknown = || DocumentError::UnknownTemplate { name: name.clone() };
        let template = names::template_of(&record).ok_or_else(unknown)?;
        let Some((copies, content, may_replace)) =
            self.read_before(&record, &template, undone).await?
        else {
            return Ok(Outcome::Recent);
        };
        let own = match may_replace {
            true => Document::of_record(self.clone(), record, template.clone()),
            false => self.document_from(&name, &template),
        };
        let beside = self.document_from(&format!("{name} (restored)"), &template);
        let mut failure = None;
        for (target, mut copy) in [own, beside].into_iter().zip(copies) {
            let is_own = target.name() == name;
            if target.content().await? == content {
                return Ok(Outcome::Same);
            }
            let is_free = (is_own && may_replace) || target.history().await?.is_empty();
            if !is_free {
                continue;
            }
            let part = move |edit: &mut Edit<'_>| copy.step(edit).map(|()| copy.is_done());
            match target.commit_in_parts(part).await {
                Ok(()) => return Ok(Outcome::Written(target.name().to_owned())),
                // The document may have no room for its content once more.
                Err(error @ ChangeError::Edit(_)) => failure = Some(error),
                Err(error) => return Err(error),
            }
        }
        failure.map_or(Ok(Outcome::Taken), Err)
    }

    /// Returns two copies of that version, its content, and whether it may replace the document's.
    async fn read_before(
        &self,
        record: &Record,
        template: &Template,
        undone: Option<(PublicKey, Wall)>,
    ) -> Result<Option<([Copy; 2], Content, bool)>, DocumentError> {
        let writer = self.request(|space, reply| Request::Writer { space, reply }).await;
        let context = DocumentContext {
            space: self.clone(),
            collection: record.collection(),
            template: template.clone(),
            writer: writer.ok_or(DocumentError::Closed)?.ok_or(DocumentError::Left)?,
            slots: Default::default(),
        };
        let read = move |space: &Self| {
            let all = history::read(space, &context.collection, &context.template)?;
            let is_deleted = directory::is_deleted(space.storage(), &context.collection)?;
            let Before { heads, has_later_edits } = match before(&all, undone) {
                found if found.heads.is_empty() && is_deleted => before(&all, None),
                found => found,
            };
            if heads.is_empty() {
                return Ok(None);
            }
            let read = |view: &View<'_>| -> Result<_, ViewError> {
                Ok(([Copy::exact(view)?, Copy::exact(view)?], view.content(ObjId::Root)?))
            };
            // A handle refuses to open a deleted document.
            let mut document = OpenDocument::open(&context, None, Time::ZERO, wall())?;
            let (copies, content) = document.view_at(&heads, read)??;
            Ok(Some((copies, content, !is_deleted && !has_later_edits)))
        };
        blocking(self, read).await
    }
}
