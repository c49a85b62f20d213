use aether_core::Hash;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

fn space(number: u8) -> SpaceId {
    SpaceId::from_hash(Hash::from_bytes([number; 32]))
}

fn id(number: u8) -> BlobId {
    BlobId::from_bytes([number; 32])
}

/// Stores a file as the disk does, and returns the evicted ones.
fn store(ledger: &mut Ledger, space: SpaceId, id: BlobId, size: u64) -> Result<Vec<BlobId>, Full> {
    let mut evicted = Vec::new();
    while let Some((of, victim)) = ledger.victim(space, ledger.needed(space, id, size))? {
        assert_eq!(ledger.file(of, victim).unwrap().kept_since, None);
        ledger.set(of, victim, None);
        evicted.push(victim);
    }
    ledger.acquire(space, id, size);
    ledger.release(space, id);
    ledger.found(space, id, Some(size), true);
    Ok(evicted)
}

#[test]
fn quotas_hold_and_kept_files_stay_in_any_history() {
    let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
    let mut ledger = Ledger::new(20 * BLOCK, 9 * BLOCK);
    for _ in 0..5000 {
        let [of, number, action, _] = random.random::<u32>().to_be_bytes();
        let of = space(of % 3);
        let number = number % 8;
        let before = ledger.total;
        match action % 4 {
            0 => ledger.set(of, id(number), None),
            1 => ledger.update(of, id(number), |file| file.kept_since = Some(0)),
            _ => {
                let stored = store(&mut ledger, of, id(number), u64::from(number) * 3000);
                assert!(stored.is_ok() || ledger.total == before);
            }
        }
        let files = ledger.spaces.values().flat_map(|account| account.files.values());
        assert_eq!(ledger.total.used, files.map(|file| charge(file.size)).sum::<u64>());
        assert!(ledger.total.used <= 20 * BLOCK && ledger.usage(of).used <= 9 * BLOCK);
    }
}

#[test]
fn the_least_recently_used_file_is_evicted() {
    let mut ledger = Ledger::new(2 * BLOCK, u64::MAX);
    for number in [1, 2, 1] {
        assert_eq!(store(&mut ledger, space(1), id(number), 0), Ok(Vec::new()));
    }
    assert_eq!(store(&mut ledger, space(2), id(3), 0), Ok(vec![id(2)]));
    ledger.acquire(space(1), id(1), 0);
    assert_eq!(store(&mut ledger, space(2), id(4), 0), Ok(vec![id(3)]));
}

#[test]
fn a_false_size_or_another_space_finds_nothing() {
    let mut ledger = Ledger::new(u64::MAX, u64::MAX);
    store(&mut ledger, space(1), id(1), 5).unwrap();
    assert_eq!(ledger.holding(space(1), id(1), 5), Holding::Cached);
    assert_eq!(ledger.holding(space(1), id(1), 4), Holding::Missing);
    assert_eq!(ledger.holding(space(2), id(1), 5), Holding::Missing);
    assert!(store(&mut ledger, space(2), id(1), u64::MAX).is_err());
    // A download that brought nothing gives its room back.
    ledger.acquire(space(2), id(1), 1 << 40);
    ledger.release(space(2), id(1));
    ledger.found(space(2), id(1), None, false);
    assert_eq!(ledger.total.used, BLOCK);
}

#[test]
fn a_file_is_not_deleted_while_its_name_may_be_on_its_way() {
    let mut ledger = Ledger::new(u64::MAX, u64::MAX);
    let judge =
        |ledger: &Ledger, read_at, position| ledger.judge(space(1), id(1), read_at, position);
    ledger.acquire(space(1), id(1), 5);
    ledger.update(space(1), id(1), |file| file.kept_since = Some(10));
    let early = ledger.clock();
    assert_eq!(judge(&ledger, early, 10), Verdict::LookAgain);
    ledger.release(space(1), id(1));
    assert_eq!(judge(&ledger, early, 10), Verdict::LookAgain);
    assert_eq!(judge(&ledger, ledger.clock(), 10), Verdict::Delete);
    // The replica has lost entries.
    assert_eq!(judge(&ledger, ledger.clock(), 9), Verdict::Leave);
    ledger.update(space(1), id(1), |file| file.was_named = true);
    assert_eq!(judge(&ledger, ledger.clock(), 9), Verdict::Delete);
}

#[test]
fn a_deleted_file_that_may_return_stays_until_its_room_is_needed() {
    let mut ledger = Ledger::new(BLOCK, u64::MAX);
    store(&mut ledger, space(1), id(1), 5).unwrap();
    for (since, verdict) in [(Some(0), Verdict::Release), (None, Verdict::Leave)] {
        ledger.update(space(1), id(1), |file| file.kept_since = since);
        assert_eq!(ledger.judge_deleted(space(1), id(1), ledger.clock(), 0), verdict);
    }
    assert_eq!(ledger.freed(), 1);
    assert_eq!(store(&mut ledger, space(1), id(2), 5), Ok(vec![id(1)]));
}

#[test]
fn a_persons_quota_covers_all_their_spaces_and_nobody_elses() {
    let mut ledger = Ledger::new(u64::MAX, u64::MAX).with_person_quota(2 * BLOCK);
    for (of, person) in [(1, 7), (2, 7), (3, 8)] {
        ledger.charge_to(space(of), Some(PublicKey::from_bytes([person; 32])));
    }
    ledger.reserve(space(1), 0, 2 * BLOCK);
    assert_eq!(ledger.check_room(space(2), 1).unwrap_err().setting, "person_quota");
    assert_eq!(ledger.check_room(space(3), 2 * BLOCK), Ok(()));
}
