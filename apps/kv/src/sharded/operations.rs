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
    machine::{
        Command, Import, MAX_REQUEST, Op, check_id, check_key,
        shard::{POINT_LEN, POINTS, first_key, point_in},
        validate,
    },
    rpc::{KeyValue, PutRequest, RequestOp, TxnRequest, TxnResponse},
};

/// The keys, and their bytes, at which a batch for one shard is full.
const FULL_BATCH: (usize, usize) = (1024, 512 << 10);
/// The maximum shards that one call writes to at a time.
const MAX_BATCHES: usize = 16;

#[expect(clippy::disallowed_methods, reason = "an id must differ from all other nodes'")]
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

/// Keys and values. All of these fail if the request is invalid or the shard doesn't answer.
/// Revisions are those of the key's shard: a key's never fall, but two keys' say nothing of order.
impl ShardedMap {
    /// Returns a key with its value and revisions.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let mut done = self.txn(TxnRequest::new([], [RequestOp::get(key)])).await?;
        Ok(done.responses.pop().and_then(|it| it.response_range?.kvs.pop()))
    }

    /// Sets a key, and returns its new revision.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        Ok(self.txn(TxnRequest::new([], [RequestOp::put(key, value)])).await?.revision())
    }

    /// Deletes a key, and returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        let done = self.txn(TxnRequest::new([], [RequestOp::delete(key)])).await?;
        let mut deletions = done.responses.iter().flat_map(|it| &it.response_delete_range);
        Ok(deletions.any(|it| it.deleted > 0))
    }

    /// Runs a transaction atomically. It names single keys that all have one tag, and its response
    /// has at most 3 MiB.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        self.txn_once(random_id(), request).await
    }

    /// Runs a transaction at most once for an id and a tag, as
    /// [`Store::txn_once`](crate::Store::txn_once) does, wherever its keys have moved meanwhile.
    pub async fn txn_once(
        &self,
        id: impl AsRef<[u8]>,
        mut request: TxnRequest,
    ) -> Result<TxnResponse, Error> {
        let (writes, point) = (validate(&request)?, keys::store_all(&mut request)?);
        let mut response = match writes {
            true => self.write(point, id.as_ref(), Op::Txn(request)).await?,
            false => {
                let read = Request::Read(Read { point, txn: request });
                self.router().call(Target::Owner(point), read).await?.txn
            }
        };
        keys::strip_all(&mut response);
        Ok(response)
    }

    /// Adds bytes to the end of a key's value, at most once for an id and a tag. Creates a missing
    /// key, and returns its new revision.
    pub async fn append_once(
        &self,
        id: impl AsRef<[u8]>,
        key: impl AsRef<[u8]>,
        suffix: impl AsRef<[u8]>,
    ) -> Result<i64, Error> {
        let KeyValue { key, value, .. } = pair(key.as_ref(), suffix.as_ref())?;
        let point = point_in(&key);
        let append = Op::Append(PutRequest { key, value, ..PutRequest::default() });
        Ok(self.write(point, id.as_ref(), append).await?.revision())
    }

    /// Sets many keys, much faster than one by one. Each put is linearizable, but they are not
    /// atomic: after an error other than an invalid pair, any of them may have taken effect.
    pub async fn put_all<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), Error> {
        let (table, mut shards) = (self.table()?, BTreeMap::<_, Vec<KeyValue>>::new());
        for (key, value) in pairs {
            let kv = pair(key.as_ref(), value.as_ref())?;
            shards.entry(table.owners(point_in(&kv.key)).next()).or_default().push(kv);
        }
        let loads: Vec<_> = shards.into_values().map(|kvs| self.load(kvs)).collect();
        stream::iter(loads).buffer_unordered(MAX_BATCHES).try_collect().await
    }

    /// Puts keys in batches. Each goes to the owner of its first key, which takes what it owns.
    async fn load(&self, mut kvs: Vec<KeyValue>) -> Result<(), Error> {
        kvs.sort_by(|one, other| one.key.cmp(&other.key));
        let mut rest = &kvs[..];
        while let Some(first) = rest.first() {
            let mut len = 0;
            let fits = |kv: &&KeyValue| {
                let has_room = len < FULL_BATCH.1;
                len += kv.encoded_len();
                has_room
            };
            let kvs = rest.iter().take(FULL_BATCH.0).take_while(fits).cloned().collect();
            let load = Op::Load(Import { kvs, leases: Vec::new() });
            let done = self.write(point_in(&first.key), &random_id(), load).await?;
            rest = rest.get(done.responses.len()..).unwrap_or_default();
        }
        Ok(())
    }

    async fn write(&self, point: u32, id: &[u8], op: Op) -> Result<TxnResponse, Error> {
        check_id(id)?;
        let once = [&point.to_be_bytes(), id].concat().into();
        let write =
            Request::Write(Command { once, op: Some(op), point: Some(point), is_timed: false });
        Ok(self.router().call(Target::Owner(point), write).await?.txn)
    }

    /// Returns the keys with a prefix, from the start or after the last key of an earlier scan.
    /// Keys with one tag come in ascending order, and tags in that of their hashes. Unless the
    /// prefix has a whole tag, all keys of the map are visited.
    ///
    /// **Consistency.** A key that exists throughout comes once, with a value that it had during
    /// the scan. The stream ends after an error.
    pub fn scan(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
    ) -> impl Stream<Item = Result<KeyValue, Error>> + Send + use<> {
        let is_tagged = keys::tag(prefix).is_some();
        let start = if is_tagged { stored(prefix) } else { first_key(0).into() };
        let from =
            after.map_or_else(|| start.clone(), |key| [&stored(key)[..], &[0]].concat().into());
        let is_past = is_tagged && from[..POINT_LEN] > start[..POINT_LEN];
        self.pages(prefix, (!is_past).then(|| from.max(start)), POINTS, false)
    }

    /// Scans a range of points linearizably or, if `is_local`, at any copy of each shard.
    pub(super) fn scan_points(
        &self,
        points: Range<u64>,
        is_local: bool,
    ) -> impl Stream<Item = Result<KeyValue, Error>> + Send + use<> {
        self.pages(b"", Some(first_key(points.start).into()), points.end, is_local)
    }

    /// Reads page after page from a stored key, and stops before the point `end`.
    fn pages(
        &self,
        prefix: &[u8],
        from: Option<Bytes>,
        end: u64,
        is_local: bool,
    ) -> impl Stream<Item = Result<KeyValue, Error>> + Send + use<> {
        let is_tagged = keys::tag(prefix).is_some();
        let is_within = move |key: &Bytes| u64::from(point_in(key)) < end;
        let (map, prefix) = (self.clone(), Bytes::copy_from_slice(prefix));
        let page = move |from: Option<Bytes>| {
            let (map, prefix) = (map.clone(), prefix.clone());
            async move {
                let Some(from) = from.filter(is_within) else { return Ok(None) };
                let owner = Target::Owner(point_in(&from));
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
