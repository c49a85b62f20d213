//! A consumer's messages, from the fetch to the acknowledgement or the dead letter.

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

/// A message that was delivered, and is not acknowledged.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Unacked {
    /// The number of its first delivery.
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
    /// It is with a client until this time.
    #[n(0)] Out(#[n(0)] u64),
    /// It was given back, for after this time.
    #[n(1)] Delayed(#[n(0)] u64),
    /// It is to be delivered again, and has this position among its like.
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

    /// Iterates over the messages up to a number that are not acknowledged.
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
    /// Whether the next message exceeds the bytes that are left.
    pub(crate) is_too_large: bool,
    most: u64,
    bytes_left: u64,
    /// The lengths of the stream's and the consumer's name.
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
    /// Replaces what is known of a delivery, and keeps the counts, the order and the timers.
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

    /// Makes a consumer's `floor` exact.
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
            // A consumer isn't told of removals that its present filters don't cover.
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
            // It was an earlier consumer of this name that delivered it.
            return Err(missing(Kind::Consumer, &consumer.name));
        } else if consumer.config.ack == AckPolicy::All && matches!(ack, Ack::Fenced | Ack::Done) {
            self.ack_all(stream, id, receipt);
            return Ok(());
        }
        // What is done or gone may be acknowledged again.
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

    /// Removes a message that a consumer is done with, if the stream kept it for that.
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

    /// Whether any consumer has yet to get or acknowledge a message.
    pub(super) fn is_due(&mut self, stream: &StreamRow, message: &Message) -> bool {
        stream.interested(&message.subject).any(|id| {
            let progress = *self.progress.get(self.rows, &id).expect("every consumer has progress");
            message.sequence >= progress.cursor.next
                || progress.find(self.view(), message.sequence).is_some()
        })
    }

    /// Has a message delivered again, now or after a phase; or makes it a dead letter.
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
            // It stays where it is, whatever the retention.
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

    /// Tells a consumer that a message which passes its filters is removed.
    pub(super) fn on_removed(&mut self, id: u64, sequence: u64) {
        let progress = *self.progress.get(self.rows, &id).expect("every consumer has progress");
        if sequence >= progress.cursor.next {
            let cursor = &mut self.progress(id).cursor;
            // Up to the horizon it may not have been counted, and too few would end a watch early.
            cursor.pending = cursor.pending.saturating_sub((sequence > cursor.horizon).into());
        } else if let Some(old) = progress.find(self.view(), sequence) {
            self.set_unacked(id, sequence, Some(old), None);
        }
    }

    /// Tells a consumer that all messages are removed, of which this was the last.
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
