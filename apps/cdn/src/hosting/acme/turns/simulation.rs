//! Edges, a network and a CA in virtual time. `AETHER_SEEDS` sets the number of seeds.

use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

use super::*;
use crate::edge::HOST_TIMEOUT;

const STEP: Duration = Duration::from_millis(250);
const LIFE: Duration = Duration::from_secs(1200);
const EPOCH: Duration = Duration::from_secs(1_800_000_000);

struct Edge {
    turn: Turn,
    started: Duration,
    /// How many seconds the edge's date is ahead, until it has talked to the CA.
    skew: i64,
    is_up: bool,
    reaches_authority: bool,
    /// Counts rounds and lives, so that late replies are dropped.
    round: u64,
    /// The running round: its deadline, the replies awaited, and those received.
    awaited: Option<(Duration, usize, usize)>,
    order_ends: Option<Duration>,
}

enum Message {
    Ask(Note),
    Answer(Note, Option<Issue>),
}

/// A message with its time of arrival, its sender and receiver, and the asker's round.
type Flight = (Duration, [usize; 2], u64, Message);

struct Site {
    random: ChaCha8Rng,
    time: Duration,
    edges: Vec<Edge>,
    /// The number of wiped edges, which the others still know of.
    gone: usize,
    cuts: BTreeSet<[usize; 2]>,
    flights: Vec<Flight>,
    /// If set, the CA refuses all orders, with this `Retry-After`.
    refusal: Option<Duration>,
    /// When the CA got each order.
    orders: Vec<Duration>,
}

