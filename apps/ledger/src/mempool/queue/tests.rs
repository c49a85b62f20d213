use aether_core::{Hash, SecretKey};
use aether_ledger_client::Signers;
use aether_light::GroupId;
use proptest::{collection::vec, prelude::*};

use super::*;

/// The arrival time of all transactions.
const NOW: Duration = Duration::from_millis(100);

const BOUNDS: Bounds = Bounds { count: 6, bytes: 1 << 20, each: 4, patience: Duration::ZERO };

fn entry(account: u8, nonce: u64, fee: u64) -> Verified {
    let chain = GroupId::from_hash(Hash::from_bytes([7; 32]));
    let signers = Signers::one(SecretKey::from_bytes([account; 32]).public());
    let mut transaction = Transaction::new(&chain, signers, nonce, &()).unwrap();
    transaction.fee = fee;
    Verified::new(transaction.id(&chain), transaction)
}

impl Queue {
    /// Adds a client's transaction, whose account has used no nonce.
    fn offer(&mut self, new: Verified) -> Result<Vec<Entry>, MempoolError> {
        self.add(new, 0, Source::Client, NOW)
    }
}

/// Returns a queue with these transactions, from accounts that have used no nonce.
fn waiting(entries: impl IntoIterator<Item = (u8, u64, u64)>) -> Queue {
    let mut queue = Queue::new(BOUNDS);
    for (account, nonce, fee) in entries {
        assert_eq!(queue.offer(entry(account, nonce, fee)), Ok(vec![]));
    }
    queue
}

fn fees(queue: &mut Queue) -> Vec<u64> {
    let taken = std::iter::from_fn(|| queue.take(usize::MAX));
    taken.map(|entry| entry.transaction.fee).collect()
}

#[test]
fn who_pays_most_goes_first_and_accounts_keep_their_order() {
    let mut queue = waiting([(1, 0, 10), (1, 1, 900), (2, 0, 500), (3, 0, 10), (4, 1, 999)]);
    assert_eq!(fees(&mut queue), [500, 10, 900, 10], "one of the fourth is missing");
    assert_eq!(queue.take(usize::MAX), None);
}

#[test]
fn what_is_too_long_for_now_waits() {
    let mut queue = waiting([(1, 0, 1)]);
    assert_eq!(queue.take(entry(1, 0, 1).len - 1), None);
    assert!(queue.take(entry(1, 0, 1).len).is_some());
}

#[test]
fn a_place_is_taken_for_a_tenth_more() {
    let mut queue = waiting([(1, 0, 100), (1, 1, 100)]);
    let taken = Err(MempoolError::Taken { nonce: 0, fee: 100 });
    assert_eq!(queue.offer(entry(1, 0, 109)), taken);
    let replaced = queue.offer(entry(1, 0, 111)).unwrap();
    assert_eq!(Vec::from_iter(replaced.into_iter().map(|old| old.item)), [entry(1, 0, 100)]);
    assert_eq!(fees(&mut queue), [111, 100]);
    assert_eq!(queue.offer(entry(1, 1, 1000)), Err(MempoolError::Going { nonce: 1 }));
}

#[test]
fn a_full_queue_evicts_the_cheapest_without_dependents() {
    let mut queue =
        waiting([(1, 0, 5), (1, 1, 20), (2, 0, 10), (3, 0, 30), (3, 1, 30), (4, 0, 40)]);
    assert_eq!(
        queue.offer(entry(5, 0, 10)),
        Err(MempoolError::Full),
        "it pays no more than others"
    );
    let left = queue.offer(entry(5, 0, 50)).unwrap();
    assert_eq!(left.iter().map(|entry| entry.transaction.fee).collect::<Vec<_>>(), [10]);
    assert_eq!(
        queue.offer(entry(1, 2, 60)),
        Err(MempoolError::Full),
        "its own account's come before it"
    );
    let left = queue.offer(entry(6, 0, 60)).unwrap();
    assert_eq!(left[0].transaction.fee, 20, "not the first of that account");
    assert_eq!(fees(&mut queue), [60, 50, 40, 30, 30, 5]);
}

#[test]
fn a_fee_bump_in_a_full_queue_evicts_only_its_rival() {
    let by_bytes = Bounds { bytes: 2 * entry(1, 0, 100).len, ..BOUNDS };
    for bounds in [Bounds { count: 2, ..BOUNDS }, by_bytes] {
        for other in [50, 110] {
            let mut queue = Queue { bounds, ..waiting([(1, 0, 100), (2, 0, other)]) };
            assert_eq!(queue.offer(entry(1, 0, 120)).map(|left| left.len()), Ok(1));
            assert_eq!(fees(&mut queue), [120, other]);
        }
    }
}

#[test]
fn an_account_has_no_more_than_its_part() {
    let mut queue = waiting([0, 1, 2, 3].map(|nonce| (1, nonce, 1)));
    assert_eq!(queue.offer(entry(1, 4, 100)), Err(MempoolError::Many { most: 4 }));
    assert!(queue.offer(entry(1, 3, 100)).is_ok(), "it takes another's place");
}

#[test]
fn what_comes_back_goes_again_before_those_after_it() {
    let mut queue = waiting([(1, 0, 1), (1, 1, 2), (1, 2, 3)]);
    let first = queue.take(usize::MAX).unwrap();
    let second = queue.take(usize::MAX).unwrap();
    assert_eq!(queue.on_failed(second, true), None);
    assert_eq!(queue.take(usize::MAX), None, "the first is still on its way");
    assert_eq!(queue.on_failed(first, true), None);
    assert_eq!(fees(&mut queue), [1, 2, 3]);
}

