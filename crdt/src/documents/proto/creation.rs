//! How an object was created, which decides whether it merges with one that was created beside it.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Action, Change, Key, ObjectId, OpId, Value,
    body::Broken,
    change::derived,
    content::{ObjId, OpRef, Scalar},
    view::{View, ViewError},
};

/// Facts about an object from the change that created it.
#[derive(Debug, Default)]
pub(crate) struct Creation {
    /// Whether the object took the place of another object.
    pub(super) is_replacement: bool,
    /// Whether it is a [migration](super::migration)'s default.
    pub(super) is_default: bool,
    /// The change's last operation.
    last: Option<OpRef>,
    /// The keys that a map began with, and the values of those that held a plain value.
    pub(super) fields: BTreeMap<String, Option<Scalar>>,
}

impl Creation {
    fn of(view: &View<'_>, made: OpRef, bytes: &[u8]) -> Result<Self, ViewError> {
        let change = Change::decode(bytes, &made.actor).map_err(|_| Broken)?;
        let name = |op: OpId| OpRef { counter: op.counter, actor: change.actor_of(op) };
        let rows = &change.rows[(made.counter - change.start_op) as usize..];
        let is_object = |op: &OpId| view.kind(ObjId::Made(name(*op))).is_ok();
        let mut fields = BTreeMap::new();
        for row in rows {
            if let (ObjectId::Made(object), Key::Map(key)) = (row.object, row.key)
                && name(object) == made
            {
                fields.insert(key.to_owned(), plain_value(row.action));
            }
        }
        Ok(Self {
            is_replacement: change.preds(&rows[0]).iter().any(is_object),
            is_default: derived::actor(bytes).is_some(),
            last: Some(OpRef { counter: made.counter + rows.len() as u32 - 1, ..made }),
            fields,
        })
    }

    /// Whether an operation within the object is part of the change that created it.
    pub(super) fn includes(&self, op: OpRef) -> bool {
        self.last.is_some_and(|last| op.actor == last.actor && op.counter <= last.counter)
    }
}

fn plain_value(action: Action<'_>) -> Option<Scalar> {
    let Action::Set(value) = action else { return None };
    Some(match value {
        Value::Null => Scalar::Null,
        Value::Boolean(value) => value.into(),
        Value::Uint(value) => value.into(),
        Value::Int(value) => value.into(),
        Value::F64(value) => value.into(),
        Value::Str(value) => value.into(),
        Value::Bytes(value) => value.to_vec().into(),
        Value::Timestamp(value) => Scalar::Timestamp(value),
        Value::Counter(_) => return None,
    })
}

impl View<'_> {
    /// Returns how an object was created. The first call decodes that change.
    pub(super) fn creation(&self, object: ObjId) -> Result<Arc<Creation>, ViewError> {
        let ObjId::Made(made) = object else { return Ok(Arc::default()) };
        let Some(hash) = self.change_of(made)? else { return Ok(Arc::default()) };
        let load = || Creation::of(self, made, &self.change_bytes(hash)?);
        self.body().cache().creations.get_or_load(object, load)
    }
}
