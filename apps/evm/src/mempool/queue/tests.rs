use aether_consensus::sharing::nonces::TAKEOVER_TICKS;
use alloy_consensus::{SignableTransaction as _, TxLegacy};
use alloy_primitives::{Signature, keccak256};
use proptest::{collection::vec, prelude::*};

use super::*;

const GAS: u64 = 21_000;

fn transaction(sender: u8, nonce: u64, gas_price: u128) -> Arc<Transaction> {
    with_limit(sender, nonce, gas_price, GAS)
}

fn with_limit(sender: u8, nonce: u64, gas_price: u128, gas_limit: u64) -> Arc<Transaction> {
    let unsigned = TxLegacy { nonce, gas_price, gas_limit, ..TxLegacy::default() };
    Arc::new(Transaction {
        raw: vec![0; 100].into(),
        hash: keccak256(format!("{sender} {nonce} {gas_price}")),
        sender: Address::repeat_byte(sender),
        envelope: unsigned.into_signed(Signature::test_signature()).into(),
    })
}

fn wave(queue: &Queue, count: u64) -> Vec<(u8, u64)> {
    let wave = queue.wave(count * GAS);
    wave.iter().map(|sent| (sent.sender[0], sent.envelope.nonce())).collect()
}

#[test]
fn waves_follow_arrival_and_nonces_and_stop_at_gaps_and_the_gas_limit() {
    let mut queue = Queue::default();
    for (sender, nonce) in [(1, 1), (2, 0), (1, 0), (1, 3), (2, 1)] {
        queue.insert(transaction(sender, nonce, 10), 0, 0).unwrap();
    }
    assert_eq!(wave(&queue, 9), [(2, 0), (1, 0), (1, 1), (2, 1)]);
    assert_eq!(wave(&queue, 2), [(2, 0), (1, 0)]);
    assert_eq!(queue.counts(), (4, 1));
    assert_eq!(queue.next_nonce(&Address::repeat_byte(1)), Some(2));
    queue.advance(Address::repeat_byte(1), 3);
    assert_eq!(wave(&queue, 9), [(2, 0), (1, 3), (2, 1)]);
}

#[test]
fn a_replacement_pays_a_tenth_more_and_loses_to_an_original_that_was_sent() {
    let mut queue = Queue::default();
    queue.insert(transaction(1, 0, 100), 0, 0).unwrap();
    assert_eq!(queue.insert(transaction(1, 0, 100), 0, 0).unwrap_err(), Refusal::AlreadyKnown);
    assert_eq!(queue.insert(transaction(1, 0, 109), 0, 0).unwrap_err(), Refusal::Underpriced);
    let mut replacement = queue.insert(transaction(1, 0, 110), 0, 0).unwrap();
    queue.settle(&transaction(1, 0, 100), Ok(()));
    assert_eq!(replacement.try_recv().unwrap(), Err(Refusal::NonceTooLow { next: 1, nonce: 0 }));
    assert_eq!(queue.counts(), (0, 0));
    let priced =
        |price| Queued { transaction: transaction(1, 0, price), is_sent: false, waiter: None };
    assert!(!priced(0).outbids(&priced(0)));
    assert!(priced(1).outbids(&priced(0)));
}

#[test]
fn transactions_behind_a_gap_are_bounded_and_expire() {
    let mut queue = Queue::default();
    for nonce in 1..=1024 {
        queue.insert(transaction(1, nonce, 1), 0, 0).unwrap();
    }
    assert_eq!(queue.insert(transaction(1, 1025, 1), 0, 0).unwrap_err(), Refusal::PoolFull);
    queue.insert(transaction(2, 0, 1), 0, 0).unwrap();
    let lifetime = u64::try_from(GAPPED_LIFETIME.as_millis()).unwrap();
    queue.expire_gapped(lifetime - 1);
    assert_eq!(queue.counts(), (1, 1024));
    queue.expire_gapped(lifetime);
    assert_eq!(queue.counts(), (1, 0));
}

#[test]
fn waves_fill_by_the_gas_that_is_used() {
    let mut queue = Queue::default();
    for nonce in 0..200 {
        queue.insert(with_limit(1, nonce, 1, 30 * GAS), 0, 0).unwrap();
    }
    assert_eq!(wave(&queue, 100).len(), 71, "the last limit must fit");
    assert_eq!(wave(&queue, 29).len(), 1);
    queue.fills_by_use = true;
    assert_eq!(wave(&queue, 100).len(), 100);
    queue.typical_gas = 10 * GAS;
    assert_eq!(wave(&queue, 100).len(), 10);
}

