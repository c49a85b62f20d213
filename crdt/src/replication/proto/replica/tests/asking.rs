//! Many replicas that ask for entries, and how many copies they are sent.

use super::*;

/// Replicas whose timers run, with the keys 1 and up.
#[derive(Default)]
struct Crowd {
    nodes: BTreeMap<PublicKey, Node>,
    now: Time,
    /// The messages in transit: sender, receiver and bytes.
    wire: VecDeque<(PublicKey, PublicKey, Vec<u8>)>,
    copies: usize,
    /// The nodes whose entries never arrive, although they say that they have them.
    withholding: BTreeSet<PublicKey>,
}

impl Crowd {
    /// Adds a replica that is connected to all others.
    fn join(&mut self) -> PublicKey {
        let seed = self.nodes.len() as u8 + 1;
        let node = Node::open(seed, Config::default(), Memory::new(), None);
        let others: Vec<_> = self.nodes.keys().copied().collect();
        self.nodes.insert(peer(seed), node);
        for other in others {
            self.handle(other, Input::Connected { peer: peer(seed), opens: false });
            self.handle(peer(seed), Input::Connected { peer: other, opens: true });
        }
        peer(seed)
    }

    /// Returns twelve replicas that hold five entries of each.
    fn of_twelve() -> Self {
        let mut crowd = Self::default();
        for _ in 0..12 {
            let author = crowd.join();
            (0..5).for_each(|_| crowd.write(author));
            crowd.run(5);
        }
        crowd.copies = 0;
        crowd
    }

    fn handle(&mut self, at: PublicKey, input: Input) {
        let node = self.nodes.get_mut(&at).unwrap();
        let mut outputs = node.handle(self.now, input);
        while !node.unsynced.is_empty() {
            outputs.extend(node.sync(self.now));
        }
        for output in outputs {
            let Output::Send { to, message } = output else { continue };
            let is_entry = matches!(message, Message::Entry { .. });
            if !(is_entry && self.withholding.contains(&at)) {
                self.copies += usize::from(is_entry);
                self.wire.push_back((at, to, message.encode()));
            }
        }
        while let Some((to, notice)) = node.replica.poll_notice() {
            self.wire.push_back((at, to, notice));
        }
    }

    fn write(&mut self, author: PublicKey) {
        self.handle(author, Input::Write { token: 1, draft: draft(1), cites: Vec::new() });
    }

    fn run(&mut self, duration: u64) {
        let until = self.now + seconds(duration);
        loop {
            while let Some((from, to, bytes)) = self.wire.pop_front() {
                self.handle(to, Input::Message { from, bytes });
            }
            let timers = self.nodes.iter();
            let timers =
                timers.filter_map(|(key, node)| Some((node.replica.poll_timeout()?, *key)));
            let Some((at, key)) = timers.min().filter(|(at, _)| *at <= until) else { break };
            self.now = self.now.max(at);
            self.handle(key, Input::Timeout);
        }
        self.now = until;
    }

    fn all_hold(&self, entries: u64) -> bool {
        self.nodes.values().all(|node| node.last() == Position::from_number(entries))
    }
}

#[test]
fn a_new_replica_is_sent_each_entry_once() {
    let mut crowd = Crowd::of_twelve();
    crowd.join();
    crowd.run(60);
    assert!(crowd.all_hold(60));
    assert_eq!(crowd.copies, 60);
}

#[test]
fn each_replica_is_sent_a_write_once() {
    let mut crowd = Crowd::of_twelve();
    crowd.write(peer(3));
    crowd.run(60);
    assert!(crowd.all_hold(61));
    assert_eq!(crowd.copies, 11);
}

#[test]
fn a_write_passes_a_replica_that_isnt_linked_to_its_author_without_delay() {
    let mut crowd = Crowd::of_twelve();
    for other in (3..=12).map(peer) {
        crowd.handle(peer(1), Input::Disconnected { peer: other });
        crowd.handle(other, Input::Disconnected { peer: peer(1) });
    }
    crowd.run(5);
    crowd.write(peer(1));
    crowd.run(0);
    assert!(crowd.all_hold(61));
    assert_eq!(crowd.copies, 11);
}

#[test]
fn peers_that_announce_entries_and_send_none_are_passed_over() {
    for honest in 1..=12 {
        let mut crowd = Crowd::of_twelve();
        crowd.withholding = (1..=12).filter(|seed| *seed != honest).map(peer).collect();
        crowd.join();
        crowd.run(300);
        assert!(crowd.all_hold(60), "only {honest} sends");
    }
}
