//! The course of an input: it runs, the repairs follow, and all changes go into one commit.

use std::collections::BTreeMap;

use aether_core::{Protocol, Time};

use super::{
    Amendment, Input, Output, Repairs, Replica, WriteError, Written,
    writer::{Abort, Writer, refused},
};
use crate::log::proto::{
    entry::{Run, SpaceRuleError},
    id::FeedId,
    rows::Base,
};

impl<B: Base> Replica<B> {
    /// Runs a write that needs a role.
    fn write(&mut self, now: Time, token: u64, write: impl FnOnce(Writer<'_, B>) -> Written<B>) {
        self.request(now, token, |replica| {
            replica.check_may_write()?;
            write(replica.writer(now))
        });
    }

    fn discard(&mut self, now: Time, runs: &BTreeMap<FeedId, Vec<Run>>) -> Written<B> {
        self.check_not_busy()?;
        if !self.owns() {
            return Err(refused(SpaceRuleError::Discard));
        }
        let (mut writer, repairs, _) = self.writer_with_repairs(now);
        repairs.withdrawals.finish(&mut writer)?;
        writer.discard(runs)
    }

    /// Runs a user's request, and answers it once its changes are synced.
    pub(super) fn request(
        &mut self,
        now: Time,
        token: u64,
        act: impl FnOnce(&mut Self) -> Written<B>,
    ) {
        let outcome = self.run(now, |replica| match act(replica) {
            Ok(last) => Ok(Ok(last)),
            Err(Abort::Refused(why)) => Ok(Err(why)),
            Err(Abort::Rows(error)) => Err(error),
        });
        match outcome.unwrap_or(Err(WriteError::Failed)) {
            Ok(last) => self.commits.answer_write(token, last),
            Err(why) => self.outbox.refuse(token, why),
        }
        self.commit();
    }

    /// Runs an input that has no answer.
    pub(super) fn step(&mut self, now: Time, act: impl FnOnce(&mut Self) -> Result<(), B::Error>) {
        self.run(now, act);
        self.commit();
    }

    /// Runs `act`, and then the repairs that it calls for. Returns `None` if the disk has failed.
    pub(super) fn run<T>(
        &mut self,
        now: Time,
        act: impl FnOnce(&mut Self) -> Result<T, B::Error>,
    ) -> Option<T> {
        if self.failed {
            return None;
        }
        let outcome = act(self).and_then(|value| self.after_input(now).map(|()| value));
        outcome.map_err(|error| self.on_unreadable(&error)).ok()
    }

    fn after_input(&mut self, now: Time) -> Result<(), B::Error> {
        self.keep_accepted(now)?;
        self.pass_on_changes(now);
        self.log.activate_keys()?;
        let clock = self.clock;
        let keeps_own_feeds = !self.is_in_first_sync();
        let (mut writer, Repairs { preserving, withdrawals, .. }, _) =
            self.writer_with_repairs(now);
        let has_spares = preserving.repair(&mut writer, withdrawals, &clock, keeps_own_feeds)?;
        // A repair may have signed a removal or a keep.
        self.keep_accepted(now)?;
        self.maintain_trash(now)?;
        self.pass_on_changes(now);
        if has_spares {
            self.announce(now);
        }
        let (sessions, mut cx) = self.sessions(now);
        sessions.after_input(&mut cx);
        self.log
            .review_checkpoints(now, |feeds| self.sessions.is_caught_up_in(&self.synced, feeds));
        self.encryption.schedule_pass(now, &mut self.log, &mut self.random);
        self.doubt.store(self.log.store_mut().rows_mut())
    }

    fn commit(&mut self) {
        if !self.failed {
            self.commits.commit(&mut self.log, self.signers.take_signed(), &mut self.outbox);
        }
    }

    fn on_persisted(&mut self, now: Time, generation: u64) -> Result<(), B::Error> {
        self.log.store_mut().rows_mut().settled(generation);
        let durable = self.commits.on_persisted(generation, &mut self.synced, &mut self.outbox);
        self.sessions.acknowledge(&durable.acks, &mut self.outbox);
        if durable.is_dropped {
            self.checkpointing.on_dropped();
        }
        for feed in durable.forked.iter().copied() {
            self.announce_fork(now, feed)?;
        }
        self.role.review(&mut self.log)?;
        let is_all_synced = self.is_synced();
        let (sessions, mut cx) = self.sessions(now);
        sessions.on_synced(&mut cx, &durable, is_all_synced)
    }

    fn announce_fork(&mut self, now: Time, feed: FeedId) -> Result<(), B::Error> {
        let Some(evidence) = self.log.store().evidence(&feed) else { return Ok(()) };
        self.signers.retire_stale(feed);
        self.pass_on_changes(now);
        self.outbox.push(Output::Forked { feed, evidence });
        let (sessions, mut cx) = self.sessions(now);
        sessions.iter().try_for_each(|session| session.send_evidence(&mut cx, &feed))
    }

    fn on_timeout(&mut self, now: Time) -> Result<(), B::Error> {
        self.log.maintain(now)?;
        let (mut writer, repairs, _) = self.writer_with_repairs(now);
        writer.share_keys()?;
        repairs.withdrawals.withdraw_some(&mut writer)?;
        repairs.rescues.rescue(&mut writer)?;
        self.pass_on_changes(now);
        let (sessions, mut cx) = self.sessions(now);
        sessions.tick(&mut cx);
        Ok(())
    }

    pub(super) fn on_unreadable(&mut self, error: &B::Error) {
        self.outbox.push(Output::Unreadable { error: error.to_string() });
        self.fail();
    }

    fn fail(&mut self) {
        self.failed = true;
        self.commits.fail(&mut self.outbox);
        self.sessions.close_all(&mut self.outbox);
    }
}

impl<B: Base> Protocol for Replica<B> {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        match input {
            Input::Wall(wall) => self.set_clock(now, wall),
            Input::Failed => self.fail(),
            Input::Connected { peer, .. } if self.failed => self.outbox.close(peer, None),
            Input::Connected { peer, opens } => self.step(now, |replica| {
                let (sessions, mut cx) = replica.sessions(now);
                sessions.start(&mut cx, peer, opens);
                Ok(())
            }),
            Input::Disconnected { peer } => self.step(now, |replica| {
                replica.sessions.remove(&peer);
                Ok(())
            }),
            Input::Compare { peer } => self.step(now, |replica| {
                let (sessions, mut cx) = replica.sessions(now);
                sessions.compare_now(&mut cx, &peer);
                Ok(())
            }),
            Input::Message { from, bytes } => {
                self.step(now, |replica| replica.on_message(now, from, &bytes));
            }
            Input::Write { token, draft, cites } => {
                self.write(now, token, |mut writer| writer.write(draft, &cites).map(Some));
            }
            Input::Edit { token, edits } => {
                self.write(now, token, |mut writer| writer.edit(&edits))
            }
            Input::Change { token, member, change } => {
                self.write(now, token, |mut writer| {
                    writer.amend(&[Amendment::of(member, change)], false)
                });
            }
            Input::Discard { token, runs } => {
                self.request(now, token, |replica| replica.discard(now, &runs));
            }
            Input::Offer { token, records } => {
                match self.run(now, |replica| replica.import(now, records)) {
                    Some(offered) => self.commits.answer_offer(token, offered),
                    None => self.outbox.refuse(token, WriteError::Failed),
                }
                self.commit();
            }
            Input::Persisted { generation } => {
                self.step(now, |replica| replica.on_persisted(now, generation));
            }
            Input::Timeout => self.step(now, |replica| replica.on_timeout(now)),
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Time> {
        if self.failed {
            return None;
        }
        let Repairs { preserving, rescues, withdrawals } = &self.repairs;
        let all = [
            self.log.due(),
            self.sessions.due(),
            self.encryption.due(),
            preserving.due(&self.log, &self.signers, &self.clock),
            rescues.due(&self.log),
            withdrawals.due(&self.log),
        ];
        all.into_iter().flatten().min()
    }
}