#[test]
fn no_sender_waits_for_the_backlog_or_the_wave_of_another() {
    let mut queue = Queue::default();
    for (sender, nonce) in [(1, 0), (1, 1), (1, 2), (2, 0)] {
        queue.insert(transaction(sender, nonce, 1), 0, 0).unwrap();
    }
    assert_eq!(wave(&queue, 2), [(1, 0), (2, 0)]);
    queue.on_sent(&queue.wave(GAS));
    assert_eq!(wave(&queue, 9), [(2, 0)]);
    queue.settle(&transaction(1, 0, 1), Err(Refusal::BlockFull));
    assert_eq!(wave(&queue, 9).len(), 4);
}

#[test]
fn the_node_with_the_next_nonce_sends_the_run_until_others_take_over() {
    let mut queue = Queue::default();
    queue.insert(transaction(1, 0, 1), 0, 0).unwrap();
    for (sender, nonce) in [(1, 1), (2, 0), (2, 1)] {
        queue.add(&transaction(sender, nonce, 1), 0, 0, Source::Peer).unwrap();
    }
    for tick in 1..=TAKEOVER_TICKS {
        assert_eq!(wave(&queue, 9), [(1, 0), (1, 1)]);
        assert_eq!(queue.on_tick(false).len(), usize::from(tick == TAKEOVER_TICKS));
    }
    assert_eq!(wave(&queue, 9).len(), 4);
}

#[test]
fn a_slow_block_delays_the_takeover() {
    let mut queue = Queue::default();
    queue.add(&transaction(1, 0, 1), 0, 0, Source::Peer).unwrap();
    for _ in 0..waves::BUSY_TAKEOVER_TICKS {
        assert!(wave(&queue, 9).is_empty());
        queue.on_tick(true);
    }
    assert_eq!(wave(&queue, 9), [(1, 0)]);
}

#[test]
fn only_the_arbiter_decides_a_tie() {
    for (source, least) in [(Source::Client, 110), (Source::Peer, 110), (Source::Arbiter, 91)] {
        for price in (80..120).filter(|price| *price != 100) {
            let mut queue = Queue::default();
            queue.insert(transaction(1, 1, 100), 0, 0).unwrap();
            assert_eq!(queue.add(&transaction(1, 1, price), 0, 0, source).is_ok(), price >= least);
        }
    }
}

#[test]
fn a_transaction_on_its_way_gets_the_answer_of_the_group() {
    for is_replaced in [false, true] {
        let mut queue = Queue::default();
        let mut outcome = queue.insert(transaction(1, 0, 1), 0, 0).unwrap();
        queue.on_sent(&queue.wave(GAS));
        if is_replaced {
            queue.insert(transaction(1, 0, 2), 0, 0).unwrap();
        }
        queue.advance(Address::repeat_byte(1), 1);
        queue.settle(&transaction(1, 0, 1), Ok(()));
        assert_eq!(outcome.try_recv().unwrap(), Ok(()));
        assert!(queue.departed.is_empty());
    }
}

#[test]
fn other_nodes_leave_room_for_clients() {
    let mut queue = Queue::default();
    for sender in 1..=4 {
        for nonce in 1..=1024 {
            let added = queue.add(&transaction(sender, nonce, 1), 0, 0, Source::Arbiter);
            assert_eq!(added.is_ok(), sender < 4);
        }
    }
    queue.insert(transaction(5, 1, 1), 0, 0).unwrap();
}

proptest! {
    #[test]
    fn the_counts_match_the_content(steps in vec((0..5_u8, 0..3_u8, 0..8_u64, 1..4_u128), 0..80)) {
        let mut queue = Queue::default();
        for (step, sender, nonce, price) in steps {
            let sent = transaction(sender, nonce, price);
            match step {
                0 | 1 => drop(queue.insert(sent, nonce / 3, 0)),
                2 => queue.settle(&sent, Ok(())),
                3 => queue.settle(&sent, Err(Refusal::invalid("no"))),
                _ => queue.advance(sent.sender, nonce),
            }
            let content = queue.content();
            let ready = content.iter().filter(|(_, is_ready)| *is_ready).count();
            prop_assert_eq!(queue.counts(), (ready, content.len() - ready));
            prop_assert_eq!(queue.wave(100 * GAS).len(), ready);
            prop_assert_eq!(queue.census(0).bytes, 100 * queue.by_hash.len());
        }
    }
}
