//! Reading and writing the keys of a sharded map.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;

use super::{
    handle::ShardedMap,
    keys::{self, stored},
    replica::{Read, Request, Scan},
    router::Target,
};
use crate::{
    error::Error,
    limits::MAX_REQUEST,
    machine::{
        Command, Import, Op, check_id, check_key,
        shard::{HASH_PREFIX_LEN, SLOTS, first_key, slot_of},
        validate,
    },
    rpc::{KeyValue, PutRequest, RequestOp, TxnRequest, TxnResponse},
};

/// The maximum number of keys in a batch for one shard.
const MAX_BATCH_KEYS: usize = 1024;
/// The size at which a batch for one shard is full.
const MAX_BATCH_BYTES: usize = 512 << 10;
/// The maximum shards that one call writes to at a time.
const MAX_BATCHES: usize = 16;

#[expect(clippy::disallowed_methods, reason = "request ids must be unique across nodes")]
fn random_id() -> [u8; 16] {
    rand::random()
}

/// Checks a key and a value, and returns them as a shard stores them.
fn pair(key: &[u8], value: &[u8]) -> Result<KeyValue, Error> {
    check_key(key)?;
    if value.len() > MAX_REQUEST {
        return Err(Error::TooLarge);
    }
    Ok(KeyValue { key: stored(key), value: Bytes::copy_from_slice(value), ..KeyValue::default() })
}

