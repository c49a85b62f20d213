//! Rules 3 and 6 together: a reader that returns after a long time gets all cached messages.

use super::*;

const MINUTE: u64 = 60_000;

/// A reader that was offline while its only neighbour, the author, wrote one message a second.
struct Reconnect {
    reader: Fixture,
    author: Inbox,
    /// Number of messages that the author has written.
    written: u64,
}

impl Reconnect {
    /// Simulates an absence of `minutes` from an author that caches `max_recent` bytes.
    fn after(minutes: u64, max_recent: usize) -> Self {
        let config = Config { max_recent, ..Config::default() };
        let mut author = Inbox::new(config, peer(AUTHOR), INCARNATION, 8);
        let reader = Fixture::new(Config::default());
        author.handle(reader.now, Input::Subscribe { topic: topic(), wall: WALL });
        let mut this = Self { reader, author, written: 0 };
        let heard = this.write();
        this.reader.gossip(AUTHOR, &heard);
        for _ in 0..minutes * 60 {
            this.reader.pass_ms(1000);
            this.reader.wall += 1000;
            this.write();
        }
        this.reader.outputs.clear();
        while this.author.poll_output().is_some() {}
        this
    }

    /// Publishes one more message, which no peer receives.
    fn write(&mut self) -> Envelope {
        self.written += 1;
        let envelope = sealed_at(self.written, self.reader.wall);
        let published = Input::Published { topic: topic(), envelope: envelope.clone() };
        self.author.handle(self.reader.now, published);
        envelope
    }

    /// Connects both nodes and exchanges frames for `wait`.
    fn connect(&mut self, wait: Duration) {
        self.reader.neighbour(AUTHOR);
        self.author.handle(self.reader.now, Input::Neighbour { topic: topic(), peer: peer(ME) });
        let end = self.reader.now + wait;
        while self.reader.now < end {
            self.exchange();
            self.reader.pass_ms(5);
        }
    }

    fn exchange(&mut self) {
        for (_, numbers) in self.reader.wants() {
            self.author
                .handle(self.reader.now, Input::Want { from: peer(ME), want: want(numbers) });
        }
        while let Some(output) = self.author.poll_output() {
            let (from, wall) = (peer(AUTHOR), self.reader.wall);
            match output {
                Output::Send { frame: Frame::Tips(tips), .. } => {
                    self.reader.handle(Input::Tips { from, tips });
                }
                Output::Send { frame: Frame::Have(have), .. } => {
                    self.reader.handle(Input::Have { from, have, wall });
                }
                _ => {}
            }
        }
    }
}

#[test]
fn all_that_is_held_arrives_however_long_the_reader_was_away() {
    let mut back = Reconnect::after(30, usize::MAX);
    // The author has stopped publishing, so only the positions that it sends to a new neighbour can
    // trigger repair.
    back.connect(Duration::from_secs(4));
    let expected: Vec<(u64, u64)> = (1..=back.written).map(|number| (number, 0)).collect();
    assert_eq!(back.reader.delivered(), expected[1..]);
    assert_eq!(back.reader.inbox.stats().missed, 0);
}

#[test]
fn only_what_nobody_holds_is_reported_as_missed() {
    let size = envelope(AUTHOR, 1).bytes().len();
    let mut back = Reconnect::after(13, 500 * size);
    let live = back.write();
    back.reader.gossip(AUTHOR, &live);
    back.connect(Duration::from_secs(8));
    let (first, last) = (back.written - 499, back.written);
    let delivered = back.reader.delivered();
    assert_eq!(delivered.first(), Some(&(first, first - 2)), "one was heard before");
    assert_eq!(delivered[1..], (first + 1..=last).map(|number| (number, 0)).collect::<Vec<_>>());
    assert_eq!(back.reader.inbox.stats().missed, first - 2);
}

#[test]
fn a_full_question_for_what_is_gone_is_answered_with_the_first_that_is_left() {
    let size = envelope(AUTHOR, 1).bytes().len();
    let mut fixture =
        Fixture::with_neighbours(Config { max_recent: 10 * size, ..Config::default() });
    for envelope in envelopes(AUTHOR, 1..=100) {
        fixture.gossip(ALICE, &envelope);
    }
    fixture.handle(Input::Want { from: peer(BOB), want: want(1..=64) });
    let frame = |envelope: Envelope| {
        Frame::Have(Have { topic: topic(), envelopes: vec![envelope.bytes().to_vec()] })
    };
    assert_eq!(fixture.served(), [(peer(BOB), frame(envelope(AUTHOR, 91)))]);
    // A request below the maximum size implies that the peer has the later envelopes, so nothing is
    // sent.
    fixture.handle(Input::Want { from: peer(BOB), want: want(1..=63) });
    assert_eq!(fixture.served(), []);
}

#[test]
fn a_replay_of_a_stream_that_is_not_known_stays_stale() {
    let mut fixture = Fixture::with_neighbours(Config::default());
    fixture.gossip(ALICE, &sealed_at(1, WALL - 11 * MINUTE));
    fixture.have(ALICE, &[sealed_at(2, WALL - 11 * MINUTE)]);
    assert_eq!((fixture.delivered(), fixture.inbox.stats().stale), (vec![], 2));
    // Once the author's stream is known, the sequence number alone decides whether an envelope is
    // new.
    fixture.gossip(ALICE, &sealed_at(3, WALL));
    fixture.gossip(ALICE, &sealed_at(4, WALL - 11 * MINUTE));
    fixture.have(ALICE, &[sealed_at(1, WALL), sealed_at(2, WALL)]);
    assert_eq!(fixture.delivered(), [(1, 0), (2, 0), (3, 0), (4, 0)]);
}
