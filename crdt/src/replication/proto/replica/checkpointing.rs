//! Signing and installing checkpoints, and knowing when one pays. See rule 22 of the
//! [module](super).
//!
//! | first bytes | value |
//! |---|---|
//! | 34, 3 | nothing: the space is to have checkpoints, even before its first |
//! | 34, 4 | the owner's key of a shared space (32) |
//! | 34, 5 | the last survey: live and dead bytes, entries, and its position (8 each) |

use std::mem;

use aether_core::{
    SecretKey, Time,
    wire::{Reader, WireError, Writer},
};

use super::{
    Abort, Replica, WriteError, displaced::Displaced, refused, space_log::PageIntake,
    types::IngestError,
};
use crate::log::proto::{
    checkpoint::{Page, Selection, Survey},
    entry::SpaceRuleError,
    id::Position,
    rows::{Base, CheckpointTable, Rows},
    store::Cutting,
};

const ENABLED: [u8; 2] = CheckpointTable::Enabled.prefix();
const SHARED_KEY: [u8; 2] = CheckpointTable::SharedKey.prefix();
const SURVEY: [u8; 2] = CheckpointTable::Survey.prefix();

/// The dead bytes below which no checkpoint is worth its work.
const MIN_DEAD_BYTES: u64 = 1 << 20;
/// The size that an entry of an earlier run is taken to have.
const USUAL_ENTRY_BYTES: u64 = 400;

/// What decides on automatic checkpoints.
#[derive(Clone, Debug, Default)]
pub(super) struct Checkpointing {
    is_enabled: bool,
    shared_key: Option<SecretKey>,
    survey: Survey,
    /// The bytes that were added in earlier runs since the survey, and in this run before it.
    added_earlier: u64,
    added_before: u64,
    /// The bytes of the values that were removed in this run before the survey.
    removed_before: u64,
    /// Whether entries have gone since the survey.
    is_outdated: bool,
}

impl Checkpointing {
    pub(super) fn load<R: Rows>(rows: &R, last: Position) -> Result<Self, R::Error> {
        let read = |value: Vec<u8>| {
            let mut reader = Reader::new(&value);
            let live = reader.u64()?;
            let dead = reader.u64()?;
            let entries = reader.u64()?;
            let at = Position::from_number(reader.u64()?);
            Ok::<_, WireError>(Survey { live, dead, entries, at })
        };
        let survey = rows.get(&SURVEY)?.and_then(|value| read(value).ok()).unwrap_or_default();
        let key = rows.get(&SHARED_KEY)?.and_then(|value| value.try_into().ok());
        let entries = last.as_number().saturating_sub(survey.at.as_number());
        Ok(Self {
            is_enabled: rows.get(&ENABLED)?.is_some(),
            shared_key: key.map(SecretKey::from_bytes),
            survey,
            added_earlier: entries.saturating_mul(USUAL_ENTRY_BYTES),
            ..Self::default()
        })
    }

    pub(super) const fn on_dropped(&mut self) {
        self.is_outdated = true;
    }
}

impl<B: Base> Replica<B> {
    /// Whether the space has checkpoints, or is to have them.
    pub fn uses_checkpoints(&self) -> bool {
        self.checkpointing.is_enabled || self.log.store().has_checkpoints()
    }

    /// Notes that the space is to have checkpoints.
    pub fn enable_checkpoints(&mut self, now: Time) {
        if !mem::replace(&mut self.checkpointing.is_enabled, true) {
            self.put_row(now, ENABLED, Vec::new());
        }
    }

    /// Keeps an owner's key that all members have, to sign checkpoints with it. Any other key is
    /// ignored.
    pub fn share_ownership(&mut self, now: Time, key: SecretKey) {
        if self.shared_key().is_none() && self.genesis().is_owner(&key.public()) {
            self.put_row(now, SHARED_KEY, key.to_bytes().to_vec());
            self.checkpointing.shared_key = Some(key);
        }
    }

    fn put_row(&mut self, now: Time, row: [u8; 2], value: Vec<u8>) {
        self.step(now, |replica| replica.log.store_mut().rows_mut().put(row.to_vec(), value));
    }

    /// Returns the key that was [shared](Self::share_ownership).
    pub const fn shared_key(&self) -> Option<&SecretKey> {
        self.checkpointing.shared_key.as_ref()
    }

    /// Returns the last survey. What was added since then counts as live.
    pub const fn survey(&self) -> Survey {
        let survey = self.checkpointing.survey;
        Survey { live: survey.live + self.unsurveyed_bytes(), ..survey }
    }

    const fn unsurveyed_bytes(&self) -> u64 {
        self.checkpointing.added_earlier + self.log.store().added()
            - self.checkpointing.added_before
    }

    /// Whether half as many bytes as the last survey found have come or were removed since then.
    /// Entries count beside bytes, because the removed bytes of earlier runs are unknown.
    pub fn needs_survey(&self) -> bool {
        let Checkpointing { survey, is_outdated, removed_before, .. } = self.checkpointing;
        let store = self.log.store();
        let bytes = survey.live + survey.dead;
        let changed = self.unsurveyed_bytes().max(store.removed() - removed_before);
        let later = store.last().as_number().saturating_sub(survey.at.as_number());
        let has_changed = changed >= MIN_DEAD_BYTES.max(bytes) / 2
            || (bytes > MIN_DEAD_BYTES && later > survey.entries / 2);
        (is_outdated || has_changed) && !store.is_dropping() && !store.checkpoints().is_unswept()
    }

