//! Encrypting the local entries of a private space, and giving keys to those who lack them. See
//! rule 20 of the [module](super).

use std::{mem, sync::Arc, time::Duration};

use aether_core::{Hash, PublicKey, SecretKey, Time};

use super::{Replica, Warning};
use crate::log::proto::{
    access::Audience,
    entry::{
        ContentKey, Draft, DraftError, Grounds, Header, KEY_RECORDS, KeyRecord, MAX_KEY_RECORDS,
    },
    id::FeedId,
    rows::Base,
};

/// The least time that a writer leaves to others before it writes missing key records. A random
/// part of the same length is added, so that few write the same ones.
const SHARING_DELAY: Duration = Duration::from_secs(2);
/// About how many pairs of a key and a recipient are checked in one step.
const MAX_CHECKS: usize = 256;
/// The pause between rebuilds that late keys cause, for each entry of the space.
const PAUSE_PER_ENTRY: Duration = Duration::from_micros(100);

/// The bytes of entries that a keeper holds for one space, unless it is told otherwise.
pub const DEFAULT_KEEPER_QUOTA: u64 = 1 << 30;

/// A replica's progress with keys.
#[derive(Clone, Debug, Default)]
pub(super) struct Sealing {
    /// `None` after a change of access.
    audience: Option<Arc<Audience>>,
    /// The key of the feed that was written last, until a change of access.
    current: Option<(FeedId, ContentKey, Arc<Grounds>)>,
    /// Whether all keys have to be checked once more, after the current pass.
    needs_pass: bool,
    /// When the pass goes on, and after which key.
    pass: Option<(Time, Option<Hash>)>,
    /// Whether readers have yet to be told of entries that were opened late.
    has_opened_late: bool,
    quota: Option<u64>,
    /// Whether the quota applies whatever role this node has.
    is_kept: bool,
}

impl Sealing {
    pub(super) fn on_access_changed(&mut self) {
        self.audience = None;
        self.current = None;
        self.needs_pass = true;
    }
}

impl<B: Base> Replica<B> {
    /// Whether this node only stores and forwards the entries of a private space.
    pub fn is_keeper(&self) -> bool {
        self.expulsion.is_none() && self.access.is_keeper(&self.own.key.public())
    }

    /// Sets the bytes of entries that this node accepts as a keeper.
    pub const fn set_keeper_quota(&mut self, bytes: u64) {
        self.sealing.quota = Some(bytes);
    }

    /// Applies the keeper's quota whatever role the space gives this node.
    pub const fn keep_for_others(&mut self) {
        self.sealing.is_kept = true;
    }

    pub(super) fn quota(&self) -> Option<u64> {
        let applies = self.genesis.is_private() && (self.sealing.is_kept || self.is_keeper());
        applies.then(|| self.sealing.quota.unwrap_or(DEFAULT_KEEPER_QUOTA))
    }

    /// Access operations have a limit of their own, and are what frees a full space.
    pub(super) fn exceeds_quota(&self, header: &Header) -> bool {
        let is_exempt = header.access().is_some() && header.content().is_empty();
        !is_exempt && self.quota().is_some_and(|quota| self.store.size() >= quota)
    }

    /// Says so if this node should be able to read entries, and lacks their keys.
    pub(super) fn key_problem(&self) -> Option<Warning> {
        if self.is_keeper() {
            return Some(Warning::Keeper);
        }
        let local = self.store.locked_feeds().next().filter(|_| self.role().is_some())?;
        let author = self.store.catalog().at(local).id().author;
        Some(Warning::Locked { entries: self.store.locked(), author })
    }

    /// Takes the keys that were given to another recipient, such as this node's person. It is
    /// answered like a write.
    pub fn take_keys_of(&mut self, now: Time, token: u64, recipient: &SecretKey) {
        self.transact(now, token, |replica| {
            replica.store.take_keys_of(&replica.space, recipient)?;

            Ok(Ok(None))
        });
    }

    fn audience(&mut self) -> Arc<Audience> {
        Arc::clone(self.sealing.audience.get_or_insert_with(|| Arc::new(self.access.audience())))
    }

    /// Returns the drafts to sign for a draft: in a private space, the records that the feed's key
    /// lacks, and then the encrypted operations.
    pub(super) fn seal_draft(
        &mut self,
        now: Time,
        feed: FeedId,
        draft: Draft,
    ) -> Result<Result<Vec<Draft>, DraftError>, B::Error> {
        if !self.genesis.is_private() || !draft.has_plaintext() {
            return Ok(Ok(vec![draft]));
        }
        let (key, grounds) = self.current_key(now, feed)?;
        let records = draft_records(&grounds, &self.missing_records(&key)?);
        Ok(records.map(|records| records.into_iter().chain(draft.seal(&key)).collect()))
    }

    fn current_key(
        &mut self,
        now: Time,
        feed: FeedId,
    ) -> Result<(ContentKey, Arc<Grounds>), B::Error> {
        if let Some((_, key, grounds)) = self.sealing.current.clone().filter(|(of, ..)| *of == feed)
        {
            return Ok((key, grounds));
        }
        let audience = self.audience();
        let grounds = Arc::new(self.shortened(now, &audience.grounds)?);
        let key = ContentKey::derive(
            &self.own.key,
            &self.space,
            &feed,
            &audience.removals,
            &grounds.hash(),
        );
        self.sealing.current = Some((feed, key.clone(), Arc::clone(&grounds)));
        Ok((key, grounds))
    }

