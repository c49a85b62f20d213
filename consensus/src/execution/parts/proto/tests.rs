use proptest::prelude::*;

use super::*;

const SHORTEST: usize = MAX_COMMAND + 1;

fn command(len: usize) -> Vec<u8> {
    (0..251).cycle().take(len).collect()
}

fn insert(assembler: &mut Assembler, part: &[u8], height: u64, expires: u64) -> Option<Vec<u8>> {
    assembler.insert(&Part::decode(part).unwrap(), height, expires)
}

/// Returns the two parts of the shortest large command.
fn pair(nonce: u128) -> [Vec<u8>; 2] {
    split(&command(SHORTEST), nonce.to_be_bytes()).try_into().unwrap()
}

#[test]
fn a_command_is_whole_after_its_last_part_in_any_order() {
    for len in [SHORTEST, 2 * MAX_DATA, 2 * MAX_DATA + 1, MAX_LARGE_COMMAND] {
        let (command, mut assembler) = (command(len), Assembler::default());
        let parts = split(&command, [0; 16]);
        assert!(parts.iter().all(|part| (32 << 10..=MAX_COMMAND).contains(&part.len())));
        for part in parts[1..].iter().rev().chain(&parts[1..2]) {
            assert_eq!(insert(&mut assembler, part, 1, 0), None);
        }
        assert!(insert(&mut assembler, &parts[0], 1, 0) == Some(command));
        assert!(assembler.held.is_empty());
    }
}

#[test]
fn equal_commands_do_not_share_parts() {
    let mut assembler = Assembler::default();
    assert_eq!(insert(&mut assembler, &pair(1)[0], 1, 0), None);
    assert_eq!(insert(&mut assembler, &pair(2)[1], 1, 0), None);
}

#[test]
fn an_altered_part_is_refused_or_of_another_command() {
    let [part, _] = pair(0);
    let original = Part::decode(&part).unwrap();
    for at in (0..100).chain([part.len() - 1]) {
        let mut altered = part.clone();
        altered[at] ^= 1;
        assert!(Part::decode(&altered).is_none_or(|it| it.command != original.command), "{at}");
    }
}

/// Builds the first of two parts, with a valid Merkle proof even if the given lengths are invalid.
fn forged(command_len: usize, data_len: usize) -> Vec<u8> {
    let data = command(data_len);
    let leaves = [merkle::leaf_hash(&data); 2];
    let mut writer = Writer::default();
    writer.u8(TAG).array(&[0; 16]).u32(command_len.try_into().unwrap());
    writer.array(merkle::root(&leaves).as_bytes()).u16(0).u8(1).array(leaves[1].as_bytes());
    writer.slice(&data);
    writer.finish()
}

#[test]
fn a_part_has_the_length_that_its_command_calls_for() {
    assert!(Part::decode(&forged(70_000, 35_000)).is_some());
    for (command_len, data_len) in [(70_000, 1), (70_000, 35_001), (MAX_COMMAND, 32 << 10), (0, 0)]
    {
        assert!(Part::decode(&forged(command_len, data_len)).is_none());
    }
}

#[test]
fn a_part_lasts_until_its_latest_expiry() {
    let ([first, second], mut assembler) = (pair(0), Assembler::default());
    for expires in [5, 10, 7] {
        insert(&mut assembler, &first, 1, expires);
    }
    assembler.expire(10);
    assert!(insert(&mut assembler.clone(), &second, 2, 20).is_some());
    assembler.expire(11);
    assert_eq!(insert(&mut assembler, &second, 2, 20), None);
}

#[test]
fn the_oldest_part_makes_room() {
    let mut assembler = Assembler::default();
    for height in 0..=MAX_HELD as u64 {
        insert(&mut assembler, &pair(height.into())[0], height, 0);
    }
    assert_eq!(assembler.held.len(), MAX_HELD);
    assert!(insert(&mut assembler, &pair(1)[1], 2_000, 0).is_some());
    assert_eq!(insert(&mut assembler, &pair(0)[1], 2_000, 0), None);
}

#[test]
fn the_rows_restore_what_is_held() {
    let (mut assembler, mut rows) = (Assembler::default(), BTreeMap::new());
    for (height, part) in (1..).zip([&pair(1)[0], &pair(2)[0], &pair(3)[1], &pair(2)[1]]) {
        insert(&mut assembler, part, height, height + 2);
        assembler.expire(height);
        rows.extend(assembler.take_changes());
    }
    let mut restored = Assembler::default();
    for (key, value) in rows {
        value.inspect(|value| restored.restore(&key, value).unwrap());
    }
    assert!(restored == assembler && restored.held.len() == 1);
    assert!(restored.restore(&[0; 35], &[0; 16]).is_err());
}

#[test]
fn the_bytes_of_parts_and_rows_are_stable() {
    let ([part, _], mut assembler) = (pair(7), Assembler::default());
    insert(&mut assembler, &part, 1, 2);
    let (key, value) = assembler.take_changes().pop_first().unwrap();
    let all = merkle::leaf_hash(&[part, key, value.unwrap()].concat());
    assert_eq!(all.to_string(), "e0375a6e29c3a78c8448c2ba75380ff3799a656ee5339371546f6e3367f4de1c");
}

proptest! {
    #[test]
    fn no_short_input_is_a_part(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        prop_assert!(Part::decode(&[&[TAG], &bytes[..]].concat()).is_none());
    }
}
