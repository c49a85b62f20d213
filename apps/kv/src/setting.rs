//! Typed configuration values that can be watched.

use std::{fmt, marker::PhantomData};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    error::Error,
    rpc::{Compare, KeyValue, RangeRequest, RequestOp, TxnRequest},
    store::Store,
};

/// A key whose value is a `T` in JSON, so that operators can edit it with any client.
///
/// All calls are linearizable. They fail if the group is unavailable or the value is not a valid
/// `T`.
pub struct Setting<T> {
    store: Store,
    key: Bytes,
    /// The `mod_revision` of the value that `changed` last returned, or 0 if the key was missing.
    seen: Option<i64>,
    value: PhantomData<fn() -> T>,
}

impl<T> fmt::Debug for Setting<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setting").field("key", &self.key).finish_non_exhaustive()
    }
}

impl Store {
    /// Returns the setting that is stored at a key.
    pub fn setting<T>(&self, key: impl AsRef<[u8]>) -> Setting<T> {
        let key = Bytes::copy_from_slice(key.as_ref());
        Setting { store: self.clone(), key, seen: None, value: PhantomData }
    }
}

fn mismatch(error: serde_json::Error) -> Error {
    Error::Type { reason: error.to_string() }
}

fn decode<T: DeserializeOwned>(kv: Option<&KeyValue>) -> Result<Option<T>, Error> {
    kv.map(|kv| serde_json::from_slice(&kv.value).map_err(mismatch)).transpose()
}

impl<T: Serialize + DeserializeOwned> Setting<T> {
    /// Returns the value, if there is one.
    pub async fn get(&self) -> Result<Option<T>, Error> {
        decode(self.store.get(&self.key).await?.as_ref())
    }

    /// Sets the value.
    pub async fn set(&self, value: &T) -> Result<(), Error> {
        self.store.put(&self.key, serde_json::to_vec(value).map_err(mismatch)?).await.map(drop)
    }

    /// Atomically replaces the value with the result of `change`, and returns the new value.
    /// `change` runs again after a conflicting write. If it returns `None`, nothing is written.
    pub async fn update(
        &self,
        mut change: impl FnMut(Option<T>) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        loop {
            let old = self.store.get(&self.key).await?;
            let Some(new) = change(decode(old.as_ref())?) else { return Ok(None) };
            let unchanged = Compare::modified_at(&self.key, old.map_or(0, |kv| kv.mod_revision));
            let put = RequestOp::put(&self.key, serde_json::to_vec(&new).map_err(mismatch)?);
            if self.store.txn(TxnRequest::new([unchanged], [put])).await?.succeeded {
                return Ok(Some(new));
            }
        }
    }

    /// Waits for the value to change, and returns it. The first call returns the current value
    /// immediately. Intermediate values may be skipped. Can be called again after an error. Cancel
    /// safe.
    pub async fn changed(&mut self) -> Result<Option<T>, Error> {
        loop {
            let found = self.store.range(RangeRequest::key(&self.key)).await?;
            let revision = Some(found.kvs.first().map_or(0, |kv| kv.mod_revision));
            if std::mem::replace(&mut self.seen, revision) != revision {
                return decode(found.kvs.first());
            }
            let revision = found.header.unwrap_or_default().revision + 1;
            // If the watch fails, reading again either catches up or reports the cause.
            if let Ok(mut watch) =
                self.store.watch(RangeRequest { revision, ..RangeRequest::key(&self.key) })
            {
                let _ = watch.next().await;
            }
        }
    }
}
