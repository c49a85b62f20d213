//! Telling a peer which checkpoints this replica holds, and fetching the peer's. See rule 22 of the
//! [replica](super::super).

use std::collections::BTreeSet;

use aether_core::{
    Hash,
    wire::{Reader, Writer},
};

use super::{Context, Session};
use crate::{
    log::proto::{
        checkpoint::{Label, MAX_HELD},
        id::FeedId,
        rows::Base,
    },
    replication::proto::{replica::types::Fault, sync::Notice},
};

const LABEL_LEN: usize = 8 + Hash::LEN;

#[derive(Clone, Debug, Default)]
pub(super) struct CheckpointReports {
    told: Vec<Label>,
    theirs: BTreeSet<Label>,
    /// Those of the peer's that have turned out to be of no use.
    needless: BTreeSet<Hash>,
    /// The one that is worth fetching, as far as was last checked.
    wanted: Option<Hash>,
    /// The one of which the peer owes a page.
    asked: Option<Hash>,
    /// Whether the peer lacks entries that only a checkpoint lets it skip.
    is_stranded: bool,
}

impl CheckpointReports {
    fn generation(&self) -> u64 {
        self.theirs.last().map_or(0, |label| label.generation)
    }
}

impl Session {
    /// Tells the peer of changed checkpoints, and finds out whether it has one to fetch.
    pub(crate) fn review_checkpoints<B: Base>(&mut self, cx: &mut Context<'_, B>, ours: &[Label]) {
        let may_tell = self.may_read && self.is_greeted;
        let reports = &mut self.checkpoints;
        if may_tell && reports.told != ours {
            reports.told = ours.to_vec();
            let mut writer = Writer::default();
            ours.iter().for_each(|of| _ = writer.u64(of.generation).array(of.id.as_bytes()));
            cx.outbox.tell(self.peer, Notice::Checkpoints { labels: writer.finish().into() });
        }
        // Our latest may replace the peer's earlier ones, so it fetches first.
        let latest = ours.last().map_or(0, |label| label.generation);
        let has_latest =
            ours.iter().all(|label| label.generation < latest || reports.theirs.contains(label));
        let is_wanted = |label: &&Label| {
            (has_latest || label.generation >= latest)
                && !ours.contains(label)
                && !reports.needless.contains(&label.id)
        };
        reports.wanted = reports.theirs.iter().rev().find(is_wanted).map(|label| label.id);
    }

    pub(super) fn on_checkpoints<B: Base>(
        &mut self,
        cx: &Context<'_, B>,
        labels: &[u8],
    ) -> Result<(), Fault> {
        let read = |bytes| {
            let mut reader = Reader::new(bytes);
            let generation = reader.u64().ok()?;
            Some(Label { generation, id: Hash::from_bytes(reader.array().ok()?) })
        };
        let theirs = labels.chunks(LABEL_LEN).take(MAX_HELD).map(read).collect::<Option<_>>();
        let reports = &mut self.checkpoints;
        reports.theirs = theirs.ok_or(Fault::Malformed)?;
        reports.needless.retain(|id| reports.theirs.iter().any(|label| label.id == *id));
        if std::mem::take(&mut reports.is_stranded) {
            self.compare_by(cx.now);
        }
        Ok(())
    }

    pub(super) const fn has_wanted_checkpoint(&self) -> bool {
        self.checkpoints.wanted.is_some()
    }

    /// Asks for the next page of a checkpoint. Returns `false` if none is wanted.
    pub(super) fn ask_for_page<B: Base>(&mut self, cx: &mut Context<'_, B>) -> bool {
        let Some(id) = self.checkpoints.wanted else { return false };
        self.checkpoints.asked = Some(id);
        let index = cx.log.next_page(&id);
        cx.outbox.tell(self.peer, Notice::WantPage { id: (*id.as_bytes()).into(), index });
        true
    }

    pub(super) fn on_want_page<B: Base>(
        &self,
        cx: &mut Context<'_, B>,
        id: &Hash,
        index: u32,
    ) -> Result<(), B::Error> {
        let page = cx.log.store().page(id, index)?.filter(|_| self.may_read);
        cx.outbox.tell(self.peer, Notice::Page { page: page.unwrap_or_default().into() });
        Ok(())
    }

    /// Ends the request for a page. Unless it `has_helped`, its checkpoint isn't asked for again.
    pub(crate) fn on_page(&mut self, has_helped: bool) -> Result<(), Fault> {
        let id = self.checkpoints.asked.take().ok_or(Fault::Unasked)?;
        self.checkpoints.needless.extend((!has_helped).then_some(id));
        self.on_done();
        Ok(())
    }

    /// Whether the peer can take the entries of a feed that come after its number `top`.
    pub(super) fn can_follow<B: Base>(
        &mut self,
        cx: &Context<'_, B>,
        feed: &FeedId,
        top: u64,
    ) -> bool {
        let store = cx.log.store();
        let reports = &mut self.checkpoints;
        let has_gap = store.catalog().cut(feed).is_some_and(|cut| top < cut.base().number - 1);
        let can_follow = !has_gap
            || reports.generation() > store.catalog().checkpoint().generation
            || store.checkpoints().labels().iter().all(|label| reports.theirs.contains(label));
        reports.is_stranded |= !can_follow;
        can_follow
    }
}
