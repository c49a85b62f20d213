//! Tests of each rule in isolation.

use proptest::{
    collection::{btree_map, vec},
    prelude::*,
};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn at(seconds: u64) -> Time {
    Time::from_millis(seconds * 1_000)
}

fn author(number: u64) -> PublicKey {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    PublicKey::from_bytes(bytes)
}

fn set(name: &str, value: &str) -> Input {
    Input::Set { name: name.into(), value: value.into(), lasts: None }
}

fn message(values: &[(&str, &str)]) -> Vec<u8> {
    let values = values.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec()));
    Message { asks: false, values: values.collect() }.encode()
}

fn received(by: u64, values: &[(&str, &str)]) -> Input {
    Input::Received { author: author(by), bytes: message(values) }
}

fn outputs(presence: &mut Presence) -> Vec<Output> {
    std::iter::from_fn(|| presence.poll_output()).collect()
}

fn sent(presence: &mut Presence) -> Vec<Message> {
    let say = |output| match output {
        Output::Send(bytes) => Some(Message::decode(&bytes).unwrap()),
        Output::Changed { .. } => None,
    };
    outputs(presence).into_iter().filter_map(say).collect()
}

fn changed(by: u64, name: &str, value: Option<&str>) -> Output {
    let value = value.map(|value| value.as_bytes().to_vec());
    Output::Changed { author: author(by), name: name.into(), value }
}

/// Fires all timeouts up to `until` and returns the outputs.
fn run_until(presence: &mut Presence, until: Time) -> Vec<(Time, Output)> {
    let mut all = Vec::new();
    while let Some(next) = presence.poll_timeout().filter(|next| *next <= until) {
        presence.handle(next, Input::Timeout);
        let some = outputs(presence);
        let waits = presence.poll_timeout().is_none_or(|at| at > next);
        assert!(!some.is_empty() || waits, "it spins");
        all.extend(some.into_iter().map(|output| (next, output)));
    }
    all
}

#[test]
fn a_value_is_sent_once() {
    let mut one = Presence::default();
    one.handle(at(0), set("cursor", "3"));
    assert_eq!(outputs(&mut one), [Output::Send(message(&[("cursor", "3")]))]);
    assert_eq!(one.poll_timeout(), None);
}

#[test]
fn changes_in_quick_succession_are_one_message() {
    let mut one = Presence::default();
    for number in 0..40 {
        one.handle(at(1) + Duration::from_millis(number), set("cursor", &number.to_string()));
    }
    one.handle(at(1) + Duration::from_millis(60), Input::Timeout);
    let values: Vec<_> =
        sent(&mut one).into_iter().map(|sent| sent.values["cursor"].clone()).collect();
    assert_eq!(values, [b"0".to_vec(), b"39".to_vec()]);
    one.handle(at(2), set("cursor", "39"));
    assert!(sent(&mut one).is_empty(), "it is the same");
}

#[test]
fn clearing_a_value_sends_one_message() {
    let mut one = Presence::default();
    one.handle(at(1), set("cursor", "3"));
    sent(&mut one);
    one.handle(at(2), Input::Clear { name: "cursor".into() });
    assert_eq!(sent(&mut one), [Message::default()]);
    assert!(run_until(&mut one, at(1_000)).is_empty());
    assert_eq!(one.poll_timeout(), None);
}

#[test]
fn a_value_with_a_lifetime_expires_unless_it_is_renewed() {
    let mut one = Presence::default();
    let lasts = Some(10 * SECOND);
    let set = |value: &str| Input::Set { name: "n".into(), value: value.into(), lasts };
    one.handle(at(1), set("x"));
    one.handle(at(9), set("x"));
    outputs(&mut one);
    assert!(run_until(&mut one, at(12)).is_empty());
    assert_eq!(one.own("n"), Some(&b"x"[..]));
    let rest = run_until(&mut one, at(60));
    assert_eq!(rest.last(), Some(&(at(19), Output::Send(message(&[])))));
    assert_eq!(one.own("n"), None);
}

#[test]
fn the_last_message_of_each_author_is_shown() {
    let mut one = Presence::default();
    one.handle(at(0), received(1, &[("a", "1"), ("b", "2")]));
    assert_eq!(outputs(&mut one), [changed(1, "a", Some("1")), changed(1, "b", Some("2"))]);
    one.handle(at(1), received(1, &[("b", "3")]));
    assert_eq!(outputs(&mut one), [changed(1, "a", None), changed(1, "b", Some("3"))]);
    one.handle(at(1), received(1, &[("b", "3")]));
    assert!(outputs(&mut one).is_empty(), "it is the same");
    one.handle(at(2), received(2, &[("b", "x")]));
    let all: Vec<_> = one.others("b").collect();
    assert_eq!(all, [(author(1), &b"3"[..]), (author(2), &b"x"[..])]);
}

#[test]
fn values_stay_until_their_author_leaves_or_sends_a_malformed_message() {
    let malformed = Input::Received { author: author(1), bytes: vec![9] };
    for end in [Input::Gone { author: author(1) }, malformed] {
        let mut one = Presence::default();
        one.handle(at(0), received(1, &[("a", "1")]));
        outputs(&mut one);
        assert_eq!(one.poll_timeout(), None);
        one.handle(at(3_600), end);
        assert_eq!(outputs(&mut one), [changed(1, "a", None)]);
        assert_eq!(one.others("a").count(), 0);
    }
}