    /// Leaves out the removals that later ones imply, and those that this node signed while its
    /// clock was ahead. Peers get their repetitions instead.
    fn shortened(&self, now: Time, all: &Grounds) -> Result<Grounds, B::Error> {
        let mut short = Grounds::default();
        for (id, authority) in all.0.iter().rev() {
            let has_later = short.0.last().is_some_and(|(later, _)| later.feed == id.feed);
            if has_later && self.store.evidence(&id.feed).is_none() {
                continue;
            }
            let is_due =
                self.store.header(id)?.is_some_and(|header| header.time().is_due(self.wall(now)));
            if is_due || !self.signs_for(&id.feed) {
                short.0.push((*id, *authority));
            }
        }
        Ok(short)
    }

    fn missing_records(&mut self, key: &ContentKey) -> Result<Vec<KeyRecord>, B::Error> {
        let audience = self.audience();
        let mut records = Vec::new();
        if self.store.is_shared(key, &audience.digest)? {
            return Ok(records);
        }
        let me = self.own.key.public();
        for recipient in audience.recipients.iter().filter(|other| **other != me).chain([&me]) {
            records.extend(self.store.missing_record(&self.space, key, *recipient)?);
        }
        if records.is_empty() {
            self.store.set_shared(key, &audience.digest)?;
        }
        Ok(records)
    }

    /// Appends key records to the local feed. If that is refused, other writers supply them.
    fn write_records(&mut self, now: Time, mut records: Vec<KeyRecord>) -> Result<(), B::Error> {
        if records.is_empty() {
            return Ok(());
        }
        let own = self.own_feed(now);
        let Ok(authority) = self.authority_to_write(own) else { return Ok(()) };
        let key = self.own.key.clone();
        records.sort_by_key(|record| record.grounds);
        for alike in records.chunk_by(|one, next| one.grounds == next.grounds) {
            let grounds = self.store.grounds(&alike[0].grounds)?;
            for draft in draft_records(&grounds, alike).unwrap_or_default() {
                if self.sign(now, &key, own, authority, draft)?.is_err() {
                    return Ok(());
                }
                self.own.has_written = true;
            }
        }
        Ok(())
    }

    /// Gives a member all keys that it lacks, if it is a recipient.
    pub(super) fn share_with(&mut self, now: Time, member: PublicKey) -> Result<(), B::Error> {
        if !self.may_write() || !self.access.is_recipient(&member) {
            return Ok(());
        }
        let mut records = Vec::new();
        for key in self.store.keys(None).collect::<Result<Vec<_>, _>>()? {
            if self.store.may_share(&key, &self.access)? {
                records.extend(self.store.missing_record(&self.space, &key, member)?);
            }
        }
        self.write_records(now, records)
    }

    /// Starts a pass over the keys if the members, the keys or their records have changed.
    pub(super) fn schedule_sharing(&mut self, now: Time) {
        self.sealing.needs_pass |= self.store.take_unshared();
        if self.genesis.is_private()
            && self.sealing.pass.is_none()
            && mem::take(&mut self.sealing.needs_pass)
        {
            self.sealing.pass = Some((now + SHARING_DELAY + self.jitter(SHARING_DELAY), None));
        }
    }

    /// Returns when [`tend_keys`](Self::tend_keys) has work.
    pub(super) fn keys_due(&self) -> Option<Time> {
        let is_unscheduled =
            self.genesis.is_private() && self.sealing.needs_pass && self.sealing.pass.is_none();
        let is_urgent = is_unscheduled || self.store.is_unlocking() || self.sealing.has_opened_late;
        if is_urgent { Some(Time::ZERO) } else { self.sealing.pass.map(|(at, _)| at) }
    }

    /// Opens some entries whose keys have arrived, and checks some keys for missing records.
    pub(super) fn tend_keys(&mut self, now: Time) -> Result<(), B::Error> {
        self.sealing.has_opened_late |= self.store.unlock_some()?;
        if !self.store.is_unlocking() && mem::take(&mut self.sealing.has_opened_late) {
            let entries = u32::try_from(self.store.last().as_number()).unwrap_or(u32::MAX);
            self.rebuilt.1 = self.rebuilt.1.min(PAUSE_PER_ENTRY * entries);
            self.store.note_opened_late()?;
            self.batch.is_rebuilt = true;
        }
        let pass = self.sealing.pass.take_if(|(at, _)| *at <= now);
        let Some((_, after)) = pass.filter(|_| self.may_write()) else { return Ok(()) };
        let count = MAX_CHECKS.div_ceil(self.audience().recipients.len());
        let keys = self.store.keys(after).take(count).collect::<Result<Vec<_>, _>>()?;
        self.sealing.pass = keys.get(count - 1).map(|last| (now, Some(last.id())));
        let mut records = Vec::new();
        for key in &keys {
            if self.store.may_share(key, &self.access)? {
                records.extend(self.missing_records(key)?);
            }
        }
        self.write_records(now, records)
    }
}

fn draft_records(grounds: &Grounds, records: &[KeyRecord]) -> Result<Vec<Draft>, DraftError> {
    let draft = |some: &[KeyRecord]| {
        let mut draft = Draft::new();
        draft.op(KEY_RECORDS, grounds.encode())?;
        for record in some {
            draft.op(KEY_RECORDS, record.encode())?;
        }
        Ok(draft)
    };
    records.chunks(MAX_KEY_RECORDS).map(draft).collect()
}
