//! One test per guarantee of streams and consumers.

use super::{DAY, World, ms};
use crate::{
    Error, Rule,
    machine::{
        cursor::{Cursor, Source},
        op::{Ack, ConsumerOp, Mode, Op, Reply, StreamOp},
    },
    streams::{
        AckPolicy, ConsumerConfig, ConsumerStall, ConsumerStatus, DEAD_LETTERS, Delivery, Discard,
        Message, NewMessage, Retention, Rollup, Start, StreamConfig, find,
    },
};

pub(super) fn on_consumer(stream: &str, name: &str, op: ConsumerOp) -> Op {
    Op::Stream(stream.into(), StreamOp::Consumer(name.into(), op))
}

impl World {
    fn of_stream(change: impl FnOnce(&mut StreamConfig)) -> Self {
        let mut world = Self::default();
        let mut config = StreamConfig::new(["s.>"]);
        change(&mut config);
        world.run(Op::Stream("s".into(), StreamOp::Put(Box::new(config), Mode::Create))).unwrap();
        world
    }

    /// Returns the operation that creates a consumer, with a cursor computed from the current
    /// state.
    pub(super) fn prepare(&self, stream: &str, name: &str, config: ConsumerConfig) -> Option<Op> {
        let (row, log) = find(self, &stream.to_owned()).ok()?;
        let cursor =
            Cursor::start(Source { rows: self, log: &log, filters: &config.filters }, config.start);
        Some(on_consumer(
            stream,
            name,
            ConsumerOp::Put(Box::new((config, cursor)), row.id, Mode::Either),
        ))
    }

    fn consume(
        &mut self,
        name: &str,
        change: impl FnOnce(&mut ConsumerConfig),
    ) -> Result<(), Error> {
        let mut config = ConsumerConfig::default();
        change(&mut config);
        self.run(self.prepare("s", name, config).unwrap()).map(drop)
    }

    fn try_publish(&mut self, message: NewMessage) -> Result<u64, Error> {
        let Reply::Published(published) =
            self.run(Op::Stream("s".into(), StreamOp::Publish(message)))?
        else {
            panic!()
        };
        Ok(published.sequence)
    }

    fn publish(&mut self, subjects: &str) {
        subjects.chars().for_each(|letter| {
            _ = self.try_publish(NewMessage::new(format!("s.{letter}"), "m")).unwrap()
        });
    }

    fn fetch(&mut self, name: &str) -> Vec<Delivery> {
        let fetch = on_consumer("s", name, ConsumerOp::Fetch { most: 100, max_bytes: u64::MAX });
        let Ok(Reply::Fetched(deliveries, _)) = self.run(fetch) else { panic!() };
        deliveries
    }

    fn fetched(&mut self, name: &str) -> Vec<u64> {
        self.fetch(name).iter().map(|delivery| delivery.message.sequence).collect()
    }

    fn ack(&mut self, name: &str, delivery: &Delivery, ack: Ack) -> Result<(), Error> {
        self.run(on_consumer("s", name, ConsumerOp::Ack(delivery.receipt(), ack))).map(drop)
    }

    pub(super) fn messages(&self, stream: &str) -> Vec<Message> {
        let log = find(self, &stream.to_owned()).map(|(_, log)| log).unwrap_or_default();
        log.scan(self, &[], (0, u64::MAX)).collect()
    }

    fn kept(&self) -> Vec<u64> {
        self.messages("s").iter().map(|message| message.sequence).collect()
    }

    fn status(&self, name: &str) -> ConsumerStatus {
        let id = find(self, &"s".to_owned()).unwrap().0.consumers[name].0;
        ConsumerStatus::of(self, id).unwrap()
    }
}

#[test]
fn an_id_holds_for_its_window_even_if_the_message_is_gone() {
    let mut world = World::of_stream(|config| config.max_messages = Some(1));
    let message = NewMessage::new("s.a", "").with_id("once");
    assert_eq!(world.try_publish(message.clone()), Ok(1));
    world.publish("b");
    world.pass(119_999);
    assert_eq!(world.try_publish(message.clone()), Ok(1));
    world.pass(1);
    assert_eq!(world.try_publish(message), Ok(3));
}

#[test]
fn a_message_is_redelivered_until_it_is_acknowledged() {
    let mut world = World::of_stream(|_| {});
    world.consume("c", |_| {}).unwrap();
    world.publish("ab");
    let first = world.fetch("c");
    world.ack("c", &first[1], Ack::Fenced).unwrap();
    world.pass(29_000);
    world.ack("c", &first[0], Ack::Progress).unwrap();
    world.pass(29_999);
    assert_eq!((world.fetched("c"), world.status("c").ack_floor), (vec![], (0, 0)));
    world.pass(1);
    assert_eq!(
        world.fetch("c").iter().map(|delivery| delivery.deliveries).collect::<Vec<_>>(),
        [2]
    );
    assert!(matches!(world.ack("c", &first[0], Ack::Fenced), Err(Error::Stale(_))));
    world.ack("c", &first[0], Ack::Done).unwrap();
    world.pass(DAY);
    assert_eq!((world.fetched("c"), world.status("c").ack_floor), (vec![], (3, 2)));
}

