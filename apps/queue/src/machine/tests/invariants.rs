//! What holds between any two commands: every count is what a scan finds.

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
        let (rows, tasks) = (self.view(), self.tasks());
        let queues: Vec<QueueRow> = rows.all(b'q').collect();
        queues.iter().for_each(|queue| self.check_queue(queue, &tasks));
        let messages: u64 = rows.all(b's').map(|stream| self.check_stream(&stream)).sum();
        let timers = || rows.under(Key::new(b'T'));
        let of_timers: usize = timers().map(|(key, value)| key.len() + value.len()).sum();
        let of_tasks: u64 = tasks.iter().map(|it| it.size).sum();
        let (meta, first) = (rows.meta(), timers().next());
        assert_eq!(meta.size, messages + of_timers as u64 + of_tasks);
        assert_eq!(meta.next_due, first.map_or(u64::MAX, |(key, _)| last_number(&key[..9])));
        assert_eq!(meta.queues, queues.len() as u64);
    }

    fn check_queue(&self, queue: &QueueRow, tasks: &[TaskRow]) {
        use TaskState::{Dead, Delayed, Leased, Ready, Waiting};
        let own = || tasks.iter().filter(|it| it.task.spec.queue == queue.name);
        let counts =
            [queue.delayed.len, queue.waiting, queue.ready(), queue.leased.len, queue.dead.len];
        for (state, count) in [Delayed, Waiting, Ready, Leased, Dead].into_iter().zip(counts) {
            let all = listed(self, queue.clone(), state).take(tasks.len() + 1);
            let mut all: Vec<u64> = all.map(|it| it.task.id).collect();
            all.sort_unstable();
            let expected = own().filter(|it| it.task.state == state).map(|it| it.task.id);
            assert_eq!((all.len() as u64, all), (count, expected.collect()), "{state}");
        }
        let prefix = Key::new(b'k').name(&queue.name);
        for (name, bytes) in self.view().under(prefix.clone()) {
            let (key, name) =
                (decode::<KeyRow>(&bytes), str::from_utf8(&name[prefix.len()..]).ok());
            let slots = own().filter(|it| it.has_slot && it.task.spec.key.as_deref() == name);
            assert_eq!(key.slots, slots.count() as u64);
        }
    }

    /// Returns the bytes of its messages.
    fn check_stream(&self, stream: &StreamRow) -> u64 {
        let (rows, log) = (self.view(), self.view().load::<Log>(&stream.id).unwrap());
        let all: Vec<_> = Log { first: 0, ..log.clone() }.scan(rows, &[], (0, !0)).collect();
        let mut subjects = BTreeMap::<String, u64>::new();
        all.iter().for_each(|it| *subjects.entry(it.subject.clone()).or_default() += 1);
        assert_eq!((log.messages, log.subjects), (all.len() as u64, subjects.len() as u64));
        assert_eq!(log.bytes, all.iter().map(|it| it.size()).sum::<u64>());
        assert_eq!(log.first, all.first().map_or(log.last + 1, |it| it.sequence));
        assert_eq!(subjects, log.subjects(rows, ">").map(|(it, row)| (it, row.count)).collect());
        assert_eq!(rows.under(Key::table(log.table, b'i')).count(), all.len());
        assert_eq!(log.last_left(rows), all.last().map(|it| it.sequence));
        for subject in subjects.keys() {
            let last = all.iter().rfind(|it| it.subject == *subject).map(|it| it.sequence);
            assert_eq!(log.last_matching(rows, subject), last);
        }
        for (id, _) in stream.consumers.values() {
            let it = rows.load::<Progress>(id).unwrap();
            let unacked: Vec<_> =
                Progress { floor: 0, unacked: 1, ..it }.unacked(rows, !0).collect();
            let count = |is: fn(Phase) -> bool| unacked.iter().filter(|it| is(it.1.phase)).count();
            assert_eq!(it.unacked, unacked.len() as u64);
            assert_eq!(it.delayed, count(|it| matches!(it, Phase::Delayed(_))) as u64);
            assert_eq!(it.due, count(|it| matches!(it, Phase::Due(_))) as u64);
            assert_eq!(it.due, rows.under(Key::table(it.table, b'r')).count() as u64);
            assert!(unacked.first().is_none_or(|first| first.0 == it.floor));
        }
        log.bytes
    }
}
