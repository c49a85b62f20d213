use proptest::{collection::vec, prelude::*};

use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bid {
    sender: u8,
    nonce: u64,
    fee: usize,
}

impl Nonced for Bid {
    type Sender = u8;

    fn sender(&self) -> u8 {
        self.sender
    }

    fn nonce(&self) -> u64 {
        self.nonce
    }

    fn size(&self) -> usize {
        self.fee
    }

    fn outbids(&self, rival: &Self) -> bool {
        self.fee >= rival.fee + 10
    }
}

fn queue(source: Source, nonces: &[u64]) -> NonceQueue<Bid> {
    let mut queue = NonceQueue::default();
    for &nonce in nonces {
        queue.add(Bid { sender: 1, nonce, fee: 100 }, 0, source, Duration::from_secs(nonce));
    }
    queue
}

#[test]
fn only_the_arbiter_decides_a_tie() {
    let queue = queue(Source::Client, &[0]);
    for (source, least) in [(Source::Client, 110), (Source::Peer, 110), (Source::Arbiter, 91)] {
        for fee in 80..120 {
            let checked = queue.check(&Bid { sender: 1, nonce: 0, fee }, 0, source);
            assert_eq!(checked.is_ok(), fee >= least, "{source:?} {fee}");
        }
    }
}

#[test]
fn a_used_nonce_is_refused() {
    let mut queue = queue(Source::Client, &[0, 1, 2]);
    assert_eq!(queue.advance(&1, 2).len(), 2);
    for (sender, next) in [(1, 0), (2, 2)] {
        let checked = queue.check(&Bid { sender, nonce: 1, fee: 1 }, next, Source::Arbiter);
        assert_eq!(checked, Err(Conflict::Used { next: 2 }));
    }
}

#[test]
fn ready_entries_are_taken_over_after_ticks_without_progress() {
    let mut queue = queue(Source::Peer, &[0, 1, 2, 4]);
    queue.on_tick(TAKEOVER_TICKS);
    queue.advance(&1, 1);
    for tick in 1..=TAKEOVER_TICKS + 1 {
        assert_eq!(queue.on_tick(TAKEOVER_TICKS).len(), usize::from(tick == TAKEOVER_TICKS));
    }
    assert_eq!(Vec::from_iter(queue.entries().map(|entry| entry.is_ours)), [true, true, false]);
}

#[test]
fn gapped_entries_have_no_age() {
    let now = Duration::from_secs(9);
    assert_eq!(queue(Source::Peer, &[2]).census(now).oldest, Duration::ZERO);
    assert_eq!(queue(Source::Peer, &[0, 2]).census(now).oldest, now);
}

proptest! {
    #[test]
    fn the_totals_match_the_entries(steps in vec((0..7_u8, 0..3_u8, 0..8_u64, 1..40_u8), 0..80)) {
        let mut queue = NonceQueue::default();
        for (step, sender, nonce, fee) in steps {
            let bid = Bid { sender, nonce, fee: fee.into() };
            match step {
                0..3 if queue.check(&bid, nonce / 3, Source::Peer).is_ok() => {
                    queue.add(bid, nonce / 3, Source::Peer, Duration::ZERO);
                }
                3 => queue.rewind(&sender, nonce),
                4 => _ = queue.advance(&sender, nonce),
                5 => _ = queue.remove(&sender, nonce),
                _ => _ = queue.expire(|old, _| old.fee == bid.fee),
            }
            let mut counted = Census::default();
            for entry in queue.entries() {
                let next = queue.accounts()[&entry.sender].next();
                prop_assert!(entry.nonce >= next);
                let is_ready = (next..entry.nonce).all(|at| queue.get(&entry.sender, at).is_some());
                counted.ready += usize::from(is_ready);
                counted.gapped += usize::from(!is_ready);
                counted.bytes += entry.fee;
            }
            prop_assert_eq!(queue.totals(), counted);
            prop_assert!(queue.accounts().values().all(|account| !account.entries().is_empty()));
        }
    }
}
