//! Changing a value without erasing the fields that its type doesn't know.

use ciborium::Value;
use serde::{Serialize, de::DeserializeOwned};

use super::{AsKey, Key, LookupError, Map, WriteError, decode, encode};

/// An error [updating](Map::update) a value. Nothing was written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// The value can't be read.
    #[error(transparent)]
    Read(#[from] LookupError),
    /// The value can't be written.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl<K: Key, V: Serialize + DeserializeOwned, Q: AsKey<K> + ?Sized> Map<K, V, Q> {
    /// Changes the value of a key, and keeps the fields that `V` doesn't know, such as those that a
    /// later version of your program has added. Returns `None` if the key is absent.
    ///
    /// This is a [`get`](Self::get) and a [`put`](Self::put), and no transaction: it replaces a
    /// write that reaches this node between the two. An item of a list keeps its unknown fields
    /// if it is unchanged, or edited in its place.
    ///
    /// # Errors
    /// See [`UpdateError`].
    pub async fn update<R>(
        &self,
        key: &Q,
        change: impl FnOnce(&mut V) -> R,
    ) -> Result<Option<R>, UpdateError> {
        let untyped = self.with_values::<Value>();
        let Some(stored) = untyped.get(key)? else { return Ok(None) };
        let mut value: V = decode(&encode(&stored)?)?;
        let before = decode(&encode(&value)?)?;
        let result = change(&mut value);
        let after = decode(&encode(&value)?)?;
        if after != before {
            untyped.put(key, &carry_over(&stored, &before, after)).await?;
        }
        Ok(Some(result))
    }
}

fn field<'a>(fields: &'a [(Value, Value)], key: &Value) -> Option<&'a Value> {
    fields.iter().find(|(other, _)| other == key).map(|(_, value)| value)
}

/// Returns `after` with what `stored` has beyond `before`. Recursion is bounded by the decoder.
fn carry_over(stored: &Value, before: &Value, after: Value) -> Value {
    match (stored, before, after) {
        (_, _, after) if after == *before => stored.clone(),
        (Value::Map(stored), Value::Map(before), Value::Map(after)) => {
            let mut fields = Vec::new();
            for (key, after) in after {
                let value = match field(stored, &key).zip(field(before, &key)) {
                    Some((stored, before)) => carry_over(stored, before, after),
                    None => after,
                };
                fields.push((key, value));
            }
            let is_unknown = |key| field(before, key).or(field(&fields, key)).is_none();
            let unknown: Vec<_> =
                stored.iter().filter(|(key, _)| is_unknown(key)).cloned().collect();
            Value::Map([fields, unknown].concat())
        }
        (Value::Array(stored), Value::Array(before), Value::Array(after))
            if stored.len() == before.len() =>
        {
            Value::Array(carry_over_items(stored, before, after))
        }
        (_, _, after) => after,
    }
}

fn carry_over_items(stored: &[Value], before: &[Value], after: Vec<Value>) -> Vec<Value> {
    let mut unused: Vec<_> = (0..before.len()).collect();
    let mut take = |is_origin: &dyn Fn(usize) -> bool| {
        unused.iter().position(|index| is_origin(*index)).map(|found| unused.remove(found))
    };
    let unchanged: Vec<_> =
        after.iter().map(|item| take(&|index| before[index] == *item)).collect();
    let mut next = 0;
    let mut items = Vec::new();
    for (item, unchanged) in after.into_iter().zip(unchanged) {
        items.push(match unchanged.or_else(|| take(&|index| index == next)) {
            Some(origin) => {
                next = origin + 1;
                carry_over(&stored[origin], &before[origin], item)
            }
            None => item,
        });
    }
    items
}
