//! Adding messages to a stream, and removing them.

use std::ops::Range;

use minicbor::{Decode, Encode};

use super::{
    log::{Log, SubjectRow},
    op::Reply,
    rows::Key,
    streams::StreamRow,
    timers::Timer,
    tx::{Tx, millis, work},
};
use crate::{
    error::{Error, Kind, Rule, missing, require, require_with},
    limits::MAX_PAYLOAD,
    model::{
        message::{Message, NewMessage, Published, Rollup},
        stream::{Discard, Retention, passes},
    },
    subjects::{is_literal, is_storable},
};

/// The maximum number of subjects to scan for an `expect_last_of` pattern with wildcards.
const MAX_COMPARED: usize = 1024;
/// The number of messages that may be removed even after the command's work budget is spent.
const MIN_REMOVALS: u64 = 64;

/// While the broker is full, a message up to this size may still replace a smaller message.
const MAX_MARKER_BYTES: u64 = 512;

/// A bulk removal of messages, which timers continue batch by batch.
#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Sweep {
    #[n(0)] table: u64,
    #[n(1)] from: u64,
    #[n(2)] below: u64,
    #[n(3)] filters: Vec<String>,
    /// Whether to remove only messages that exceed the per-subject limit or that no consumer needs
    /// any more.
    #[n(4)] is_excess: bool,
}

impl Sweep {
    fn of(log: &Log, filters: Vec<String>, range: Range<u64>) -> Self {
        Self { table: log.table, from: range.start, below: range.end, filters, is_excess: false }
    }

    pub(super) fn excess(log: &Log) -> Self {
        Self { is_excess: true, ..Self::of(log, Vec::new(), log.first..log.last + 1) }
    }
}

fn check(stream: &StreamRow, new: &NewMessage) -> Result<(), Error> {
    let config = &stream.config;
    let len = new.headers.len() + new.payload.len();
    require(is_storable(&new.subject), "invalid subject: use up to 2 KiB of dot-separated tokens")?;
    require_with(passes(&config.subjects, &new.subject), || {
        format!("subject {:?} doesn't match the subjects of stream {}", new.subject, stream.name)
    })?;
    let id_fits = new.id.as_ref().is_none_or(|id| id.len() <= 1024);
    require(id_fits, "message id too long: the limit is 1 KiB")?;
    let broken = [
        (config.is_sealed, Rule::Sealed),
        (len > MAX_PAYLOAD, Rule::MaxMessageSize),
        (config.max_message_size.is_some_and(|max| len as u64 > max), Rule::MaxMessageSize),
        (new.rollup.is_some() && !config.allow_rollup, Rule::DenyRollup),
        (new.ttl.is_some() && !config.allow_ttl, Rule::DenyTtl),
    ];
    broken
        .into_iter()
        .find(|(is_broken, _)| *is_broken)
        .map_or(Ok(()), |(_, rule)| Err(rule.into()))
}