    /// Notes that a survey begins to read the space. What is removed meanwhile counts towards the
    /// next one.
    pub const fn begin_survey(&mut self) {
        self.checkpointing.removed_before = self.log.store().removed();
    }

    /// Records what [`select`](crate::proto::checkpoint::select) has found. If a checkpoint has
    /// overtaken it, another survey is needed.
    pub fn note_selection(&mut self, now: Time, selection: &Selection) {
        self.note_survey(now, selection.survey());
        let is_overtaken =
            selection.is_unswept || selection.known != self.log.store().checkpoints().labels();
        self.checkpointing.is_outdated = is_overtaken && !self.has_failed();
    }

    /// Notes that a survey has failed. The next waits until the space has grown.
    pub fn skip_survey(&mut self, now: Time) {
        self.note_survey(now, Survey { at: self.log.store().last(), ..self.survey() });
    }

    fn note_survey(&mut self, now: Time, survey: Survey) {
        let later = self.log.store().last().as_number().saturating_sub(survey.at.as_number());
        self.checkpointing.survey = survey;
        self.checkpointing.added_earlier = later * USUAL_ENTRY_BYTES;
        self.checkpointing.added_before = self.log.store().added();
        self.checkpointing.is_outdated = false;
        let mut writer = Writer::default();
        writer.u64(survey.live).u64(survey.dead).u64(survey.entries).u64(survey.at.as_number());
        self.put_row(now, SURVEY, writer.finish());
    }

    /// Whether this node should sign a checkpoint unasked, because that at least halves the space.
    /// A private space keeps its dead values, which are its trash.
    pub fn should_sign(&self, selection: &Selection) -> bool {
        // Of the members that share the key, the one with the lowest goes first.
        let is_first = self.owns() || self.peers().all(|peer| peer > self.signers.me());
        let least = MIN_DEAD_BYTES.max(selection.survey().live) * if is_first { 1 } else { 3 };
        selection.dropped() > least
            && self.uses_checkpoints()
            && self.checkpoint_key().is_some()
            && !self.genesis().is_private()
            && !self.doubt.lasts()
    }

    /// Whether a value may be missing here because a checkpoint has dropped it, while the entry
    /// that replaced it hasn't arrived or isn't synced yet.
    pub fn may_lack_replacements(&self) -> bool {
        let catalog = self.log.store().catalog();
        let is_unsynced = |(feed, seen): (&_, &u64)| {
            self.rows().get(feed).map_or(0, |row| row.top()) < catalog.top(feed).min(*seen)
        };
        self.log.has_skipped() || catalog.checkpoint().seen.iter().any(is_unsynced)
    }

    pub(crate) fn checkpoint_key(&self) -> Option<&SecretKey> {
        self.signers.owner().or(self.shared_key())
    }

    /// Signs a checkpoint with this node's owner key. It is answered like a write.
    pub fn checkpoint(&mut self, now: Time, token: u64, selection: Selection) {
        self.request(now, token, |replica| replica.sign_checkpoint(now, selection).map(|()| None));
    }

    fn sign_checkpoint(&mut self, now: Time, selection: Selection) -> Result<(), Abort<B::Error>> {
        let key = self.checkpoint_key().cloned().ok_or(SpaceRuleError::Discard).map_err(refused)?;
        let store = self.log.store();
        let mut holds = selection.known == store.checkpoints().labels();
        for tip in &selection.tips {
            holds = holds && store.position(tip)?.is_some();
        }
        let pages = Page::sign(self.log.space(), &key, &selection.checkpoint).filter(|_| holds);
        let pages = pages.ok_or(WriteError::Checkpoint).map_err(refused)?;
        let (mut writer, repairs, _) = self.writer_with_repairs(now);
        repairs.withdrawals.finish(&mut writer)?;
        let cutting = self.log.store().plan_cutting(selection.checkpoint)?;
        Ok(self.install(now, &cutting, &pages)?)
    }

    /// Takes a page. Returns whether it is new, or `None` if it comes out of order.
    pub(super) fn on_page(
        &mut self,
        now: Time,
        page: Vec<u8>,
    ) -> Result<Option<bool>, IngestError<B::Error>> {
        match self.log.offer_page(page)? {
            PageIntake::Needless => Ok(Some(false)),
            PageIntake::OutOfOrder => Ok(None),
            PageIntake::Taken => Ok(Some(true)),
            PageIntake::Last(cutting, pages) => {
                self.install(now, &cutting, &pages).map_err(IngestError::Rows)?;
                Ok(Some(true))
            }
        }
    }

    fn install(&mut self, now: Time, cutting: &Cutting, pages: &[Page]) -> Result<(), B::Error> {
        let mut displaced = Vec::new();
        for (feed, entries) in
            cutting.feeds.iter().filter(|(feed, _)| feed.author == self.signers.me())
        {
            displaced.extend(Displaced::read(&self.log, *feed, entries.as_deref().unwrap_or(&[]))?);
        }
        self.log.install(now, cutting, pages)?;
        self.writer(now).follow_log();
        self.keep_accepted(now)?;
        displaced.into_iter().try_for_each(|branch| branch.write_again(&mut self.writer(now)))?;
        self.pass_on_changes(now);
        if cutting.feeds.values().any(Option::is_some) {
            self.announce(now);
        }
        Ok(())
    }
}
