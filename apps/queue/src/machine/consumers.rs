//! Creating, changing and deleting consumers.

use std::rc::Rc;

use minicbor::{Decode, Encode};

use super::{
    cursor::{Cursor, Source},
    messages::Sweep,
    op::{ConsumerOp, Mode, Reply},
    rows::{Key, Row},
    streams::StreamRow,
    timers::{Alarm, Timer, is_late},
    tx::{Tx, millis},
};
use crate::{
    error::{Error, Kind, Rule, missing, require},
    model::stream::{AckPolicy, ConsumerConfig, Retention, Start, check_name},
    subjects::overlaps,
};

/// The maximum number of consumers per stream. Every message is matched against every consumer's
/// filters.
const MAX_CONSUMERS: u64 = 4096;
/// The maximum total size of a stream's consumer filters, which are stored in the stream's row.
const MAX_FILTERS: usize = 1 << 20;
/// The maximum number of unacknowledged messages per consumer.
const MAX_ACK_PENDING: u64 = 1 << 16;

/// A consumer's static data, which deliveries don't change.
#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct ConsumerRow {
    #[n(0)] pub(crate) id: u64,
    #[n(1)] pub(crate) stream: String,
    #[n(2)] pub(crate) name: String,
    #[n(3)] pub(crate) config: ConsumerConfig,
    #[n(4)] pub(crate) created: u64,
}

impl Row for ConsumerRow {
    type Id = u64;

    fn key(id: &u64) -> Key {
        Key::new(b'c').number(*id)
    }
}

#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Progress {
    #[n(0)] pub(crate) cursor: Cursor,
    /// The table that holds the unacknowledged deliveries.
    #[n(1)] pub(crate) table: u64,
    /// The number of the last delivery, and the highest sequence number delivered.
    #[n(2)] pub(crate) delivered: u64,
    #[n(3)] pub(crate) last: u64,
    /// The lowest unacknowledged sequence number, if there is one. While a command is being
    /// applied, this is only a lower bound.
    #[n(4)] pub(crate) floor: u64,
    /// The number of unacknowledged messages. The next three fields count those that are delayed,
    /// due for redelivery, and already redelivered.
    #[n(5)] pub(crate) unacked: u64,
    #[n(6)] pub(crate) delayed: u64,
    #[n(7)] pub(crate) due: u64,
    #[n(8)] pub(crate) redelivered: u64,
    /// A lower bound on the first position in the redelivery queue.
    #[n(9)] pub(crate) first_due: u64,
    /// The number of messages that have become dead letters.
    #[n(10)] pub(crate) dead: u64,
    /// When the consumer was last used.
    #[n(11)] pub(crate) active: u64,
    #[n(12)] pub(crate) is_paused: bool,
    #[n(13)] pub(crate) alarm: Alarm,
}

impl Row for Progress {
    type Id = u64;

    fn key(id: &u64) -> Key {
        Key::new(b'p').number(*id)
    }
}

impl Progress {
    /// Returns how many more messages can be delivered before `max_ack_pending` is reached.
    pub(crate) fn room(&self, config: &ConsumerConfig) -> u64 {
        let exempt = if config.max_ack_pending == 1 { 0 } else { self.delayed };
        config.max_ack_pending.min(MAX_ACK_PENDING).saturating_sub(self.unacked - exempt)
    }

    /// Whether a fetch could make progress.
    pub(crate) fn can_deliver(&self, config: &ConsumerConfig) -> bool {
        !self.is_paused && (self.due > 0 || (self.cursor.has_more() && self.room(config) > 0))
    }
}

fn check_work_queue(stream: &StreamRow, name: &str, config: &ConsumerConfig) -> Result<(), Rule> {
    let own = &config.filters;
    let clashes = |theirs: &Vec<String>| {
        let is_shared = |other: &String| own.iter().any(|filter| overlaps(filter, other));
        own.is_empty() || theirs.is_empty() || theirs.iter().any(is_shared)
    };
    match stream.consumers.iter().any(|(other, (_, theirs))| other != name && clashes(theirs)) {
        _ if config.ack != AckPolicy::Explicit => Err(Rule::WorkQueueAck),
        _ if config.start != Start::All => Err(Rule::WorkQueueStart),
        true => Err(Rule::WorkQueueOverlap),
        false => Ok(()),
    }
}

