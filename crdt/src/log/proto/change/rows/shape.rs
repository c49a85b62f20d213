//! Validation of each operation's combination of fields (rule A7), and of the bounds on increments
//! (rule A8).

use super::{Action, Key, Kind, ObjectId, Raw, Row, Value};
use crate::log::proto::change::{DecodeError, MAX_KEY, MAX_MARK_NAME, MAX_MARK_VALUE};

/// Checks operation shapes in order. A mark's end must directly follow its begin.
#[derive(Debug, Default)]
pub(super) struct ShapeChecker {
    /// The object of the mark started by the previous operation.
    open: Option<ObjectId>,
}

impl ShapeChecker {
    /// Checks the operation at index `place` of its change and converts it to a row.
    pub(super) fn check<'a>(&mut self, place: usize, raw: Raw<'a>) -> Result<Row<'a>, DecodeError> {
        let shape = DecodeError::Shape(place);
        if matches!(raw.key, Key::Map(key) if key.len() > MAX_KEY) {
            return Err(DecodeError::KeyLength);
        }
        let action = action(&raw, shape)?;
        let ends = matches!(action, Action::MarkEnd { .. });
        // Rejects both an end without a begin and a begin without an end.
        if self.open.take() != ends.then_some(raw.object) {
            return Err(shape);
        }
        if matches!(action, Action::MarkBegin { .. }) {
            self.open = Some(raw.object);
        }
        has_valid_target(&raw, &action).then_some(()).ok_or(shape)?;
        let Raw { object, key, insert, preds, .. } = raw;
        Ok(Row { object, key, insert, action, preds })
    }

    /// Checks that no mark is left open. `operations` is the total number of operations.
    pub(super) fn finish(&self, operations: usize) -> Result<(), DecodeError> {
        self.open.is_none().then_some(()).ok_or(DecodeError::Shape(operations.saturating_sub(1)))
    }
}

/// Returns the operation's action, if its value, mark name and expand flag are valid for it.
fn action<'a>(raw: &Raw<'a>, shape: DecodeError) -> Result<Action<'a>, DecodeError> {
    let plain = !raw.expand && raw.mark_name.is_none();
    let null = raw.value == Value::Null;
    match raw.action {
        0 if plain && null => Ok(Action::Make(Kind::Map)),
        2 if plain && null => Ok(Action::Make(Kind::List)),
        4 if plain && null => Ok(Action::Make(Kind::Text)),
        1 if plain => Ok(Action::Set(raw.value)),
        3 if plain && null => Ok(Action::Delete),
        5 if plain && matches!(raw.value, Value::Int(_)) => {
            raw.value.as_increment().map(Action::Increment).ok_or(DecodeError::Increment)
        }
        7 => mark(raw, shape),
        _ => Err(shape),
    }
}

fn mark<'a>(raw: &Raw<'a>, shape: DecodeError) -> Result<Action<'a>, DecodeError> {
    let (value, expand) = (raw.value, raw.expand);
    match raw.mark_name {
        Some(name) if name.is_empty() || name.len() > MAX_MARK_NAME => Err(DecodeError::MarkName),
        Some(_) if raw.value_len > MAX_MARK_VALUE => Err(DecodeError::MarkValue),
        Some(name) => Ok(Action::MarkBegin { name, value, expand }),
        None if value == Value::Null => Ok(Action::MarkEnd { expand }),
        None => Err(shape),
    }
}

/// Whether the key, insert flag and predecessors are valid for the action.
fn has_valid_target(raw: &Raw<'_>, action: &Action<'_>) -> bool {
    let inserts = raw.insert && !matches!(raw.key, Key::Map(_)) && raw.preds.is_empty();
    let replaces = !raw.insert && raw.key != Key::Head;
    match action {
        Action::Set(_) | Action::Make(_) => inserts || replaces,
        Action::Delete | Action::Increment(_) => replaces && !raw.preds.is_empty(),
        Action::MarkBegin { .. } | Action::MarkEnd { .. } => inserts,
    }
}