#[test]
fn a_message_whose_deliveries_are_spent_moves_to_the_dead_letters_in_one_entry() {
    let mut world = World::of_stream(|config| config.retention = Retention::WorkQueue);
    world.consume("c", |config| config.max_deliver = Some(2)).unwrap();
    world.publish("a");
    world.fetch("c");
    world.pass(30_000);
    let last = world.fetch("c").remove(0);
    world.run(Op::SetQuota(1)).unwrap();
    world.ack("c", &last, Ack::Nak(ms(0))).unwrap();
    let [letter] = &world.messages(DEAD_LETTERS)[..] else { panic!("expected one dead letter") };
    assert_eq!((&*letter.subject, &*letter.payload), ("$DEAD.s.c", &b"m"[..]));
    let told =
        ["Subject", "Deliveries", "Reason"].map(|name| letter.header(&format!("Aether-{name}")));
    assert_eq!((told, world.kept()), (["s.a", "2", "it was refused"].map(Some), vec![]));
}

#[test]
fn delayed_messages_leave_room_for_others() {
    let mut world = World::of_stream(|_| {});
    world.consume("c", |config| config.max_ack_pending = 2).unwrap();
    world.publish("aaaaa");
    let first = world.fetch("c");
    assert_eq!((first.len(), world.status("c").stall), (2, Some(ConsumerStall::Unacked)));
    first.iter().for_each(|delivery| world.ack("c", delivery, Ack::Nak(ms(1000))).unwrap());
    assert_eq!(world.fetched("c"), [3, 4]);
    world.pass(1000);
    assert_eq!(world.fetched("c"), [1, 2]);
}

#[test]
fn interest_keeps_a_message_until_its_last_consumer_is_done_or_gone() {
    let mut world = World::of_stream(|config| config.retention = Retention::Interest);
    world.publish("a");
    world.consume("c", |_| {}).unwrap();
    world
        .consume("d", |config| {
            config.filters = vec!["s.b".into()];
            config.inactive_threshold = Some(ms(9));
        })
        .unwrap();
    world.publish("ab");
    world.fetch("c").iter().for_each(|delivery| world.ack("c", delivery, Ack::Fenced).unwrap());
    assert_eq!(world.kept(), [3]);
    world.pass(9);
    assert_eq!(world.kept(), [0; 0]);
}

#[test]
fn a_work_queue_has_one_consumer_for_a_subject() {
    let mut world = World::of_stream(|config| config.retention = Retention::WorkQueue);
    world.consume("c", |config| config.filters = vec!["s.a".into()]).unwrap();
    let second = world.consume("d", |config| config.filters = vec!["s.*".into()]);
    assert_eq!(second, Err(Rule::WorkQueueOverlap.into()));
}

#[test]
fn limits_remove_the_oldest_or_refuse_the_newest() {
    let mut world = World::of_stream(|config| {
        config.max_per_subject = Some(1);
        config.max_age = Some(ms(9));
    });
    world.publish("aba");
    world.pass(5);
    world.publish("c");
    assert_eq!(world.kept(), [2, 3, 4]);
    world.pass(4);
    assert_eq!(world.kept(), [4]);
    let mut world = World::of_stream(|config| {
        config.max_messages = Some(1);
        config.discard = Discard::New;
    });
    world.publish("a");
    assert_eq!(world.try_publish(NewMessage::new("s.b", "")), Err(Rule::MaxMessages.into()));
}

#[test]
fn a_key_is_compared_set_and_rolled_up() {
    let mut world = World::of_stream(|config| config.allow_rollup = true);
    world.publish("aab");
    let set = |expected| NewMessage {
        expect_last_of: Some(("s.a".into(), expected)),
        rollup: Some(Rollup::Subject),
        ..NewMessage::new("s.a", "")
    };
    assert_eq!(world.try_publish(set(1)), Err(Error::WrongLastSequence(2)));
    assert_eq!((world.try_publish(set(2)), world.kept()), (Ok(4), vec![3, 4]));
}

