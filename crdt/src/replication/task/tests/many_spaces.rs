//! Many spaces on one link.

use super::*;
use crate::replication::{outbox::MAX_UNSENT, proto::offers::MAX_OFFERS, task::peers::MAX_CLOSED};

/// Opens a space without listing it, which would take a sync of the disk.
fn add(side: &mut Side, number: u32) -> SpaceId {
    let owner = SecretKey::from_bytes([9; 32]).public();
    let genesis = Genesis::new(Mode::Open, [2; 16], number.to_string(), [owner]).unwrap();
    let space = genesis.space_id();
    side.driver.load_space(100 + number, genesis, SpaceState::Open).unwrap();
    side.driver.offer_to_all(space);
    space
}

fn two(home: &Path) -> [Side; 2] {
    let mut sides = [1, 2].map(|key| open(&home.join(key.to_string()), key, None));
    let peers = [sides[1].peer(), sides[0].peer()];
    for (side, peer) in sides.iter_mut().zip(peers) {
        let (frames, said) = mpsc::channel(MAX_UNSENT);
        side.said = said;
        side.driver.on_event(Event::Up { peer, number: 1, frames });
    }
    sides
}

#[tokio::test]
async fn a_thousand_idle_spaces_send_no_frame_in_a_day() {
    let home = tempfile::tempdir().unwrap();
    let [mut one, mut other] = two(home.path());
    let spaces: Vec<SpaceId> = (0..1000).map(|number| add(&mut one, number)).collect();
    for number in 0..1000 {
        add(&mut other, number);
    }
    exchange(&mut one, &mut other).await;
    for side in [&mut one, &mut other] {
        let tomorrow = side.driver.now() + Duration::from_secs(86_400);
        for space in &spaces {
            let replica = &mut side.driver.spaces.get_mut(space).unwrap().replica;
            replica.handle(tomorrow, Input::Timeout);
            assert_eq!(replica.peers().count(), 1);
            side.driver.drain(*space);
        }
        assert_eq!(side.said.len(), 0);
    }
}

#[tokio::test]
async fn a_forgotten_offer_is_repeated_and_starts_one_session() {
    let home = tempfile::tempdir().unwrap();
    let [mut one, mut other] = two(home.path());
    exchange(&mut one, &mut other).await;
    for number in 0..=MAX_OFFERS {
        let frame = Frame::Offer(std::array::from_fn(|at| number.to_le_bytes()[at % 4]));
        one.driver.on_event(Event::Frame { peer: other.peer(), number: 1, frame: frame.clone() });
        other.driver.on_event(Event::Frame { peer: one.peer(), number: 1, frame });
    }
    for (number, do_offers_cross) in (0..).zip([false, false, true, true]) {
        let space = add(&mut one, number);
        if !do_offers_cross {
            exchange(&mut one, &mut other).await;
        }
        add(&mut other, number);
        exchange(&mut one, &mut other).await;
        for side in [&one, &other] {
            let replica = &side.driver.spaces[&space].replica;
            assert_eq!((replica.peers().count(), replica.poll_timeout()), (1, None));
        }
        std::mem::swap(&mut one, &mut other);
    }
}

#[tokio::test]
async fn spaces_take_turns_on_a_congested_link() {
    let home = tempfile::tempdir().unwrap();
    let [mut one, mut other] = two(home.path());
    let spaces: Vec<SpaceId> = (0..100).map(|number| add(&mut one, number)).collect();
    for number in 0..100 {
        add(&mut other, number);
    }
    exchange(&mut one, &mut other).await;
    for space in &spaces {
        let put = Action::Put(vec![7; 50_000]);
        let edits = vec![Edit::new(Collection::new(Kind::Map, "all"), vec![1], put).unwrap()];
        one.driver.on_request(Request::Edit { space: *space, edits, reply: oneshot::channel().0 });
    }
    one.settle().await;
    for _ in 0..3 {
        assert!((1..45).contains(&one.said.len()), "{} frames wait", one.said.len());
        exchange(&mut one, &mut other).await;
        one.driver.resume_paused();
    }
    assert_eq!(one.driver.resume_paused(), None);
    assert!(spaces.iter().all(|space| other.driver.spaces[space].replica.rows().len() == 1));
}

#[tokio::test]
async fn a_link_is_replaced_once_it_tracks_too_many_closed_spaces() {
    let home = tempfile::tempdir().unwrap();
    let [mut one, _other] = two(home.path());
    for number in (0..).take(MAX_CLOSED + 1) {
        assert_eq!(one.driver.links.len(), 1);
        let space = add(&mut one, number);
        one.driver.spaces.remove(&space);
        one.driver.withdraw(space);
    }
    assert!(one.driver.links.is_empty());
}
