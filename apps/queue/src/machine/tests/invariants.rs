//! Invariants that hold between commands: every stored count matches a full scan.

use std::collections::BTreeMap;

use super::World;
use crate::{
    machine::{
        consumers::Progress,
        deliveries::Phase,
        lists::KeyRow,
        log::Log,
        queues::QueueRow,
        rows::{Key, decode, last_number},
        streams::StreamRow,
        tasks::TaskRow,
    },
    tasks::{TaskState, listed},
};

impl World {
    pub(super) fn tasks(&self) -> Vec<TaskRow> {
        self.view().all(b't').collect()
    }

    pub(super) fn check(&self) {
        let rows = self.view();
        let tasks = self.tasks();
        let queues: Vec<QueueRow> = rows.all(b'q').collect();
        queues.iter().for_each(|queue| self.check_queue(queue, &tasks));
        let messages: u64 = rows.all(b's').map(|stream| self.check_stream(&stream)).sum();
        let timers = || rows.under(Key::new(b'T'));
        let of_timers: usize = timers().map(|(key, value)| key.len() + value.len()).sum();
        let of_tasks: u64 = tasks.iter().map(|row| row.size).sum();
        let meta = rows.meta();
        let first = timers().next();
        assert_eq!(meta.size, messages + of_timers as u64 + of_tasks);
        assert_eq!(meta.next_due, first.map_or(u64::MAX, |(key, _)| last_number(&key[..9])));
        assert_eq!(meta.queues, queues.len() as u64);
    }

    fn check_queue(&self, queue: &QueueRow, tasks: &[TaskRow]) {
        use TaskState::{Dead, Delayed, Leased, Ready, Waiting};
        let own = || tasks.iter().filter(|row| row.task.spec.queue == queue.name);
        let counts =
            [queue.delayed.len, queue.waiting, queue.ready(), queue.leased.len, queue.dead.len];
        for (state, count) in [Delayed, Waiting, Ready, Leased, Dead].into_iter().zip(counts) {
            let all = listed(self, queue.clone(), state).take(tasks.len() + 1);
            let mut all: Vec<u64> = all.map(|row| row.task.id).collect();
            all.sort_unstable();
            let expected = own().filter(|row| row.task.state == state).map(|row| row.task.id);
            assert_eq!((all.len() as u64, all), (count, expected.collect()), "{state}");
        }
        let prefix = Key::new(b'k').name(&queue.name);
        for (name, bytes) in self.view().under(prefix.clone()) {
            let key = decode::<KeyRow>(&bytes);
            let name = str::from_utf8(&name[prefix.len()..]).ok();
            let slots = own().filter(|row| row.has_slot && row.task.spec.key.as_deref() == name);
            assert_eq!(key.slots, slots.count() as u64);
        }
    }

    /// Checks a stream, and returns the total size of its messages.
    fn check_stream(&self, stream: &StreamRow) -> u64 {
        let rows = self.view();
        let log = self.view().load::<Log>(&stream.id).unwrap();
        let all: Vec<_> = Log { first: 0, ..log.clone() }.scan(rows, &[], (0, !0)).collect();
        let mut subjects = BTreeMap::<String, u64>::new();
        all.iter().for_each(|message| *subjects.entry(message.subject.clone()).or_default() += 1);
        assert_eq!((log.messages, log.subjects), (all.len() as u64, subjects.len() as u64));
        assert_eq!(log.bytes, all.iter().map(|message| message.size()).sum::<u64>());
        assert_eq!(log.first, all.first().map_or(log.last + 1, |message| message.sequence));
        assert_eq!(
            subjects,
            log.subjects(rows, ">").map(|(subject, row)| (subject, row.count)).collect()
        );
        assert_eq!(rows.under(Key::table(log.table, b'i')).count(), all.len());
        assert_eq!(log.last_left(rows), all.last().map(|message| message.sequence));
        for subject in subjects.keys() {
            let last = all
                .iter()
                .rfind(|message| message.subject == *subject)
                .map(|message| message.sequence);
            assert_eq!(log.last_matching(rows, subject), last);
        }
        for (id, _) in stream.consumers.values() {
            let progress = rows.load::<Progress>(id).unwrap();
            let unacked: Vec<_> =
                Progress { floor: 0, unacked: 1, ..progress }.unacked(rows, !0).collect();
            let count =
                |is: fn(Phase) -> bool| unacked.iter().filter(|(_, entry)| is(entry.phase)).count();
            assert_eq!(progress.unacked, unacked.len() as u64);
            assert_eq!(progress.delayed, count(|phase| matches!(phase, Phase::Delayed(_))) as u64);
            assert_eq!(progress.due, count(|phase| matches!(phase, Phase::Due(_))) as u64);
            assert_eq!(progress.due, rows.under(Key::table(progress.table, b'r')).count() as u64);
            assert!(unacked.first().is_none_or(|first| first.0 == progress.floor));
        }
        log.bytes
    }
}
