//! Encrypting the local entries of a private space, and giving keys to those who lack them. See
//! rule 20 of the [module](super).

use std::{mem, sync::Arc, time::Duration};

use aether_core::{Hash, PublicKey, Time};

use super::{Warning, random::Random, role::OwnRole, signers::Signers, space_log::SpaceLog};
use crate::log::proto::{
    access::Audience,
    entry::{ContentKey, Draft, DraftError, Grounds, KEY_RECORDS, KeyRecord, MAX_KEY_RECORDS},
    id::FeedId,
    rows::Base,
    time::Wall,
};

/// The least time that a writer leaves to others before it writes missing key records. A random
/// part of the same length is added, so that few write the same ones.
const SHARING_DELAY: Duration = Duration::from_secs(2);
/// About how many pairs of a key and a recipient are checked in one step.
const MAX_CHECKS: usize = 256;

/// This node's current key, and its progress with passing keys on.
#[derive(Clone, Debug)]
pub(super) struct Encryption {
    me: PublicKey,
    is_private: bool,
    /// `None` after a change of access.
    audience: Option<Arc<Audience>>,
    /// The key of the feed that was written last, until a change of access.
    current: Option<(FeedId, ContentKey, Arc<Grounds>)>,
    /// Whether all keys have to be checked once more, after the current pass.
    needs_pass: bool,
    /// When the pass goes on, and after which key.
    pass: Option<(Time, Option<Hash>)>,
}

impl Encryption {
    pub(super) const fn new(me: PublicKey, is_private: bool) -> Self {
        Self { me, is_private, audience: None, current: None, needs_pass: false, pass: None }
    }

    pub(super) fn on_access_changed(&mut self) {
        self.audience = None;
        self.current = None;
        self.needs_pass = true;
    }

    /// Returns the drafts to sign for a draft: in a private space, the records that the feed's key
    /// lacks, and then the encrypted operations.
    pub(super) fn encrypt<B: Base>(
        &mut self,
        wall: Wall,
        log: &mut SpaceLog<B>,
        signers: &Signers,
        feed: FeedId,
        draft: Draft,
    ) -> Result<Result<Vec<Draft>, DraftError>, B::Error> {
        if !self.is_private || !draft.has_plaintext() {
            return Ok(Ok(vec![draft]));
        }
        let (_, key, grounds) = match self.current.clone().filter(|(of, ..)| *of == feed) {
            Some(current) => current,
            None => {
                let audience = self.audience(log);
                let grounds = shortened(wall, log, signers, &audience.grounds)?;
                let Audience { removals, .. } = &*audience;
                let key = ContentKey::derive(
                    signers.key(),
                    &log.space(),
                    &feed,
                    removals,
                    &grounds.hash(),
                );
                self.current.insert((feed, key, Arc::new(grounds))).clone()
            }
        };
        let records = draft_records(&grounds, &self.missing_records(log, &key)?);
        Ok(records.map(|records| records.into_iter().chain(draft.seal(&key)).collect()))
    }

    /// Returns the records of all keys that a member lacks, if it is a recipient.
    pub(super) fn records_for<B: Base>(
        &self,
        log: &mut SpaceLog<B>,
        member: PublicKey,
    ) -> Result<Vec<KeyRecord>, B::Error> {
        let mut records = Vec::new();
        if !log.access().is_recipient(&member) {
            return Ok(records);
        }
        let space = log.space();
        for key in log.store().keys(None).collect::<Result<Vec<_>, _>>()? {
            if log.may_share(&key)? {
                records.extend(log.store_mut().keyring_mut().missing_record(&space, &key, member)?);
            }
        }
        Ok(records)
    }

    /// Starts a pass over the keys if the members, the keys or their records have changed.
    pub(super) fn schedule_pass<B: Base>(
        &mut self,
        now: Time,
        log: &mut SpaceLog<B>,
        random: &mut Random,
    ) {
        self.needs_pass |= log.store_mut().keyring_mut().take_unshared();
        if self.is_private && self.pass.is_none() && mem::take(&mut self.needs_pass) {
            self.pass = Some((now + SHARING_DELAY + random.jitter(SHARING_DELAY), None));
        }
    }