#[test]
fn a_consumer_misses_nothing_that_came_while_it_was_prepared() {
    let mut world = World::of_stream(|_| {});
    world.publish("aba");
    let config = ConsumerConfig { start: Start::LastPerSubject, ..ConsumerConfig::default() };
    let prepared = world.prepare("s", "c", config).unwrap();
    world.publish("bb");
    world.run(prepared).unwrap();
    assert_eq!((world.status("c").pending, world.fetched("c")), (4, vec![2, 3, 4, 5]));
}

#[test]
fn streams_do_not_overlap() {
    let mut world = World::of_stream(|config| config.subjects = vec!["a.*.c".into()]);
    for (pattern, fits) in [("a.b.c", false), ("*.b.c", false), ("a.>", false), ("a.b", true)] {
        let put = StreamOp::Put(Box::new(StreamConfig::new([pattern])), Mode::Create);
        assert_eq!(world.run(Op::Stream("t".into(), put)).is_ok(), fits, "{pattern}");
    }
}

#[test]
fn a_large_removal_is_spread_over_commands() {
    let mut world = World::of_stream(|config| config.max_age = Some(ms(1)));
    world.apply(vec![Op::Stream("s".into(), StreamOp::Publish(NewMessage::new("s.a", ""))); 5000]);
    world.elapsed += 1;
    world.apply([]);
    assert!((1..5000).contains(&world.kept().len()));
    world.pass(0);
    assert_eq!(world.kept(), [0; 0]);
}

#[test]
fn neither_an_outage_nor_long_work_makes_a_consumer_inactive() {
    let mut world = World::of_stream(|_| {});
    world.consume("c", |config| config.inactive_threshold = Some(ms(5000))).unwrap();
    world.publish("a");
    world.elapsed += DAY;
    world.pass(0);
    let delivery = world.fetch("c").remove(0);
    world.pass(29_000);
    assert_eq!(world.ack("c", &delivery, Ack::Fenced), Ok(()));
}

#[test]
fn acknowledging_all_covers_any_number_even_if_the_last_is_gone() {
    let mut world = World::of_stream(|_| {});
    world
        .consume("c", |config| {
            config.ack = AckPolicy::All;
            config.max_ack_pending = 9999;
        })
        .unwrap();
    world.apply(vec![Op::Stream("s".into(), StreamOp::Publish(NewMessage::new("s.a", ""))); 8900]);
    let fetch = on_consumer("s", "c", ConsumerOp::Fetch { most: 4400, max_bytes: u64::MAX });
    (0..2).for_each(|_| drop(world.apply([fetch.clone()])));
    let last = world.fetch("c").pop().unwrap();
    world.run(Op::Stream("s".into(), StreamOp::Remove(8900))).unwrap();
    world.ack("c", &last, Ack::Done).unwrap();
    world.pass(0);
    assert_eq!(world.status("c").unacked, 0);
}

#[test]
fn an_acknowledgement_for_an_earlier_consumer_of_the_name_is_refused() {
    let mut world = World::of_stream(|_| {});
    world.consume("c", |_| {}).unwrap();
    world.publish("a");
    let delivery = world.fetch("c").remove(0);
    world.run(on_consumer("s", "c", ConsumerOp::Delete)).unwrap();
    world.consume("c", |_| {}).unwrap();
    assert!(matches!(world.ack("c", &delivery, Ack::Done), Err(Error::NotFound(..))));
}

#[test]
fn a_full_broker_accepts_small_replacements() {
    let mut world = World::of_stream(|config| config.max_per_subject = Some(1));
    world.publish("a");
    world.run(Op::SetQuota(1)).unwrap();
    let sizes = [("s.b", 1), ("s.a", 999), ("s.a", 99)];
    let taken =
        sizes.map(|(subject, len)| world.try_publish(NewMessage::new(subject, vec![0; len])));
    assert_eq!(taken, [Err(Error::NoSpace), Err(Error::NoSpace), Ok(2)]);
}

#[test]
fn the_last_delivery_says_that_none_is_pending() {
    let mut world = World::of_stream(|_| {});
    world.publish("abc");
    let filters = vec!["s.a".into(), "s.c".into()];
    world
        .consume("c", |config| {
            config.filters = filters;
            config.start = Start::LastPerSubject;
        })
        .unwrap();
    world.run(Op::Stream("s".into(), StreamOp::Remove(3))).unwrap();
    assert_eq!(world.fetch("c").iter().map(|delivery| delivery.pending).collect::<Vec<_>>(), [0]);
}

#[test]
fn the_filters_of_all_consumers_are_bounded() {
    let mut world = World::of_stream(|_| {});
    let long = |config: &mut ConsumerConfig| {
        config.filters = (0..256).map(|number| format!("{number:02000}")).collect()
    };
    assert_eq!(["a", "b", "c"].map(|name| world.consume(name, long).is_ok()), [true, true, false]);
}