#[test]
fn invented_authors_fill_the_capacity_and_displace_nobody() {
    let mut one = Presence::default();
    one.handle(at(0), received(1_000_000, &[("a", "honest")]));
    for by in 0..10_000 {
        one.handle(at(1), received(by, &[("a", "x")]));
    }
    assert_eq!(one.others("a").count(), MAX_AUTHORS);
    assert!(one.others("a").any(|(_, value)| value == b"honest"));
    outputs(&mut one);
    one.handle(at(30), received(1_000_000, &[("a", "here")]));
    assert_eq!(outputs(&mut one), [changed(1_000_000, "a", Some("here"))]);
    one.handle(at(31), Input::Gone { author: author(0) });
    one.handle(at(31), received(10_000, &[("a", "new")]));
    assert_eq!(outputs(&mut one), [changed(0, "a", None), changed(10_000, "a", Some("new"))]);
}

#[test]
fn values_beyond_a_limit_are_refused() {
    let mut one = Presence::default();
    let large = vec![0; MAX_VALUE + 1];
    assert_eq!(one.admits("", b""), Err(SetError::Name { len: 0 }));
    assert_eq!(one.admits(&"n".repeat(256), b""), Err(SetError::Name { len: 256 }));
    assert_eq!(one.admits("n", &large), Err(SetError::Value { len: large.len() }));
    let full = |number: usize| format!("{number:02}{}", "n".repeat(MAX_NAME - 2));
    for number in 0..3 {
        assert_eq!(one.admits(&full(number), &large[1..]), Ok(()));
        one.handle(at(0), Input::Set { name: full(number), value: large[1..].into(), lasts: None });
    }
    assert_eq!(one.admits(&full(3), &large[1..]), Err(SetError::Full));
    one.handle(at(0), Input::Set { name: full(3), value: large[1..].into(), lasts: None });
    assert_eq!(one.own(&full(3)), None);
    let mut one = Presence::default();
    for number in 0..MAX_VALUES {
        one.handle(at(0), set(&full(number), "x"));
    }
    assert_eq!(one.admits("n", b""), Err(SetError::Full));
    assert_eq!(one.admits(&full(0), b"another"), Ok(()));
}

#[test]
fn messages_are_stable_and_nothing_else_is_read() {
    let values = [("a".to_owned(), vec![1, 2]), ("ö".to_owned(), vec![])].into();
    let message = Message { asks: true, values };
    let bytes = message.encode();
    assert_eq!(bytes, [1, 1, 2, 1, b'a', 0, 2, 1, 2, 2, 0xc3, 0xb6, 0, 0]);
    assert_eq!(Message::decode(&bytes), Some(message));
    for len in 0..bytes.len() {
        assert_eq!(Message::decode(&bytes[..len]), None);
    }
    let with = |at: usize, byte: u8| {
        let mut bytes = bytes.clone();
        bytes[at] = byte;
        Message::decode(&bytes)
    };
    for (at, byte) in [(0, 2), (1, 2), (2, 1), (2, 3), (2, 17), (3, 0), (6, 0), (10, 0xff)] {
        assert_eq!(with(at, byte), None, "byte {at} = {byte}");
    }
    // Unsorted names, a value that is too long, and one that is longer than the message.
    assert_eq!(Message::decode(&[1, 0, 2, 1, b'b', 0, 0, 1, b'a', 0, 0]), None);
    assert_eq!(Message::decode(&[1, 0, 2, 1, b'a', 0, 0, 1, b'a', 0, 0]), None);
    let long = [&[1, 0, 1, 1, b'a', 0x10, 0x01][..], &[0; 4_097]].concat();
    assert_eq!(Message::decode(&long), None);
    // Values that are within the limit individually, but too large together.
    let of_four = |last: usize| {
        let sizes = (0..4).zip([MAX_VALUE, MAX_VALUE, MAX_VALUE, last]);
        let values = sizes.map(|(name, size)| (name.to_string(), vec![0; size])).collect();
        Message { asks: false, values }
    };
    let largest = of_four(MAX_VALUE - 3 - 4 * 4);
    assert_eq!(largest.encode().len(), MAX_BYTES);
    assert_eq!(Message::decode(&largest.encode()), Some(largest));
    assert_eq!(Message::decode(&of_four(MAX_VALUE - 3 - 4 * 4 + 1).encode()), None);
}

proptest! {
    #[test]
    fn messages_round_trip(
        asks: bool,
        values in btree_map("\\PC{1,40}", vec(any::<u8>(), 0..60), 0..8),
        at: usize,
        byte: u8,
    ) {
        let message = Message { asks, values };
        let mut bytes = message.encode();
        prop_assert_eq!(Message::decode(&bytes), Some(message));
        let at = at % bytes.len();
        bytes[at] = byte;
        if let Some(other) = Message::decode(&bytes) {
            prop_assert_eq!(other.encode(), bytes);
        }
    }
}
