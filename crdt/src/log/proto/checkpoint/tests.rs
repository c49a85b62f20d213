use std::sync::LazyLock;

use aether_core::SecretKey;
use proptest::prelude::*;

use super::*;
use crate::log::proto::{
    entry::{Authority, Collection, Draft, Kind, Place},
    space::{Genesis, Mode},
    time::Wall,
};

const LENGTH: usize = 8;

fn key(byte: u8) -> SecretKey {
    SecretKey::from_bytes([byte; 32])
}

fn genesis(name: &str) -> Genesis {
    Genesis::new(Mode::Open, [7; 16], name, [key(1).public()]).unwrap()
}

/// Two branches of one feed.
static BRANCHES: LazyLock<[Vec<Checked<Header>>; 2]> = LazyLock::new(|| {
    [0, 1].map(|salt| {
        let feed = FeedId { author: key(2).public(), incarnation: 1 };
        let mut headers: Vec<Checked<Header>> = Vec::new();
        for _ in 0..LENGTH {
            let first = Place::first(genesis("s").space_id(), feed, Authority::Genesis);
            let next = headers.last().and_then(|last| Place::after(last, Authority::Genesis));
            let mut draft = Draft::new();
            draft.op(Collection::new(Kind::Map, "m"), vec![salt]).unwrap();
            let now = Wall::from_millis(1_800_000_000_000);
            headers.push(draft.sign(&key(2), next.unwrap_or(first), now).unwrap().header().clone());
        }
        headers
    })
});

prop_compose! {
    /// Any checkpoint that an owner could sign of that feed, lies included.
    fn any_checkpoint()(
        generation in 1..4_u64,
        branches in prop::collection::vec(0..2_usize, 1..=LENGTH),
        is_dropped: [bool; LENGTH],
    ) -> Checkpoint {
        let last = branches.len() - 1;
        let kept = (0..=last).filter(|at| *at == 0 || *at == last || !is_dropped[*at]);
        let headers: Vec<_> = kept.map(|at| &BRANCHES[branches[at]][at]).collect();
        let tips = headers.iter().map(|of| Tip { number: of.number(), hash: of.hash() });
        let base = headers[headers.len() - 1];
        let cut = Arc::new(Cut::new(tips.collect(), base.clone()).unwrap());
        let seen = [(base.feed(), base.number())].into();
        Checkpoint { generation, seen, cuts: [(base.feed(), cut)].into() }
    }
}

fn joined(all: &[&Checkpoint]) -> Vec<u8> {
    let mut joined = Checkpoint::default();
    all.iter().for_each(|one| joined.join(one));
    joined.encode()
}

proptest! {
    #[test]
    fn the_order_of_checkpoints_and_those_that_are_replaced_change_nothing(
        a in any_checkpoint(),
        b in any_checkpoint(),
        c in any_checkpoint(),
    ) {
        let all = joined(&[&a, &b, &c]);
        prop_assert_eq!(&all, &joined(&[&c, &a, &b, &a]));
        prop_assert_eq!(&all, &joined(&[&b, &c, &a]));
        prop_assert!(!a.replaces(&b) || joined(&[&a, &c]) == all);
    }

    #[test]
    fn numbers_without_gaps_lead_back_to_what_a_reference_stands_for(
        checkpoint in any_checkpoint(),
        number in 0..12_u64,
    ) {
        let cut = checkpoint.cuts.into_values().next().unwrap();
        let tip = Tip { number, ..Tip::ROOT };
        let numbering = Numbering(Some(Arc::clone(&cut)));
        prop_assert_eq!(numbering.real(numbering.dense(tip)), cut.resolve(tip));
    }

    #[test]
    fn altered_bytes_decode_only_to_themselves(
        checkpoint in any_checkpoint(),
        at: prop::sample::Index,
        byte: u8,
    ) {
        let mut bytes = checkpoint.encode();
        let decode = |bytes: &[u8]| Checkpoint::decode(bytes, |of| Header::restore(of).ok());
        prop_assert!(decode(&bytes).is_some());
        *at.get_mut(&mut bytes) = byte;
        prop_assert!(decode(&bytes).is_none_or(|decoded| decoded.encode() == bytes));
    }
}

#[test]
fn pages_count_only_from_an_owner_of_the_same_space() {
    let feeds = (0..2000).map(|incarnation| (FeedId { author: key(2).public(), incarnation }, 1));
    let checkpoint = Checkpoint { generation: 1, seen: feeds.collect(), cuts: BTreeMap::new() };
    let space = genesis("s").space_id();
    let receive = |name, signer| {
        let mut assembler = Assembler::default();
        let mut whole = None;
        for page in Page::sign(space, &key(signer), &checkpoint).unwrap() {
            assert!(whole.is_none());
            whole = assembler.push(Page::verify(&genesis(name), page.as_bytes().to_vec())?);
        }
        Page::verify_all(space, &whole?).map(|received| received.encode())
    };
    assert_eq!(receive("s", 1), Some(checkpoint.encode()));
    assert_eq!([receive("s", 2), receive("other", 1)], [None, None]);
}