impl Site {
    fn new(seed: u64, sizes: Range<u64>) -> Self {
        let mut site = Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            time: Duration::ZERO,
            edges: Vec::new(),
            gone: 0,
            cuts: BTreeSet::new(),
            flights: Vec::new(),
            refusal: None,
            orders: Vec::new(),
        };
        for _ in 0..site.draw(sizes) {
            site.join();
        }
        site
    }

    fn draw(&mut self, range: Range<u64>) -> u64 {
        range.start + self.random.next_u64() % (range.end - range.start)
    }

    fn any_edge(&mut self) -> usize {
        self.draw(0..self.edges.len() as u64) as usize
    }

    fn join(&mut self) -> usize {
        self.edges.push(Edge {
            turn: Turn::new(self.random.next_u64(), None, Backoff::default()),
            started: self.time,
            skew: 0,
            is_up: true,
            reaches_authority: true,
            round: 0,
            awaited: None,
            order_ends: None,
        });
        self.edges.len() - 1
    }

    fn restart(&mut self, index: usize, is_wiped: bool) {
        let before = self.now(index);
        let after = Now { uptime: Duration::ZERO, ..before };
        let edge = &mut self.edges[index];
        let stored = edge.turn.held.map(|held| (held, edge.turn.is_issuer));
        let backoff = Backoff::restore(after, edge.turn.backoff.store(before));
        edge.turn = match is_wiped {
            true => Turn::new(self.random.next_u64(), None, Backoff::default()),
            false => Turn::new(self.random.next_u64(), stored, backoff),
        };
        self.gone += usize::from(is_wiped);
        edge.started = self.time;
        edge.is_up = true;
        edge.round += 1;
        edge.awaited = None;
        edge.order_ends = None;
    }

    fn isolate(&mut self, index: usize) {
        for other in 0..self.edges.len() {
            self.cuts.extend([[index, other], [other, index]]);
        }
    }

    fn date(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + EPOCH + self.time
    }

    fn now(&self, index: usize) -> Now {
        let edge = &self.edges[index];
        let skew = Duration::from_secs(edge.skew.unsigned_abs());
        let date = if edge.skew < 0 { self.date() - skew } else { self.date() + skew };
        Now { uptime: self.time - edge.started, date }
    }

    fn is_linked(&self, [from, to]: [usize; 2]) -> bool {
        self.edges[to].is_up && !self.cuts.contains(&[from, to])
    }

    fn send(&mut self, link: [usize; 2], round: u64, message: Message) {
        let arrival = self.time + STEP * self.draw(0..4) as u32;
        self.flights.push((arrival, link, round, message));
    }

    fn deliver(&mut self, (_, [from, to], round, message): Flight) {
        let now = self.now(to);
        let edge = &mut self.edges[to];
        match (message, &mut edge.awaited) {
            (Message::Ask(note), _) => {
                let offer = edge.turn.held.filter(|_| edge.turn.should_offer(&note));
                let reply = edge.turn.on_ask(now, &note);
                self.send([to, from], round, Message::Answer(reply, offer));
            }
            (Message::Answer(note, offer), Some((_, _, received))) if round == edge.round => {
                *received += 1;
                offer.into_iter().for_each(|issue| _ = edge.turn.on_offer(now, issue));
                edge.turn.on_answer(now, &note);
            }
            (Message::Answer(..), _) => {}
        }
    }

    fn begin_order(&mut self, index: usize) {
        let now = self.now(index);
        let ends = self.time + STEP * self.draw(1..60) as u32;
        let edge = &mut self.edges[index];
        if !edge.reaches_authority {
            edge.turn.on_outcome(now, Outcome::Unreachable(String::new()));
        } else if std::mem::take(&mut edge.skew) != 0 {
            edge.turn.on_outcome(now, Outcome::Postponed);
        } else {
            edge.order_ends = Some(ends);
            self.orders.push(self.time);
        }
    }

    fn work(&mut self, index: usize) {
        let now = self.now(index);
        if self.edges[index].order_ends.take_if(|ends| *ends <= self.time).is_some() {
            let issue = Issue { start: now.date, end: now.date + LIFE, serial: self.draw(0..999) };
            let refused =
                |wait| Failure { error: String::new(), imposed: Some(wait), by_http: true };
            let outcome = self.refusal.map(refused).map_or(Outcome::Issued(issue), Outcome::Failed);
            self.edges[index].turn.on_outcome(now, outcome);
        }
        let known = self.edges.len() + self.gone;
        let edge = &mut self.edges[index];
        let is_over = |(deadline, awaited, received): &mut (Duration, usize, usize)| {
            *deadline <= self.time || awaited == received
        };
        if let Some((_, awaited, received)) = edge.awaited.take_if(is_over) {
            let is_any_slow = received < awaited;
            if edge.turn.end_round(now, Attendance { present: 1 + received, known, is_any_slow }) {
                self.begin_order(index);
            }
        } else if edge.turn.wants_round(now, true).is_some() {
            let note = edge.turn.start_round(now, true);
            edge.round += 1;
            let round = edge.round;
            let others = (0..self.edges.len()).filter(|other| *other != index);
            let others: Vec<_> = others.filter(|other| self.is_linked([index, *other])).collect();
            self.edges[index].awaited = Some((self.time + HOST_TIMEOUT, others.len(), 0));
            for other in others {
                self.send([index, other], round, Message::Ask(note.clone()));
            }
        }
    }

    fn step(&mut self) {
        self.time += STEP;
        let arrived: Vec<_> = self.flights.extract_if(.., |flight| flight.0 <= self.time).collect();
        for flight in arrived {
            if self.is_linked(flight.1) {
                self.deliver(flight);
            }
        }
        for index in 0..self.edges.len() {
            if self.edges[index].is_up {
                self.work(index);
            }
        }
    }

    fn run(&mut self, seconds: u64) {
        (0..4 * seconds).for_each(|_| self.step());
    }

    fn is_served(&self) -> bool {
        let has_one = |edge: &Edge| edge.turn.held.is_some_and(|held| self.date() < held.end);
        self.edges.iter().filter(|edge| edge.is_up).all(has_one)
    }

    #[track_caller]
    fn until(&mut self, seconds: u64, condition: impl Fn(&Self) -> bool) {
        let deadline = self.time + Duration::from_secs(seconds);
        while !condition(self) {
            assert!(self.time < deadline, "not within {seconds} s; orders: {:?}", self.orders);
            self.step();
        }
    }

    #[track_caller]
    fn stays_served(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.run(1);
            assert!(self.is_served(), "expired at {:?}; orders: {:?}", self.time, self.orders);
        }
    }
}

fn each_seed(sizes: Range<u64>, test: impl Fn(&mut Site)) {
    let usual = aether_checks::size(6, 20);
    let seeds = std::env::var("AETHER_SEEDS").map_or(usual, |count| count.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        test(&mut Site::new(seed, sizes.clone()));
    }
}

#[test]
fn edges_that_start_or_join_at_once_cost_one_order_and_a_renewal_one() {
    each_seed(1..11, |site| {
        site.until(30, Site::is_served);
        (0..5).for_each(|_| _ = site.join());
        site.until(3, Site::is_served);
        assert_eq!(site.orders.len(), 1);
        site.stays_served(900);
        assert_eq!(site.orders.len(), 2);
    });
}

#[test]
fn edges_that_reach_each_other_only_through_a_third_cost_one_order() {
    each_seed(3..8, |site| {
        for _ in 0..6 {
            let [one, other] = [(); 2].map(|()| site.any_edge().max(1));
            site.cuts.extend([[one, other], [other, one]]);
        }
        site.edges[0].reaches_authority = false;
        site.until(200, Site::is_served);
        assert_eq!(site.orders.len(), 1);
    });
}

