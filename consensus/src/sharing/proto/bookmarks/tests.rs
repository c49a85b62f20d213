use super::*;

const NOW: Time = Time::ZERO;
const SECRET: &[u8] = b"secret";

fn member(number: usize) -> PublicKey {
    PublicKey::from_bytes([u8::try_from(number).unwrap(); 32])
}

/// Carries a member's frames to three of the four validators, and their answers back.
fn round(all: &mut [Bookmarks], from: usize, absent: usize) {
    let mut cursor = 0;
    while let Some(frame) = all[from].next_frame(NOW, &mut cursor) {
        for to in (0..4).filter(|to| *to != absent) {
            match Frame::decode(&frame.encode()).unwrap().unwrap() {
                Frame::Bookmark(new) => {
                    assert!(all[to].on_bookmark(NOW, member(from), from < 4, new));
                }
                Frame::WantBookmark(key) => {
                    if let Some(Frame::Bookmark(answer)) = all[to].on_want(NOW, &key) {
                        all[from].on_bookmark(NOW, member(to), true, answer);
                    }
                }
                other => panic!("{other:?}"),
            }
        }
    }
    all[from].outbox.clear();
}

#[test]
fn each_member_reads_the_last_move_through_any_quorums_although_a_validator_forgets() {
    let mut all: [Bookmarks; 6] = Default::default();
    assert!(all[5].add(NOW, SECRET, 0, b"data"));
    round(&mut all, 5, 0);
    let last = 6 * 4 * 4 * 4;
    for case in 0..=last {
        let at = case % 6;
        all[case / 6 % 4] = Bookmarks::default();
        all[at].ask(NOW, SECRET);
        round(&mut all, at, case / 24 % 4);
        let found = all[at].get(NOW, SECRET).unwrap();
        assert_eq!((found.position(), found.data()), (case as u64, &b"data"[..]));
        let to = if case == last { Bookmark::REMOVED } else { found.position + 1 };
        assert!(all[at].advance(NOW, SECRET, found.position, to));
        assert!(!all[at].advance(NOW, SECRET, found.position, to));
        round(&mut all, at, case / 96 % 4);
    }
    for at in 0..6 {
        all[at].ask(NOW, SECRET);
        round(&mut all, at, 1);
        assert_eq!(all[at].get(NOW, SECRET), None);
    }
}

#[test]
fn without_the_secret_nobody_moves_changes_or_renews_a_bookmark() {
    let old = Bookmark::sign(SECRET, 4, 0, [1].into());
    let real = Bookmark::sign(SECRET, 5, 1, [1].into());
    let mut forged = [real.clone(), real.clone(), real.clone()];
    forged[0].position += 1;
    forged[1].moves += 1;
    forged[2].data = [2].into();
    let mut bookmarks = Bookmarks::default();
    for now in [NOW, NOW + LIFETIME / 2] {
        for new in forged.iter().chain([&real, &old]) {
            bookmarks.on_bookmark(now, member(1), true, new.clone());
        }
        assert!(!bookmarks.on_bookmark(now, member(1), true, forged[0].clone()));
        assert_eq!(bookmarks.get(now, SECRET).as_ref(), Some(&real));
    }
    assert_eq!(bookmarks.get(NOW + LIFETIME, SECRET), None);
    assert!(bookmarks.advance(NOW + LIFETIME / 2, SECRET, 5, 5));
    assert!(bookmarks.get(NOW + LIFETIME, SECRET).is_some());
}

#[test]
fn no_member_takes_the_room_of_another() {
    let mut bookmarks = Bookmarks::default();
    let mut is_taken = |from: usize, is_validator: bool, number: usize, len: usize| {
        let secret = format!("{from} {number}").into_bytes();
        let new = Bookmark::sign(&secret, len as u64, 0, vec![0; len].into());
        bookmarks.on_bookmark(NOW, member(from), is_validator, new.clone());
        bookmarks.get(NOW, &secret) == Some(new)
    };
    let taken = (0..30).filter(|number| is_taken(0, true, *number, MAX_DATA)).count();
    assert_eq!(taken, MAX_BROUGHT_BYTES / MAX_DATA);
    assert_eq!((1..99).filter(|from| is_taken(*from, false, 0, 1)).count(), MAX_SHELVES - 1);
    assert!(!is_taken(1, false, 0, 2), "a bookmark has grown");
    assert!(is_taken(99, true, 0, 1));

    assert!((0..MAX_BOOKMARKS).all(|number| bookmarks.add(NOW, &number.to_be_bytes(), 0, b"")));
    assert!(!bookmarks.add(NOW, SECRET, 0, b""));
    assert!(bookmarks.advance(NOW, &0_usize.to_be_bytes(), 0, Bookmark::REMOVED));
    assert!(bookmarks.add(NOW, SECRET, 0, b""));
    assert!(bookmarks.add(NOW + LIFETIME, b"later", 0, b""));
    assert_eq!((bookmarks.shelves.len(), bookmarks.outbox.len()), (1, 1));
}