impl Tx<'_> {
    pub(super) fn publish(
        &mut self,
        stream: &StreamRow,
        new: NewMessage,
    ) -> Result<Published, Error> {
        check(stream, &new)?;
        let id_key = new.id.as_ref().map(|id| Key::table(stream.id, b'd').bytes(id.as_bytes()));
        let known = id_key.as_ref().and_then(|key| self.view().read::<(u64, u64)>(key));
        if let Some((sequence, _)) = known.filter(|(_, until)| *until > self.now()) {
            return Ok(Published { sequence, is_duplicate: true });
        }
        self.check_expected(stream, &new)?;
        let NewMessage { subject, headers, payload, id, rollup, ttl, .. } = new;
        let sequence = self.log(stream).last + 1;
        let time = self.now();
        let message = Message { sequence, time, subject, headers, payload };
        self.check_limits(stream, &message, rollup)?;
        if rollup == Some(Rollup::All) {
            self.clear(stream);
        }
        self.append(stream, &message);
        self.log(stream).last_id = id;
        if rollup == Some(Rollup::Subject) {
            let is_one = is_literal(message.subject.as_bytes());
            let first = if is_one { self.subject(stream, &message.subject).first } else { 0 };
            let sweep = Sweep::of(self.log(stream), vec![message.subject], first..sequence);
            self.sweep(stream, sweep);
        }
        if let Some(key) = id_key {
            let until = self.after(stream.config.duplicate_window);
            self.rows.write(&key, &(sequence, until));
            self.set_timer(until, Timer::Forget(key.0));
        }
        if let Some(ttl) = ttl {
            let timer = Timer::Expire(stream.name.clone(), self.log(stream).table, sequence);
            self.set_timer(self.after(ttl), timer);
        }
        Ok(Published { sequence, is_duplicate: false })
    }

    fn subject(&mut self, stream: &StreamRow, subject: &str) -> SubjectRow {
        let id = (self.log(stream).table, subject.to_owned());
        self.subjects.get(self.rows, &id).copied().unwrap_or_default()
    }

    fn check_expected(&mut self, stream: &StreamRow, new: &NewMessage) -> Result<(), Error> {
        let log = self.log(stream);
        if new.expect_last.is_some_and(|expected| expected != log.last) {
            return Err(Error::WrongLastSequence(log.last));
        } else if new.expect_last_id.is_some() && new.expect_last_id != log.last_id {
            return Err(Error::WrongLastId(log.last_id.clone().unwrap_or_default()));
        }
        let Some((pattern, expected)) = &new.expect_last_of else { return Ok(()) };
        let log = log.clone();
        let last = if is_literal(pattern.as_bytes()) {
            let row = self.subject(stream, pattern);
            log.last_of(self.view(), pattern, row)
        } else {
            self.check_work()?;
            self.subjects.flush(self.rows, |_, _| {});
            let compared = log.candidates(self.view(), pattern).take(MAX_COMPARED + 1).count();
            self.spend(3 * compared as u64);
            let reason = "the expected-last-sequence pattern covers more than 1,024 subjects";
            require(compared <= MAX_COMPARED, reason)?;
            log.last_matching(self.view(), pattern)
        };
        match last.unwrap_or(0) {
            last if last == *expected => Ok(()),
            last => Err(Error::WrongLastSequence(last)),
        }
    }

    fn check_limits(
        &mut self,
        stream: &StreamRow,
        message: &Message,
        rollup: Option<Rollup>,
    ) -> Result<(), Error> {
        let config = &stream.config;
        let size = message.size();
        if config.max_bytes.is_some_and(|max| size > max) {
            return Err(Rule::MaxBytes.into());
        }
        let room = self.check_room(size);
        if rollup == Some(Rollup::All) || (config.discard == Discard::Old && room.is_ok()) {
            return Ok(());
        }
        let count = self.subject(stream, &message.subject).count;
        let is_at_limit = config.max_per_subject.is_some_and(|max| count >= max);
        if is_at_limit && config.discard == Discard::NewPerSubject && rollup.is_none() {
            return Err(Rule::MaxPerSubject.into());
        }
        let replaces = is_at_limit || rollup.is_some();
        let replaced = replaces.then(|| self.first_of(stream, &message.subject)).flatten();
        let log = self.log(stream).clone();
        let freed = replaced.as_ref().map(Message::size);
        let messages = log.messages + u64::from(freed.is_none());
        let bytes = log.bytes + size - freed.unwrap_or(0);
        let is_too_many = config.max_messages.is_some_and(|max| messages > max);
        let is_too_large = config.max_bytes.is_some_and(|max| bytes > max);
        match config.discard {
            Discard::Old if is_too_large => return Ok(()),
            Discard::Old => {}
            _ if is_too_many => return Err(Rule::MaxMessages.into()),
            _ if is_too_large => return Err(Rule::MaxBytes.into()),
            _ => {}
        }
        // A full broker still accepts a message that replaces at least as many bytes, or a small
        // one such as a key's delete marker.
        let freed = freed.or_else(|| {
            log.next(self.view(), 0).filter(|_| is_too_many).map(|oldest| oldest.size())
        });
        room.or_else(|full| {
            freed.filter(|freed| size <= MAX_MARKER_BYTES.max(*freed)).map(drop).ok_or(full)
        })
    }

    /// Appends a message with the next sequence number, and removes older messages that then exceed
    /// the limits.
    pub(super) fn append(&mut self, stream: &StreamRow, message: &Message) {
        let Message { sequence, time, ref subject, .. } = *message;
        let mut is_kept = stream.config.retention != Retention::Interest;
        for id in stream.interested(subject) {
            self.progress(id).cursor.count(sequence);
            is_kept = true;
        }
        let log = self.logs.edit(self.rows, &stream.id).as_mut().expect("every stream has a log");
        log.last = sequence;
        log.last_time = time;
        if log.messages == 0 {
            log.first = sequence + u64::from(!is_kept);
        }
        if !is_kept {
            return;
        }
        log.messages += 1;
        log.bytes += message.size();
        self.meta.size += message.size();
        self.rows.write(&log.message_key(sequence), message);
        self.rows.set(&log.index_key(subject).number(sequence), Some(Vec::new()));
        let row = self.subjects.edit(self.rows, &(log.table, subject.clone()));
        log.subjects += u64::from(row.is_none());
        let row = row.get_or_insert(SubjectRow { count: 0, first: sequence, last: 0 });
        row.count += 1;
        row.last = sequence;
        let is_excess = stream.config.max_per_subject.is_some_and(|max| row.count > max);
        if is_excess && let Some(oldest) = self.first_of(stream, subject) {
            self.remove(stream, &oldest);
        }
        let is_unwatched = !self.log(stream).alarm.is_set();
        self.trim(stream, is_unwatched);
    }

    fn first_of(&mut self, stream: &StreamRow, subject: &str) -> Option<Message> {
        let row = self.subject(stream, subject);
        let log = self.log(stream).clone();
        let scan = || log.index(self.view(), subject, row.first..row.last + 1).next();
        let exact = log.message(self.view(), row.first);
        let first = exact.or_else(|| log.message(self.view(), scan()?))?;
        let id = (log.table, subject.to_owned());
        self.subjects.set(id, Some(SubjectRow { first: first.sequence, ..row }));
        Some(first)
    }

    /// Removes a message, which must be in the stream.
    pub(super) fn remove(&mut self, stream: &StreamRow, message: &Message) {
        let Message { sequence, ref subject, .. } = *message;
        self.spend(work(message.size()));
        stream.interested(subject).for_each(|id| self.on_removed(id, sequence));
        let log = self.logs.edit(self.rows, &stream.id).as_mut().expect("every stream has a log");
        log.messages -= 1;
        log.bytes -= message.size();
        self.meta.size -= message.size();
        self.rows.set(&log.message_key(sequence), None);
        self.rows.set(&log.index_key(subject).number(sequence), None);
        let place = self.subjects.edit(self.rows, &(log.table, subject.clone()));
        *place =
            place.filter(|row| row.count > 1).map(|row| SubjectRow { count: row.count - 1, ..row });
        log.subjects -= u64::from(place.is_none());
        if log.messages == 0 {
            log.first = log.last + 1;
        } else if sequence == log.first {
            log.first += 1;
            self.unsettled_logs.insert(stream.id);
        }
    }

    /// Recomputes a log's `first`, the first message's sequence number, which was only a lower
    /// bound.
    pub(super) fn settle_log(&mut self, stream: u64) {
        if let Some(log) = self.logs.edit(self.rows, &stream) {
            log.first = log.next(self.rows, log.first).map_or(log.last + 1, |first| first.sequence);
        }
    }

    /// Removes the oldest messages while the stream exceeds its count or size limit. With
    /// `checks_age`, also removes those older than `max_age`.
    pub(super) fn trim(&mut self, stream: &StreamRow, checks_age: bool) {
        let config = &stream.config;
        let now = self.now();
        let max_age = config.max_age.filter(|_| checks_age && !config.is_sealed).map(millis);
        for removed in 0.. {
            let is_spent = removed >= MIN_REMOVALS && self.work_left() == 0;
            let log =
                self.logs.edit(self.rows, &stream.id).as_mut().expect("every stream has a log");
            let is_over = config.max_messages.is_some_and(|max| log.messages > max)
                || config.max_bytes.is_some_and(|max| log.bytes > max);
            let may_go = is_over || max_age.is_some();
            let Some(first) = may_go.then(|| log.next(self.rows, 0)).flatten() else { return };
            log.first = first.sequence;
            let due =
                max_age.filter(|_| !is_over).map_or(now, |age| first.time.saturating_add(age));
            if due <= now && !is_spent {
                self.remove(stream, &first);
                continue;
            }
            if log.alarm.set(due) {
                self.set_timer(due, Timer::Trim(stream.name.clone()));
            }
            return;
        }
    }

    pub(super) fn on_trim_timer(&mut self, name: &String) {
        let now = self.now();
        if let Ok(stream) = self.stream(name)
            && self.log(&stream).alarm.rings(now)
        {
            self.trim(&stream, true);
        }
    }

    pub(super) fn expire(&mut self, name: &String, table: u64, sequence: u64) {
        let Ok(stream) = self.stream(name) else { return };
        let log = self.log(&stream).clone();
        let is_due = log.table == table && !stream.config.is_sealed;
        if let Some(message) = log.message(self.view(), sequence).filter(|_| is_due) {
            self.remove(&stream, &message);
        }
    }

    pub(super) fn delete_message(&mut self, stream: &StreamRow, number: u64) -> Result<(), Error> {
        match (stream.config.is_sealed, stream.config.deny_delete) {
            (true, _) => return Err(Rule::Sealed.into()),
            (_, true) => return Err(Rule::DenyDelete.into()),
            _ => {}
        }
        let message = self.log(stream).clone().message(self.view(), number);
        self.remove(stream, &message.ok_or_else(|| missing(Kind::Message, &number))?);
        Ok(())
    }

    /// Removes all messages at once, and returns how many there were.
    fn clear(&mut self, stream: &StreamRow) -> u64 {
        let table = self.next_serial();
        let log = self.log(stream);
        let Log { table: old, messages, bytes, last, .. } = *log;
        log.table = table;
        log.first = last + 1;
        log.messages = 0;
        log.bytes = 0;
        log.subjects = 0;
        self.meta.size -= bytes;
        self.drop_table(old);
        stream.consumers.values().for_each(|(id, _)| self.on_cleared(*id, last));
        messages
    }

    pub(super) fn purge(
        &mut self,
        stream: &StreamRow,
        filters: &[String],
        range: Range<u64>,
    ) -> Result<Reply, Error> {
        match (stream.config.is_sealed, stream.config.deny_purge) {
            (true, _) => return Err(Rule::Sealed.into()),
            (_, true) => return Err(Rule::DenyPurge.into()),
            _ => {}
        }
        let log = self.log(stream);
        if filters.is_empty() && range.start <= log.first && range.end > log.last {
            return Ok(Reply::Purged(self.clear(stream), None));
        }
        let sweep = Sweep::of(log, filters.to_vec(), range);
        let (count, rest) = self.sweep_some(stream, &sweep);
        Ok(Reply::Purged(count, rest))
    }

    pub(super) fn sweep(&mut self, stream: &StreamRow, sweep: Sweep) {
        if self.log(stream).table == sweep.table
            && let (_, Some(from)) = self.sweep_some(stream, &sweep)
        {
            self.set_timer(0, Timer::Sweep(stream.name.clone(), Sweep { from, ..sweep }));
        }
    }

    /// Removes one batch. Returns the number of messages removed, and the sequence number to
    /// continue from.
    fn sweep_some(&mut self, stream: &StreamRow, sweep: &Sweep) -> (u64, Option<u64>) {
        let log = self.log(stream).clone();
        let mut left = self.work_left().max(MIN_REMOVALS);
        let mut found = Vec::new();
        let mut rest = None;
        let mut count = 0;
        for message in log.scan(self.view(), &sweep.filters, (sweep.from, sweep.below)) {
            if left == 0 {
                rest = Some(message.sequence);
                break;
            }
            left = left.saturating_sub(work(message.size()));
            found.push(message);
        }
        let config = &stream.config;
        for message in found {
            let mut is_excess = || {
                let count = self.subject(stream, &message.subject).count;
                config.max_per_subject.is_some_and(|max| count > max)
                    || (config.retention == Retention::Interest && !self.is_due(stream, &message))
            };
            if passes(&sweep.filters, &message.subject) && (!sweep.is_excess || is_excess()) {
                self.remove(stream, &message);
                count += 1;
            } else {
                self.spend(work(message.size()));
            }
        }
        (count, rest)
    }
}

impl StreamRow {
    /// Iterates over the ids of the consumers whose filters match a subject.
    pub(super) fn interested(&self, subject: &str) -> impl Iterator<Item = u64> {
        self.consumers.values().filter(|(_, filters)| passes(filters, subject)).map(|(id, _)| *id)
    }
}
