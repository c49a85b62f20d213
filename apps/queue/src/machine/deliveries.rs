//! Delivery of a consumer's messages: fetches, acknowledgements, redelivery and dead letters.

use minicbor::{Decode, Encode};

use super::{
    consumers::{ConsumerRow, Progress},
    cursor::Source,
    op::{Ack, Receipt, Reply},
    rows::{Key, Rows, decode, last_number},
    streams::StreamRow,
    timers::{GRACE, Timer, is_late},
    tx::{Tx, work},
};
use crate::{
    error::{Error, Kind, missing},
    model::{
        message::{Delivery, Message},
        stream::{AckPolicy, DEAD_LETTERS, DEAD_SUBJECTS, Retention, StreamConfig},
    },
};

/// A message that was delivered but not yet acknowledged.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Unacked {
    /// The consumer sequence number of the message's first delivery.
    #[n(0)] pub(crate) number: u64,
    #[n(1)] pub(crate) deliveries: u64,
    /// The message's time.
    #[n(2)] pub(crate) time: u64,
    #[n(3)] pub(crate) phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(flat)]
#[rustfmt::skip]
pub(crate) enum Phase {
    /// Held by a client, which must acknowledge it by this time.
    #[n(0)] Out(#[n(0)] u64),
    /// Nak'ed with a delay that ends at this time.
    #[n(1)] Delayed(#[n(0)] u64),
    /// Due for redelivery, at this position in the redelivery queue.
    #[n(2)] Due(#[n(0)] u64),
}

impl Progress {
    fn unacked_key(&self, sequence: u64) -> Key {
        Key::table(self.table, b'u').number(sequence)
    }

    pub(crate) fn find(&self, rows: &dyn Rows, sequence: u64) -> Option<Unacked> {
        let may_exist = self.unacked > 0 && (self.floor..=self.last).contains(&sequence);
        may_exist.then(|| rows.read(&self.unacked_key(sequence))).flatten()
    }

    /// Iterates over the unacknowledged messages with sequence numbers up to `through`.
    pub(crate) fn unacked<'a>(
        &self,
        rows: &'a dyn Rows,
        through: u64,
    ) -> impl Iterator<Item = (u64, Unacked)> + use<'a> {
        let below = if self.unacked == 0 { 0 } else { through.min(self.last) + 1 };
        let all = rows.numbered(Key::table(self.table, b'u'), self.floor, below);
        all.map(|(key, bytes)| (last_number(&key), decode(&bytes)))
    }
}

/// The deliveries of one fetch.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) deliveries: Vec<Delivery>,
    /// Whether the next message exceeds the remaining byte limit.
    pub(crate) is_too_large: bool,
    most: u64,
    bytes_left: u64,
    /// The combined length of the stream and consumer names.
    names: usize,
}

impl Batch {
    pub(crate) const fn new(most: u64, bytes_left: u64, names: usize) -> Self {
        Self { deliveries: Vec::new(), is_too_large: false, most, bytes_left, names }
    }

    const fn room(&self) -> u64 {
        if self.is_too_large { 0 } else { self.most - self.deliveries.len() as u64 }
    }

    /// Adds a delivery if it fits, and returns whether it does.
    pub(crate) fn add(&mut self, delivery: Delivery) -> bool {
        let size = delivery.wire_size(self.names);
        self.is_too_large |= self.room() > 0 && size > self.bytes_left;
        let fits = self.room() > 0;
        if fits {
            self.bytes_left -= size;
            self.deliveries.push(delivery);
        }
        fits
    }
}