/// Reading and writing keys. All methods fail if the request is invalid or the shard is
/// unavailable.
///
/// Revisions are per shard. A key's revision never decreases, but the revisions of different keys
/// can't be compared.
impl ShardedMap {
    /// Returns a key with its value and revisions.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let mut done = self.txn(TxnRequest::new([], [RequestOp::get(key)])).await?;
        Ok(done.responses.pop().and_then(|op| op.response_range?.kvs.pop()))
    }

    /// Sets a key, and returns its new revision.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        Ok(self.txn(TxnRequest::new([], [RequestOp::put(key, value)])).await?.revision())
    }

    /// Deletes a key, and returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        let done = self.txn(TxnRequest::new([], [RequestOp::delete(key)])).await?;
        let mut deletions = done.responses.iter().flat_map(|op| &op.response_delete_range);
        Ok(deletions.any(|deletion| deletion.deleted > 0))
    }

    /// Runs a transaction atomically. All its keys must have the same tag, key ranges are not
    /// supported, and the response is limited to 3 MiB.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        self.txn_once(random_id(), request).await
    }

    /// Runs a transaction at most once per request id and tag, like
    /// [`Store::txn_once`](crate::Store::txn_once). This holds even if the keys move to another
    /// shard between retries.
    pub async fn txn_once(
        &self,
        id: impl AsRef<[u8]>,
        mut request: TxnRequest,
    ) -> Result<TxnResponse, Error> {
        let writes = validate(&request)?;
        let slot = keys::store_all(&mut request)?;
        let mut response = match writes {
            true => self.write(slot, id.as_ref(), Op::Txn(request)).await?,
            false => {
                let read = Request::Read(Read { slot, txn: request });
                self.router().call(Target::Owner(slot), read).await?.txn
            }
        };
        keys::strip_all(&mut response);
        Ok(response)
    }

    /// Appends to a key's value, at most once per request id and tag. Creates the key if it is
    /// missing. Returns its new revision.
    pub async fn append_once(
        &self,
        id: impl AsRef<[u8]>,
        key: impl AsRef<[u8]>,
        suffix: impl AsRef<[u8]>,
    ) -> Result<i64, Error> {
        let KeyValue { key, value, .. } = pair(key.as_ref(), suffix.as_ref())?;
        let slot = slot_of(&key);
        let append = Op::Append(PutRequest { key, value, ..PutRequest::default() });
        Ok(self.write(slot, id.as_ref(), append).await?.revision())
    }

    /// Sets many keys, much faster than separate puts. Each put is linearizable, but the call is
    /// not atomic: after an error, any of the puts may have been applied. If a key or value is
    /// invalid, none is applied.
    pub async fn put_all<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), Error> {
        let table = self.table()?;
        let mut shards = BTreeMap::<_, Vec<KeyValue>>::new();
        for (key, value) in pairs {
            let kv = pair(key.as_ref(), value.as_ref())?;
            shards.entry(table.owners(slot_of(&kv.key)).next()).or_default().push(kv);
        }
        let loads: Vec<_> = shards.into_values().map(|kvs| self.load(kvs)).collect();
        stream::iter(loads).buffer_unordered(MAX_BATCHES).try_collect().await
    }

    /// Puts keys in batches. Each batch goes to the shard that owns its first key. That shard puts
    /// the keys that it owns, and the rest go into the next batch.
    async fn load(&self, mut kvs: Vec<KeyValue>) -> Result<(), Error> {
        kvs.sort_by(|one, other| one.key.cmp(&other.key));
        let mut rest = &kvs[..];
        while let Some(first) = rest.first() {
            let mut len = 0;
            let fits = |kv: &&KeyValue| {
                let has_room = len < MAX_BATCH_BYTES;
                len += kv.encoded_len();
                has_room
            };
            let kvs = rest.iter().take(MAX_BATCH_KEYS).take_while(fits).cloned().collect();
            let load = Op::Load(Import { kvs, leases: Vec::new() });
            let done = self.write(slot_of(&first.key), &random_id(), load).await?;
            rest = rest.get(done.responses.len()..).unwrap_or_default();
        }
        Ok(())
    }

    async fn write(&self, slot: u32, id: &[u8], op: Op) -> Result<TxnResponse, Error> {
        check_id(id)?;
        let once = [&slot.to_be_bytes(), id].concat().into();
        let write =
            Request::Write(Command { once, op: Some(op), slot: Some(slot), is_timed: false });
        Ok(self.router().call(Target::Owner(slot), write).await?.txn)
    }

    /// Returns the keys with a prefix. To resume a scan, pass its last key as `after`. Keys are
    /// ordered by the hash of their tag, and ascending within a tag. Unless the prefix contains a
    /// complete tag, the scan visits all keys of the map.
    ///
    /// **Consistency.** A key that exists for the whole scan is returned exactly once, with a value
    /// that it had during the scan. The stream ends after an error.
    pub fn scan(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
    ) -> impl Stream<Item = Result<KeyValue, Error>> + Send + use<> {
        let is_tagged = keys::tag(prefix).is_some();
        let start = if is_tagged { stored(prefix) } else { first_key(0).into() };
        let from =
            after.map_or_else(|| start.clone(), |key| [&stored(key)[..], &[0]].concat().into());
        let is_past = is_tagged && from[..HASH_PREFIX_LEN] > start[..HASH_PREFIX_LEN];
        self.pages(prefix, (!is_past).then(|| from.max(start)), SLOTS, false)
    }

    /// Scans a range of hash slots. Linearizable, unless `is_local` allows reading any copy of a
    /// shard.
    pub(super) fn scan_slots(
        &self,
        slots: Range<u64>,
        is_local: bool,
    ) -> impl Stream<Item = Result<KeyValue, Error>> + Send + use<> {
        self.pages(b"", Some(first_key(slots.start).into()), slots.end, is_local)
    }

    /// Reads pages, starting at the stored key `from` and stopping before the hash slot `end`.
    fn pages(
        &self,
        prefix: &[u8],
        from: Option<Bytes>,
        end: u64,
        is_local: bool,
    ) -> impl Stream<Item = Result<KeyValue, Error>> + Send + use<> {
        let is_tagged = keys::tag(prefix).is_some();
        let is_within = move |key: &Bytes| u64::from(slot_of(key)) < end;
        let map = self.clone();
        let prefix = Bytes::copy_from_slice(prefix);
        let page = move |from: Option<Bytes>| {
            let map = map.clone();
            let prefix = prefix.clone();
            async move {
                let Some(from) = from.filter(is_within) else { return Ok(None) };
                let owner = Target::Owner(slot_of(&from));
                let scan = Request::Scan(Scan { prefix, from, is_tagged, is_local });
                let mut page = map.router().call(owner, scan).await?;
                page.kvs.retain(|kv| is_within(&kv.key));
                page.kvs.iter_mut().for_each(keys::strip);
                Ok::<_, Error>(Some((stream::iter(page.kvs).map(Ok), page.next)))
            }
        };
        stream::try_unfold(from, page).try_flatten()
    }
}