    /// Ends the delay of a pass over the keys. Returns whether one is due.
    pub(super) fn hurry(&mut self, now: Time) -> bool {
        if let Some((at, _)) = &mut self.pass {
            *at = now.min(*at);
        }
        self.due().is_some()
    }

    /// Returns when a pass is to be scheduled or continued.
    pub(super) fn due(&self) -> Option<Time> {
        let unscheduled = (self.is_private && self.needs_pass).then_some(Time::ZERO);
        self.pass.map(|(at, _)| at).or(unscheduled)
    }

    /// Checks some keys if that is due, and returns their missing records.
    pub(super) fn continue_pass<B: Base>(
        &mut self,
        now: Time,
        log: &mut SpaceLog<B>,
        may_write: bool,
    ) -> Result<Vec<KeyRecord>, B::Error> {
        let mut records = Vec::new();
        let pass = self.pass.take_if(|(at, _)| *at <= now);
        let Some((_, after)) = pass.filter(|_| may_write) else { return Ok(records) };
        let count = MAX_CHECKS.div_ceil(self.audience(log).recipients.len());
        let keys = log.store().keys(after).take(count).collect::<Result<Vec<_>, _>>()?;
        self.pass = keys.get(count - 1).map(|last| (now, Some(last.id())));
        for key in &keys {
            if log.may_share(key)? {
                records.extend(self.missing_records(log, key)?);
            }
        }
        Ok(records)
    }

    fn audience<B: Base>(&mut self, log: &SpaceLog<B>) -> Arc<Audience> {
        Arc::clone(self.audience.get_or_insert_with(|| Arc::new(log.access().audience())))
    }

    fn missing_records<B: Base>(
        &mut self,
        log: &mut SpaceLog<B>,
        key: &ContentKey,
    ) -> Result<Vec<KeyRecord>, B::Error> {
        let audience = self.audience(log);
        let space = log.space();
        let mut keyring = log.store_mut().keyring_mut();
        let mut records = Vec::new();
        if keyring.is_shared(key, &audience.digest)? {
            return Ok(records);
        }
        let others = audience.recipients.iter().filter(|other| **other != self.me);
        for recipient in others.chain([&self.me]) {
            records.extend(keyring.missing_record(&space, key, *recipient)?);
        }
        if records.is_empty() {
            keyring.set_shared(key, &audience.digest)?;
        }
        Ok(records)
    }
}

/// Says so if this node is a keeper, or if it lacks the keys of entries that it may read.
pub(super) fn problem<B: Base>(
    log: &SpaceLog<B>,
    signers: &Signers,
    role: &OwnRole,
) -> Option<Warning> {
    if role.is_keeper(log) {
        return Some(Warning::Keeper);
    }
    role.get(log, signers)?;
    let store = log.store();
    let author = store.catalog().at(store.locked_entries().feeds().next()?).id().author;
    Some(Warning::Locked { entries: store.locked(), author })
}

/// Leaves out the removals that later ones imply, and those that this node signed while its clock
/// was ahead. Peers get their repetitions instead.
fn shortened<B: Base>(
    wall: Wall,
    log: &SpaceLog<B>,
    signers: &Signers,
    all: &Grounds,
) -> Result<Grounds, B::Error> {
    let mut short = Grounds::default();
    for (id, authority) in all.0.iter().rev() {
        let has_later = short.0.last().is_some_and(|(later, _)| later.feed == id.feed);
        if has_later && log.store().evidence(&id.feed).is_none() {
            continue;
        }
        let is_due = log.store().header(id)?.is_some_and(|header| header.time().is_due(wall));
        if is_due || !signers.signs_for(&id.feed) {
            short.0.push((*id, *authority));
        }
    }
    Ok(short)
}

pub(super) fn draft_records(
    grounds: &Grounds,
    records: &[KeyRecord],
) -> Result<Vec<Draft>, DraftError> {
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