impl Tx<'_> {
    pub(super) fn consumer(&mut self, id: u64) -> Option<Rc<ConsumerRow>> {
        if !self.consumers.contains_key(&id) {
            self.consumers.insert(id, Rc::new(self.view().load(&id)?));
        }
        self.consumers.get(&id).cloned()
    }

    pub(super) fn progress(&mut self, id: u64) -> &mut Progress {
        self.progress.edit(self.rows, &id).as_mut().expect("every consumer has progress")
    }

    pub(super) fn run_on_consumer(
        &mut self,
        stream: &StreamRow,
        name: String,
        op: ConsumerOp,
    ) -> Result<Reply, Error> {
        let consumer = stream.consumers.get(&name).and_then(|(id, _)| self.consumer(*id));
        if let Some(consumer) = &consumer {
            self.progress(consumer.id).active = self.now();
        }
        match (op, consumer) {
            (ConsumerOp::Put(_, id, _), _) if id != stream.id => {
                return Err(missing(Kind::Stream, &stream.name));
            }
            (ConsumerOp::Put(_, _, Mode::Update), None) => {
                return Err(missing(Kind::Consumer, &name));
            }
            (ConsumerOp::Put(new, ..), Some(old)) if new.0 == old.config => {}
            (ConsumerOp::Put(_, _, Mode::Create), Some(_)) => {
                return Err(Error::Exists(Kind::Consumer, name));
            }
            (ConsumerOp::Put(new, ..), old) => {
                let (config, cursor) = *new;
                self.put_consumer(stream, name, old, config, cursor)?;
            }
            (_, None) => return Err(missing(Kind::Consumer, &name)),
            (ConsumerOp::Fetch { most, max_bytes }, Some(consumer)) => {
                return Ok(self.fetch(stream, &consumer, most.into(), max_bytes));
            }
            (ConsumerOp::Ack(receipt, ack), Some(consumer)) => {
                self.ack(stream, &consumer, receipt, ack)?
            }
            (ConsumerOp::Delete, Some(consumer)) => self.delete_consumer(stream, &consumer),
            (ConsumerOp::Touch, Some(_)) => {}
        }
        Ok(Reply::Done)
    }

    fn put_consumer(
        &mut self,
        stream: &StreamRow,
        name: String,
        old: Option<Rc<ConsumerRow>>,
        config: ConsumerConfig,
        mut cursor: Cursor,
    ) -> Result<(), Error> {
        check_name(&name)?;
        config.check()?;
        if stream.config.retention == Retention::WorkQueue {
            check_work_queue(stream, &name, &config)?;
        }
        let max = stream.config.max_consumers.unwrap_or(u64::MAX).min(MAX_CONSUMERS);
        if let Some(old) = &old {
            require(old.config.start == config.start, "deliver policy can not be updated")?;
            require(old.config.ack == config.ack, "ack policy can not be updated")?;
        } else if stream.consumers.len() as u64 >= max {
            return Err(Rule::MaxConsumers.into());
        }
        let others = stream.consumers.iter().filter(|(other, _)| **other != name);
        let others = others.flat_map(|(_, (_, filters))| filters);
        let fits = others.chain(&config.filters).map(String::len).sum::<usize>() <= MAX_FILTERS;
        require(fits, "consumer filters too large: the limit is 1 MiB per stream")?;
        let log = self.log(stream).clone();
        let now = self.now();
        let is_refiltered = old.as_ref().is_none_or(|old| old.config.filters != config.filters);
        if is_refiltered {
            let source = Source { rows: self.view(), log: &log, filters: &config.filters };
            cursor.catch_up(source, u64::MAX);
        }
        let (id, created) =
            old.as_ref().map_or((self.next_serial(), now), |old| (old.id, old.created));
        if old.is_none() {
            let table = self.next_serial();
            let last = cursor.next.saturating_sub(1).min(log.last);
            let progress = Progress { cursor, table, last, active: now, ..Progress::default() };
            self.progress.set(id, Some(progress));
        } else if is_refiltered {
            let progress = self.progress(id);
            progress.cursor = Cursor { next: cursor.next.max(progress.last + 1), ..cursor };
        }
        let mut changed = stream.clone();
        changed.consumers.insert(name.clone(), (id, config.filters.clone()));
        let row = ConsumerRow { id, stream: stream.name.clone(), name, config, created };
        self.rows.write(&ConsumerRow::key(&id), &row);
        self.review(&row);
        self.consumers.insert(id, Rc::new(row));
        self.set_consumers(changed, old.is_some() && is_refiltered);
        Ok(())
    }

    fn set_consumers(&mut self, stream: StreamRow, may_lose_interest: bool) {
        let stream = self.save_stream(stream);
        self.note_change(&stream.name);
        if may_lose_interest && stream.config.retention == Retention::Interest {
            let sweep = Sweep::excess(self.log(&stream));
            self.sweep(&stream, sweep);
        }
    }

    fn delete_consumer(&mut self, stream: &StreamRow, consumer: &ConsumerRow) {
        let mut changed = stream.clone();
        changed.consumers.remove(&consumer.name);
        self.drop_consumer(consumer.id);
        self.set_consumers(changed, true);
    }

    pub(super) fn drop_consumer(&mut self, id: u64) {
        let table = self.progress(id).table;
        self.drop_table(table);
        self.progress.set(id, None);
        self.consumers.remove(&id);
        self.rows.set(&ConsumerRow::key(&id), None);
    }

    /// Pauses or resumes a consumer, and sets its timer for the end of the pause or the inactivity
    /// timeout.
    fn review(&mut self, consumer: &ConsumerRow) {
        let config = &consumer.config;
        let now = self.now();
        let resumes = config.paused_until.filter(|until| *until > now);
        let progress = self.progress(consumer.id);
        progress.is_paused = resumes.is_some();
        let ends = config
            .inactive_threshold
            .map(|threshold| progress.active.saturating_add(millis(threshold)));
        if let Some(due) = resumes.or(ends).filter(|due| progress.alarm.set(*due)) {
            self.set_timer(due, Timer::Consumer(consumer.id));
        }
    }

    pub(super) fn on_consumer_timer(&mut self, id: u64) {
        let Some(consumer) = self.consumer(id) else { return };
        let now = self.now();
        let progress = self.progress(id);
        let is_late = is_late(progress.alarm.time(), now);
        if !progress.alarm.rings(now) {
            return;
        } else if progress.is_paused || progress.unacked > progress.due || is_late {
            progress.active = now;
        }
        let idle = now - progress.active;
        match (consumer.config.inactive_threshold, self.stream(&consumer.stream)) {
            (Some(limit), Ok(stream)) if idle >= millis(limit) => {
                self.delete_consumer(&stream, &consumer);
            }
            _ => self.review(&consumer),
        }
    }
}
