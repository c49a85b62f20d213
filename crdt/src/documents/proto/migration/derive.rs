//! Deriving the change that creates a field. All releases must produce the same bytes.
//!
//! The change depends only on the one that created the parent map, or on none at the root. It
//! writes the value depth first: keys in ascending order, and a text by code point.

use std::num::NonZeroU64;

use automerge::{
    ExpandedChange,
    legacy::{ElementId, Key, ObjectId, Op, OpId, OpType, SortedVec},
};

use super::{Cause, Gap, Slot, is_mergeable};
use crate::documents::proto::{
    ActorId, Kind,
    body::{Body, guarded},
    change::derived,
    content::{Content, ObjId},
    weight::MAX_LANES,
};

/// The number of actors from which items get no derived changes. The rest are left to authors, and
/// to replicas that derive concurrently.
const MAX_ACTORS: usize = MAX_LANES / 4;

/// Returns the change that fills a gap and its actor, or `None` if an ordinary edit must fill it.
pub(in super::super) fn derive(body: &Body, slot: &Slot, gap: &Gap) -> Option<(ActorId, Vec<u8>)> {
    let index = body.index();
    let is_derived = match gap.cause {
        Cause::Migration => true,
        Cause::ItemMigration => (index.next_log() as usize) < MAX_ACTORS,
        Cause::Type => false,
    };
    if !is_derived || !is_mergeable(&gap.initial) {
        return None;
    }
    let (parent, key) = slot;
    let (object, deps) = match *parent {
        ObjId::Root => (ObjectId::Root, Vec::new()),
        ObjId::Made(made) => {
            let id = OpId(made.counter.into(), made.actor.0.into());
            (ObjectId::Id(id), vec![body.view().ok()?.change_of(made).ok()??])
        }
    };
    let start_op = NonZeroU64::MIN.saturating_add(index.last_op(&index.past(&deps).ok()?).into());
    let encode = |actor: ActorId| {
        let mut ops = Ops { actor: actor.0.into(), start_op: start_op.get(), all: Vec::new() };
        ops.write(&object, Key::Map(key.as_str().into()), &gap.initial);
        let change = ExpandedChange {
            operations: ops.all,
            actor_id: ops.actor,
            hash: None,
            seq: 1,
            start_op,
            time: 0,
            message: None,
            deps: deps.iter().map(|dep| automerge::ChangeHash(dep.0)).collect(),
            extra_bytes: Vec::new(),
            author: None,
        };
        guarded(|| automerge::Change::from(change).raw_bytes().to_vec()).ok()
    };
    // The actor is a hash of all else, so the first encoding uses a stand-in.
    let (_, actor) = derived::actors(&encode(ActorId([0xff; 16]))?)?;
    Some((actor, encode(actor)?))
}

/// The operations of a change under construction.
struct Ops {
    actor: automerge::ActorId,
    start_op: u64,
    all: Vec<Op>,
}

impl Ops {
    fn write(&mut self, object: &ObjectId, key: Key, content: &Content) -> OpId {
        let id = OpId(self.start_op + self.all.len() as u64, self.actor.clone());
        let action = match content {
            Content::Scalar(value) => OpType::Put(value.to_automerge()),
            Content::Map(_) => OpType::Make(Kind::Map.to_automerge()),
            Content::List(_) => OpType::Make(Kind::List.to_automerge()),
            Content::Text(_) => OpType::Make(Kind::Text.to_automerge()),
        };
        let insert = !key.is_map_key();
        self.all.push(Op { action, obj: object.clone(), key, pred: SortedVec::new(), insert });
        let made = ObjectId::Id(id.clone());
        match content {
            Content::Scalar(_) => {}
            Content::Map(map) => {
                for (key, value) in map {
                    self.write(&made, Key::Map(key.as_str().into()), value);
                }
            }
            Content::List(items) => self.append(&made, items.iter().cloned()),
            Content::Text(text) => {
                self.append(&made, text.chars().map(|letter| letter.to_string().into()));
            }
        }
        id
    }

    fn append(&mut self, sequence: &ObjectId, items: impl Iterator<Item = Content>) {
        let mut after = ElementId::Head;
        for item in items {
            after = ElementId::Id(self.write(sequence, Key::Seq(after), &item));
        }
    }
}
