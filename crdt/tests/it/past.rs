//! Crafted changes on top of an honest history, which reference something nonexistent or off
//! limits. Each must be rejected by the expected check against its causal past (rules B). Their
//! valid counterparts are accepted, applied, saved, loaded and read back byte for byte.

mod limits;
mod marks;
mod objects;
mod order;
mod purity;

use aether_crdt::proto::document::{
    Accepted, ActorId, Change, ChangeHash, Index, Rule, VoidReason, weight::DEFAULT_LIMIT,
};
use automerge::Automerge;

use crate::chunks::{Id, Key, Op, Parts};

/// Decodes and validates a change by any actor.
pub(crate) fn judge(index: &Index, bytes: &[u8]) -> Result<Accepted, VoidReason> {
    let actor = ActorId(Parts::parse(bytes).actor.try_into().unwrap());
    index.judge(&Change::decode(bytes, &actor).unwrap(), DEFAULT_LIMIT, |_| true)
}

/// Applies a change on top of `before`, and asserts that the document survives a save and load.
pub(crate) fn assert_round_trip(before: &Automerge, bytes: &[u8]) -> Automerge {
    let change = automerge::Change::try_from(bytes).unwrap();
    let mut document = before.clone();
    document.apply_changes([change]).unwrap();
    let loaded = Automerge::load(&document.save()).unwrap();
    assert_eq!(loaded.get_heads(), document.get_heads());
    assert_eq!(loaded.hydrate(None), document.hydrate(None));
    let (kept, given) = (loaded.get_changes(&[]), document.get_changes(&[]));
    assert!(kept.iter().map(|c| c.raw_bytes()).eq(given.iter().map(|c| c.raw_bytes())));
    assert!(given.iter().any(|change| change.raw_bytes() == bytes));
    document
}

/// A document and its index.
#[derive(Clone, Debug, Default)]
pub(crate) struct Past {
    pub(crate) index: Index,
    pub(crate) document: Automerge,
}

impl Past {
    /// Adds an honest change.
    pub(crate) fn follow(&mut self, change: &automerge::Change) {
        self.index.apply(judge(&self.index, change.raw_bytes()).unwrap());
        self.document.apply_changes([change.clone()]).unwrap();
    }

    /// Adds a change that must be valid. Returns its hash.
    fn add(&mut self, parts: &Parts) -> [u8; 32] {
        let bytes = parts.bytes();
        let accepted = judge(&self.index, &bytes).unwrap();
        self.index.apply(accepted);
        self.document = assert_round_trip(&self.document, &bytes);
        let actor = ActorId(parts.actor.clone().try_into().unwrap());
        Change::decode(&bytes, &actor).unwrap().hash.0
    }

    fn verdict(&self, parts: &Parts) -> Result<(), VoidReason> {
        let bytes = parts.bytes();
        judge(&self.index, &bytes)?;
        assert_round_trip(&self.document, &bytes);
        Ok(())
    }
}

/// Builds a change by author `by`.
fn change(by: u8, seq: u64, start_op: u64, deps: &[[u8; 32]], ops: &[Op]) -> Parts {
    let mut deps = deps.to_vec();
    deps.sort_unstable();
    Parts { actor: vec![by; 16], seq, start_op, deps, ..Parts::of(ops) }
}

const MAP: Id = (1, 0);
const LIST: Id = (2, 0);
const TEXT: Id = (3, 0);
/// The ids of the list's elements: a null, then a counter.
const NULL: Id = (4, 0);
const COUNTER: Id = (5, 0);
/// In the text.
const A: Id = (6, 0);
const B: Id = (7, 0);
const C: Id = (8, 0);
/// The ids of the values at the root keys `n` and `s`: a counter and a null.
const N: Id = (9, 0);
const S: Id = (10, 0);
/// The ids of a mark that starts after the letter `a` and ends after the letter `b`.
const BEGIN: Id = (11, 0);
const END: Id = (12, 0);
/// The next operation.
const NEXT: u32 = 13;

fn behind(object: Id, element: Id) -> Op {
    Op { key: Key::Element(element), ..Op::insert(object) }
}

fn at(object: Id, element: Id) -> Op {
    Op { insert: false, ..behind(object, element) }
}

fn letter(op: Op, letter: &str) -> Op {
    op.value(6, letter.as_bytes())
}

fn begin(op: Op) -> Op {
    op.does(7).value(2, &[]).named("bold")
}

fn end(op: Op) -> Op {
    op.does(7)
}

fn increment(op: Op) -> Op {
    op.does(5).value(4, &[1])
}

fn delete(op: Op) -> Op {
    op.does(3)
}

/// Builds a history of one change by author 1, with every kind of object and value.
fn past() -> (Past, [u8; 32]) {
    let mut past = Past::default();
    let first = past.add(&change(
        1,
        1,
        1,
        &[],
        &[
            Op::put("map").does(0),
            Op::put("list").does(2),
            Op::put("text").does(4),
            Op::insert(LIST),
            behind(LIST, NULL).value(8, &[0]),
            letter(Op::insert(TEXT), "a"),
            letter(behind(TEXT, A), "b"),
            letter(behind(TEXT, B), "c"),
            Op::put("n").value(8, &[0]),
            Op::put("s"),
            begin(behind(TEXT, A)),
            end(behind(TEXT, B)),
        ],
    ));
    (past, first)
}

/// Returns the verdict on these operations as the author's next change.
fn verdict(ops: &[Op]) -> Result<(), VoidReason> {
    let (past, first) = past();
    past.verdict(&change(1, 2, NEXT.into(), &[first], ops))
}

/// Like `verdict`, but as a new author's first change. Ids still refer to author 1.
fn verdict_on_others(ops: &[Op]) -> Result<(), VoidReason> {
    let (past, first) = past();
    let mut parts = change(2, 1, NEXT.into(), &[first], ops);
    let foreign = |spec: &u64| [0x01, 0x11, 0x71].contains(spec);
    for (_, bytes) in parts.columns.iter_mut().filter(|(spec, _)| foreign(spec)) {
        // Point the ids at actor index 1. The column has runs of index 0 and nulls; a zero that is
        // a run's count is always followed by another byte, so a final zero is an index.
        let last = bytes.len() - 1;
        bytes[last] = 1;
    }
    parts.others = vec![vec![1; 16]];
    past.verdict(&parts)
}

#[test]
fn rules_name_themselves() {
    let hash = ChangeHash([0; 32]);
    for (why, rule) in [
        (VoidReason::Dep(hash), Rule::B1),
        (VoidReason::Seq, Rule::B2),
        (VoidReason::Previous, Rule::B2),
        (VoidReason::Start(1, 2), Rule::B3),
        (VoidReason::Object(0), Rule::B4),
        (VoidReason::Kind(0), Rule::B4),
        (VoidReason::Depth(0), Rule::B4),
        (VoidReason::Element(0), Rule::B5),
        (VoidReason::Pred(0), Rule::B6),
        (VoidReason::NoCounter(0), Rule::B7),
        (VoidReason::Mark(0), Rule::B8),
        (VoidReason::Weight(0), Rule::B9),
        (VoidReason::Lanes(0), Rule::B9),
        (VoidReason::Fragments, Rule::B9),
    ] {
        assert_eq!(why.rule(), rule, "{why}");
    }
}
