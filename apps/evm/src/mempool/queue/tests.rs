use alloy_consensus::{SignableTransaction as _, TxLegacy};
use alloy_primitives::{Signature, keccak256};
use proptest::{collection::vec, prelude::*};

use super::*;

const GAS: u64 = 21_000;

fn transaction(sender: u8, nonce: u64, gas_price: u128) -> Arc<Transaction> {
    let unsigned = TxLegacy { nonce, gas_price, gas_limit: GAS, ..TxLegacy::default() };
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
    assert!(outbids(&transaction(1, 0, 0), &transaction(1, 0, 0)));
}

#[test]
fn transactions_behind_a_gap_are_bounded_and_expire() {
    let mut queue = Queue::default();
    for nonce in 1..=1024 {
        queue.insert(transaction(1, nonce, 1), 0, 0).unwrap();
    }
    assert_eq!(queue.insert(transaction(1, 1025, 1), 0, 0).unwrap_err(), Refusal::PoolFull);
    queue.insert(transaction(2, 0, 1), 0, 0).unwrap();
    assert_eq!(queue.expire_gapped(GAPPED_LIFETIME - 1), [Address::repeat_byte(1)]);
    assert_eq!(queue.counts(), (1, 1024));
    queue.expire_gapped(GAPPED_LIFETIME);
    assert_eq!(queue.counts(), (1, 0));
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
            prop_assert_eq!(queue.bytes, 100 * content.len());
        }
    }
}
