//! Answering commands that the validators refuse.
//!
//! A validator drops a batch whose commands all fail its check, and tells the sender. The sender
//! can't pass that on yet, since another validator may have taken the batch. So it withdraws the
//! batch by sending a barrier with the same id. An id is applied once: if the barrier is final
//! first, the commands never will be, and their submitters are told why.
//!
//! The sender withdraws once an honest member must have refused. That may be the sender itself, by
//! checking the batch again.

use std::collections::BTreeSet;

use aether_core::{
    PublicKey,
    wire::{Reader, WireError, Writer},
};
use aether_light::Validators;

use super::{Pool, Source};
use crate::{
    error::SubmitError,
    simplex::proto::item::{CommandBatchId, Commands, Item},
};

/// The maximum number of characters in a reason.
const MAX_REASON: usize = 256;

/// A validator's refusal of a batch: session (16 bytes), number (8), height (8), and the reason.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) id: CommandBatchId,
    /// The height of the state against which the commands were checked.
    pub(crate) height: u64,
    reason: String,
}

impl Refusal {
    pub(super) fn new(id: CommandBatchId, height: u64, reason: &str) -> Self {
        Self { id, height, reason: reason.chars().take(MAX_REASON).collect() }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.array(&self.id.session).u64(self.id.number).u64(self.height);
        writer.slice(self.reason.as_bytes());
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let id = CommandBatchId { session: reader.array()?, number: reader.u64()? };
        Ok(Self::new(id, reader.u64()?, &String::from_utf8_lossy(reader.rest())))
    }
}

/// What has become of a local batch that a validator has refused.
#[derive(Debug)]
pub(super) enum Refused {
    By(BTreeSet<PublicKey>),
    Withdrawn { reason: String },
}

impl Pool {
    /// Notes a refusal. Withdraws the batch once an honest validator must be among the refusers.
    pub(crate) fn on_refusal(&mut self, from: PublicKey, set: &Validators, refusal: Refusal) {
        let Refusal { id, reason, .. } = refusal;
        let is_relevant = self.replies.contains_key(&id) && set.index(&from).is_some();
        if !is_relevant || !self.entries.contains_key(&id) {
            return;
        }
        let Refused::By(keys) = self.refused.entry(id).or_insert(Refused::By(BTreeSet::new()))
        else {
            return;
        };
        keys.insert(from);
        let stake: u64 = keys.iter().filter_map(|key| Some(set.stake(set.index(key)?))).sum();
        if stake > set.faulty() {
            self.withdraw(id, reason);
        }
    }

    /// Withdraws a local batch if this member's own check now has a reason to refuse it.
    pub(crate) fn recheck(
        &mut self,
        id: CommandBatchId,
        refusal_of: impl FnOnce(Commands<'_>) -> Option<String>,
    ) {
        if self.replies.contains_key(&id)
            && let Some(entry) = self.entries.get(&id)
            && let Ok(Item::Batch { commands, .. }) = Item::decode(&entry.bytes)
            && let Some(reason) = refusal_of(commands)
        {
            self.withdraw(id, reason);
        }
    }

    fn withdraw(&mut self, id: CommandBatchId, reason: String) {
        let Some(expires) = self.entries.get(&id).map(|entry| entry.expires) else { return };
        self.remove(&id);
        self.insert(Source::Local, id, expires, &Item::Barrier { id, expires }.encode());
        self.unsent.push_back(id);
        self.refused.insert(id, Refused::Withdrawn { reason });
    }

    /// Answers the commands whose place a final barrier has taken.
    pub(crate) fn finish_withdrawal(&mut self, id: &CommandBatchId) {
        if let Some(Refused::Withdrawn { reason }) = self.refused.remove(id) {
            self.reply_error(id, &SubmitError::Refused { reason });
        }
    }
}