#[test]
fn one_whose_place_was_taken_is_given_back() {
    let mut queue = waiting([(1, 0, 1), (1, 1, 2)]);
    let first = queue.take(usize::MAX).unwrap();
    let second = queue.take(usize::MAX).unwrap();
    assert_eq!(queue.on_failed(first, false), None);
    assert!(queue.offer(entry(1, 1, 9)).is_ok(), "the first was refused, so all may change");
    assert_eq!(queue.on_failed(second.clone(), true), Some(second));
}

#[test]
fn a_refused_one_leaves_its_nonce_to_another() {
    let mut queue = waiting([(1, 0, 1), (1, 1, 2)]);
    let refused = queue.take(usize::MAX).unwrap();
    assert_eq!(queue.on_failed(refused, false), None);
    assert_eq!(queue.take(usize::MAX), None);
    assert_eq!(queue.stuck().len(), 1);
    assert!(queue.offer(entry(1, 0, 7)).is_ok());
    assert_eq!(fees(&mut queue), [7, 2]);
}

#[test]
fn what_went_elsewhere_is_found_out() {
    let mut queue = waiting([(1, 1, 1), (1, 3, 3)]);
    let stuck = queue.stuck();
    assert_eq!(stuck, [entry(1, 0, 0).sender]);
    let late = queue.update_nonce(&stuck[0], 3);
    assert_eq!(late.iter().map(|entry| entry.transaction.nonce).collect::<Vec<_>>(), [1]);
    assert_eq!((fees(&mut queue), queue.stuck()), (vec![3], vec![]));
}

#[test]
fn nothing_waits_for_ever() {
    let mut queue = waiting([(1, 0, 1), (2, 1, 2)]);
    let mut expiring = entry(3, 0, 3);
    expiring.transaction.expires = 150;
    queue.offer(expiring).unwrap();
    assert!(queue.expire(150, NOW).is_empty());
    assert_eq!(queue.expire(151, NOW).len(), 1);
    assert_eq!(queue.expire(151, NOW + Duration::from_millis(1)).len(), 2);
    assert_eq!(queue.waiting.totals(), Census::default());
    assert!(queue.heads.ranks.is_empty() && queue.tails.ranks.is_empty());
}

#[test]
fn the_member_with_the_next_nonce_sends_the_run_until_others_take_over() {
    let mut queue = waiting([(1, 0, 1)]);
    for (account, nonce, fee) in [(1, 1, 2), (2, 0, 3), (2, 1, 4), (2, 3, 5)] {
        queue.add(entry(account, nonce, fee), 0, Source::Peer, NOW).unwrap();
    }
    let census = queue.census(std::iter::empty(), 2 * NOW);
    assert_eq!((census.ready, census.gapped, census.oldest), (4, 1, NOW));
    assert_eq!(fees(&mut queue), [1, 2]);
    for _ in 0..TAKEOVER_TICKS {
        assert_eq!(queue.take(usize::MAX), None);
        queue.on_tick();
    }
    assert_eq!(fees(&mut queue), [3, 4]);
}

#[test]
fn only_the_arbiter_decides_a_tie() {
    for (source, least) in [(Source::Client, 111), (Source::Peer, 111), (Source::Arbiter, 91)] {
        for fee in [90, 91, 109, 111] {
            let added = waiting([(1, 1, 100)]).add(entry(1, 1, fee), 0, source, NOW);
            assert_eq!(added.is_ok(), fee >= least, "{source:?} {fee}");
        }
    }
}

#[test]
fn other_members_evict_nothing_and_leave_room_for_clients() {
    let mut queue = waiting((1..=5).map(|account| (account, 0, 1)));
    assert_eq!(queue.add(entry(6, 0, 100), 0, Source::Arbiter, NOW), Err(MempoolError::Full));
    assert_eq!(queue.offer(entry(6, 0, 1)), Ok(vec![]));
}

proptest! {
    /// After any sequence of steps, the rankings match the queue and the bounds hold.
    #[test]
    fn all_agrees_with_what_waits(steps in vec((0..6_u8, 1..5_u8, 0..6_u64, 0..50_u64), 0..60)) {
        let mut queue = Queue::new(BOUNDS);
        let mut going = Vec::new();
        for (what, account, nonce, fee) in steps {
            match what {
                0..3 => drop(queue.offer(entry(account, nonce, fee))),
                3 => going.extend(queue.take(usize::MAX)),
                4 if !going.is_empty() => {
                    let entry = going.swap_remove(usize::from(account) % going.len());
                    match fee % 3 {
                        0 => queue.on_finalized(&entry.sender),
                        rest => drop(queue.on_failed(entry, rest == 1)),
                    }
                }
                _ => drop(queue.update_nonce(&entry(account, 0, 0).sender, nonce)),
            }
            let senders = Vec::from_iter(queue.waiting.accounts().keys().copied());
            let mut anew = Queue { heads: Ranking::default(), tails: Ranking::default(), ..queue };
            senders.into_iter().for_each(|sender| anew.rank(sender));
            prop_assert_eq!(&queue.heads.sorted, &anew.heads.sorted);
            prop_assert_eq!(&queue.tails.sorted, &anew.tails.sorted);
            queue = anew;
            let in_flight = queue.in_flight.values().map(|in_flight| in_flight.count);
            prop_assert_eq!(in_flight.sum::<usize>(), going.len());
            // Requeued transactions bypass the capacity check.
            prop_assert!(queue.waiting.entries().count() <= BOUNDS.count + 6);
        }
    }
}