impl Tx<'_> {
    /// Replaces a delivery's record, and updates the counts, the redelivery queue and the timers.
    fn set_unacked(&mut self, id: u64, sequence: u64, old: Option<Unacked>, new: Option<Unacked>) {
        let progress =
            self.progress.edit(self.rows, &id).as_mut().expect("every consumer has progress");
        if progress.unacked == 0 {
            progress.floor = sequence;
        } else if new.is_none() && sequence == progress.floor {
            self.unsettled_floors.insert(id);
        }
        let recount = |count: &mut u64, is: fn(&Unacked) -> bool| {
            *count += u64::from(new.filter(is).is_some());
            *count -= u64::from(old.filter(is).is_some());
        };
        recount(&mut progress.unacked, |_| true);
        recount(&mut progress.delayed, |entry| matches!(entry.phase, Phase::Delayed(_)));
        recount(&mut progress.due, |entry| matches!(entry.phase, Phase::Due(_)));
        recount(&mut progress.redelivered, |entry| entry.deliveries > 1);
        let table = progress.table;
        let key = progress.unacked_key(sequence);
        let due_key = |position| Key::table(table, b'r').number(position);
        if let Some(Phase::Due(position)) = old.map(|old| old.phase) {
            self.rows.set(&due_key(position), None);
        }
        self.rows.set(&key, new.as_ref().map(super::rows::encode));
        match new.map(|new| new.phase) {
            Some(Phase::Due(position)) => {
                if progress.due == 1 {
                    progress.first_due = position;
                }
                self.rows.write(&due_key(position), &sequence);
            }
            Some(Phase::Out(due) | Phase::Delayed(due)) => {
                self.set_timer(due, Timer::Delivery(id, sequence));
            }
            None => {}
        }
    }

    /// Recomputes a consumer's `floor`, the lowest unacknowledged sequence number, which was only a
    /// lower bound.
    pub(super) fn settle_floor(&mut self, id: u64) {
        if let Some(progress) = self.progress.edit(self.rows, &id)
            && let Some((first, _)) = progress.unacked(self.rows, u64::MAX).next()
        {
            progress.floor = first;
        }
    }

    pub(super) fn fetch(
        &mut self,
        stream: &StreamRow,
        consumer: &ConsumerRow,
        most: u64,
        max_bytes: u64,
    ) -> Reply {
        let ConsumerRow { id, ref config, .. } = *consumer;
        let mut batch = Batch::new(most, max_bytes, stream.name.len() + consumer.name.len());
        if !self.progress(id).can_deliver(config) {
            return Reply::Fetched(Vec::new(), false);
        }
        self.redeliver(stream, consumer, &mut batch);
        let mut progress = *self.progress(id);
        let log = self.log(stream).clone();
        let repeated = batch.deliveries.len();
        let mut budget = self.work_left();
        batch.most = most.min(repeated as u64 + progress.room(config));
        if batch.room() > 0 {
            if progress.cursor.next <= progress.cursor.horizon {
                self.subjects.flush(self.rows, |_, _| {});
            }
            let source = Source { rows: self.view(), log: &log, filters: &config.filters };
            progress.cursor.advance(source, &mut budget, |message, pending| {
                let number = progress.delivered + 1;
                let sequence = message.sequence;
                let fits = batch.add(Delivery { message, deliveries: 1, number, pending });
                if fits {
                    progress.delivered = number;
                    progress.last = sequence;
                }
                fits
            });
        }
        self.spend(self.work_left() - budget);
        *self.progress(id) = progress;
        let phase = Phase::Out(self.after(config.wait(1)));
        for Delivery { message, number, .. } in &batch.deliveries[repeated..] {
            let new = Unacked { number: *number, deliveries: 1, time: message.time, phase };
            match config.ack {
                AckPolicy::None => self.release(stream, message.sequence),
                _ => self.set_unacked(id, message.sequence, None, Some(new)),
            }
        }
        Reply::Fetched(batch.deliveries, batch.is_too_large)
    }

    fn redeliver(&mut self, stream: &StreamRow, consumer: &ConsumerRow, batch: &mut Batch) {
        let id = consumer.id;
        let progress = *self.progress(consumer.id);
        let most = batch.room().min(progress.due).min(self.work_left()) as usize;
        if most == 0 {
            return;
        }
        let due =
            self.view().numbered(Key::table(progress.table, b'r'), progress.first_due, u64::MAX);
        let due: Vec<(u64, u64)> =
            due.take(most).map(|(key, value)| (last_number(&key), decode(&value))).collect();
        let log = self.log(stream).clone();
        for (position, sequence) in due {
            self.progress(id).first_due = position;
            let old =
                progress.find(self.view(), sequence).expect("a due message is unacknowledged");
            // The message may have been removed without the consumer being notified, if the
            // consumer's filters have changed and no longer match it.
            let Some(message) = log.message(self.view(), sequence) else {
                self.set_unacked(id, sequence, Some(old), None);
                continue;
            };
            self.spend(work(message.size()));
            let deliveries = old.deliveries + 1;
            let number = self.progress(id).delivered + 1;
            let delivery =
                Delivery { message, deliveries, number, pending: progress.cursor.pending };
            if !batch.add(delivery) {
                return;
            }
            self.progress(id).delivered = number;
            let phase = Phase::Out(self.after(consumer.config.wait(deliveries)));
            self.set_unacked(id, sequence, Some(old), Some(Unacked { deliveries, phase, ..old }));
            if self.work_left() == 0 {
                return;
            }
        }
    }

    pub(super) fn ack(
        &mut self,
        stream: &StreamRow,
        consumer: &ConsumerRow,
        receipt @ Receipt { sequence, deliveries, time }: Receipt,
        ack: Ack,
    ) -> Result<(), Error> {
        let id = consumer.id;
        let progress = *self.progress(consumer.id);
        let found = progress.find(self.view(), sequence).filter(|entry| entry.time == time);
        let is_superseded = found.is_some_and(|entry| entry.deliveries != deliveries);
        if is_superseded && !matches!(ack, Ack::Done | Ack::Term) {
            return Err(Error::Stale(format!(
                "stale acknowledgement: message {sequence} has been redelivered"
            )));
        } else if sequence > progress.last {
            // The message was delivered by an earlier consumer with the same name.
            return Err(missing(Kind::Consumer, &consumer.name));
        } else if consumer.config.ack == AckPolicy::All && matches!(ack, Ack::Fenced | Ack::Done) {
            self.ack_all(stream, id, receipt);
            return Ok(());
        }
        // Acknowledging a message that is already acknowledged or removed is not an error.
        let Some(old) = found else { return Ok(()) };
        match ack {
            Ack::Fenced | Ack::Done | Ack::Term => self.finish_delivery(stream, id, sequence, old),
            Ack::Nak(delay) => {
                let phase = (!delay.is_zero()).then(|| Phase::Delayed(self.after(delay)));
                self.retry(stream, consumer, sequence, old, phase, "it was refused");
            }
            Ack::Progress => {
                let phase = Phase::Out(self.after(consumer.config.wait(deliveries)));
                self.set_unacked(id, sequence, Some(old), Some(Unacked { phase, ..old }));
            }
        }
        Ok(())
    }

    pub(super) fn ack_all(&mut self, stream: &StreamRow, id: u64, receipt: Receipt) {
        let progress = *self.progress(id);
        let most = self.work_left() as usize + 1;
        let all = progress.unacked(self.view(), receipt.sequence).take(most);
        let covered: Vec<_> = all.take_while(|(_, entry)| entry.time <= receipt.time).collect();
        for (sequence, old) in covered {
            self.progress(id).floor = sequence;
            self.finish_delivery(stream, id, sequence, old);
            self.spend(1);
            if self.work_left() == 0 {
                return self.set_timer(0, Timer::AckAll(id, receipt));
            }
        }
    }

    fn finish_delivery(&mut self, stream: &StreamRow, id: u64, sequence: u64, old: Unacked) {
        self.set_unacked(id, sequence, Some(old), None);
        self.release(stream, sequence);
    }

    /// Removes a message that a consumer has finished with, if the retention policy no longer needs
    /// it.
    fn release(&mut self, stream: &StreamRow, sequence: u64) {
        let retention = stream.config.retention;
        if retention != Retention::Limits
            && !stream.config.is_sealed
            && let key = self.log(stream).message_key(sequence)
            && let Some(message) = self.view().read(&key)
            && (retention == Retention::WorkQueue || !self.is_due(stream, &message))
        {
            self.remove(stream, &message);
        }
    }

    /// Whether any consumer has yet to receive or acknowledge a message.
    pub(super) fn is_due(&mut self, stream: &StreamRow, message: &Message) -> bool {
        stream.interested(&message.subject).any(|id| {
            let progress = *self.progress.get(self.rows, &id).expect("every consumer has progress");
            message.sequence >= progress.cursor.next
                || progress.find(self.view(), message.sequence).is_some()
        })
    }

    /// Schedules a message's redelivery: puts it in `phase` if given, and otherwise makes it due
    /// immediately. A message that has reached `max_deliver` becomes a dead letter instead.
    fn retry(
        &mut self,
        stream: &StreamRow,
        consumer: &ConsumerRow,
        sequence: u64,
        old: Unacked,
        phase: Option<Phase>,
        reason: &str,
    ) {
        if consumer.config.max_deliver.is_none_or(|max| old.deliveries < max) {
            let phase = phase.unwrap_or_else(|| Phase::Due(self.next_serial()));
            let new = Unacked { phase, ..old };
            return self.set_unacked(consumer.id, sequence, Some(old), Some(new));
        }
        self.progress(consumer.id).dead += 1;
        let Some(message) = self.log(stream).clone().message(self.view(), sequence) else {
            return self.set_unacked(consumer.id, sequence, Some(old), None);
        };
        if stream.name == DEAD_LETTERS {
            // A dead letter is never dead-lettered again. It stays in its stream regardless of the
            // retention policy.
            return self.set_unacked(consumer.id, sequence, Some(old), None);
        }
        let more: [(&str, &dyn std::fmt::Display); 4] = [
            ("Aether-Subject", &message.subject),
            ("Aether-Sequence", &sequence),
            ("Aether-Deliveries", &old.deliveries),
            ("Aether-Reason", &reason),
        ];
        let headers = message.headers_with(&more);
        self.finish_delivery(stream, consumer.id, sequence, old);
        let subject = format!("$DEAD.{}.{}", stream.name, consumer.name);
        self.bury(Message { subject, headers, time: self.now(), ..message });
    }

    /// Adds a dead letter, even beyond the quota.
    fn bury(&mut self, mut letter: Message) {
        let name = DEAD_LETTERS.to_owned();
        let place = self.stream(&name);
        let place =
            place.unwrap_or_else(|_| self.create_stream(name, StreamConfig::new([DEAD_SUBJECTS])));
        letter.sequence = self.log(&place).last + 1;
        self.spend(work(letter.size()));
        self.append(&place, &letter);
    }

    pub(super) fn on_delivery_timer(&mut self, id: u64, sequence: u64) {
        let progress = self.progress.get(self.rows, &id).copied();
        let Some(old) = progress.and_then(|progress| progress.find(self.view(), sequence)) else {
            return;
        };
        if let Phase::Out(due) | Phase::Delayed(due) = old.phase
            && due <= self.now()
            && let Some(consumer) = self.consumer(id)
            && let Ok(stream) = self.stream(&consumer.stream)
        {
            if old.phase == Phase::Out(due) && is_late(due, self.now()) {
                let phase = Phase::Out(self.after(consumer.config.wait(old.deliveries).min(GRACE)));
                return self.set_unacked(id, sequence, Some(old), Some(Unacked { phase, ..old }));
            }
            self.retry(&stream, &consumer, sequence, old, None, "it was not acknowledged in time");
        }
    }

    /// Notifies a consumer that a message matching its filters was removed.
    pub(super) fn on_removed(&mut self, id: u64, sequence: u64) {
        let progress = *self.progress.get(self.rows, &id).expect("every consumer has progress");
        if sequence >= progress.cursor.next {
            let cursor = &mut self.progress(id).cursor;
            // Don't decrement `pending` for a message at or below `horizon`, which may not have
            // been counted. If `pending` were too low, a key-value watch would end early.
            cursor.pending = cursor.pending.saturating_sub((sequence > cursor.horizon).into());
        } else if let Some(old) = progress.find(self.view(), sequence) {
            self.set_unacked(id, sequence, Some(old), None);
        }
    }

    /// Notifies a consumer that all messages were removed. `last` is the last removed sequence
    /// number.
    pub(super) fn on_cleared(&mut self, id: u64, last: u64) {
        let table = self.next_serial();
        let progress = self.progress(id);
        let old = std::mem::replace(&mut progress.table, table);
        let cursor = &mut progress.cursor;
        cursor.next = cursor.next.max(last + 1);
        cursor.pending = 0;
        progress.last = last;
        progress.unacked = 0;
        progress.delayed = 0;
        progress.due = 0;
        progress.redelivered = 0;
        self.drop_table(old);
    }
}