#[test]
fn another_edge_takes_over_from_one_that_dies_or_is_wiped() {
    each_seed(2..6, |site| {
        site.until(30, |site| site.orders.len() == 1);
        let index = site.edges.iter().position(|edge| edge.order_ends.is_some()).unwrap();
        match site.draw(0..3) {
            0 => site.edges[index].is_up = false,
            how => site.restart(index, how == 1),
        }
        site.until(45, Site::is_served);
        assert_eq!(site.orders.len(), 2);
    });
}

#[test]
fn one_edge_that_reaches_the_authority_is_enough() {
    each_seed(2..6, |site| {
        for (generation, seconds) in [(1, 45), (2, 800)] {
            let able = site.any_edge();
            for (index, edge) in site.edges.iter_mut().enumerate() {
                edge.reaches_authority = index == able;
            }
            site.until(seconds, |site| site.orders.len() == generation);
            site.run(20);
            assert!(site.is_served());
        }
    });
}

#[test]
fn a_wrong_clock_causes_no_order_and_prevents_none() {
    each_seed(2..6, |site| {
        site.until(30, Site::is_served);
        let index = site.any_edge();
        site.edges[index].skew = [700, 86_400, -86_400][site.draw(0..3) as usize];
        site.run(500);
        assert_eq!(site.orders.len(), 1);
        site.run(400);
        assert_eq!(site.orders.len(), 2);
    });
}

#[test]
fn backoff_and_retry_after_hold_for_the_whole_site() {
    each_seed(2..11, |site| {
        let imposed = Duration::from_secs(site.draw(0..2) * 200);
        site.refusal = Some(imposed);
        site.run(40);
        site.until(60, |site| site.edges.iter().all(|edge| edge.order_ends.is_none()));
        site.run(4);
        // The record outlives the edge that failed.
        let index = site.edges.iter().position(|edge| edge.turn.own_failures > 0).unwrap();
        site.restart(index, true);
        site.run(500);
        assert!(site.orders.len() >= 3, "{:?}", site.orders);
        for (pair, backoff) in site.orders.windows(2).zip([15, 60, 240, 960]) {
            assert!(pair[1] - pair[0] >= imposed.max(backoff * SECOND), "{:?}", site.orders);
        }
        site.refusal = None;
        site.run(20);
        let index = site.any_edge();
        site.edges[index].turn.retry_now();
        site.until(imposed.as_secs() + 45, Site::is_served);
    });
}

#[test]
fn an_edge_that_is_cut_off_waits_but_not_until_its_certificate_expires() {
    each_seed(3..6, |site| {
        site.until(30, Site::is_served);
        let joiner = site.join();
        site.isolate(joiner);
        site.run(55);
        site.cuts.clear();
        site.until(5, Site::is_served);
        assert_eq!(site.orders.len(), 1);

        let index = site.any_edge();
        site.isolate(index);
        site.stays_served(720 - site.time.as_secs());
        assert_eq!(site.orders.len(), 2, "only the majority has renewed");
        site.stays_served(600);
    });
}

#[test]
fn a_new_edge_that_has_not_heard_the_only_other_waits_for_it() {
    each_seed(1..2, |site| {
        site.until(30, Site::is_served);
        let joiner = site.join();
        site.isolate(joiner);
        site.run(55);
        assert_eq!(site.orders.len(), 1);
        site.until(90, Site::is_served);
    });
}

#[test]
fn after_any_faults_all_edges_share_one_certificate_again() {
    each_seed(1..6, |site| {
        for _ in 0..20 {
            let index = site.any_edge();
            match site.draw(0..8) {
                0 => site.edges[index].is_up = false,
                how @ (1 | 2) => site.restart(index, how == 1),
                3 => site.isolate(index),
                4 => site.cuts.clear(),
                5 => site.edges[index].reaches_authority ^= true,
                6 => site.edges[index].skew = site.draw(0..2) as i64 * 9000,
                _ => site.refusal = site.refusal.xor(Some(Duration::ZERO)),
            }
            let seconds = site.draw(1..60);
            site.run(seconds);
        }
        site.cuts.clear();
        site.refusal = None;
        for index in 0..site.edges.len() {
            site.edges[index].reaches_authority = true;
            if !site.edges[index].is_up {
                site.restart(index, false);
            }
        }
        site.until(1200, |site| {
            site.is_served()
                && site.edges.iter().all(|edge| edge.turn.held == site.edges[0].turn.held)
        });
    });
}
