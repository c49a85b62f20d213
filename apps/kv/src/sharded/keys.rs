//! Maps keys to hash slots, and converts them to and from the form in which shards store them.

use aether_core::Domain;
use bytes::Bytes;

use crate::{
    error::Error,
    machine::shard::{HASH_PREFIX_LEN, slot_of},
    rpc::{KeyValue, TxnRequest, TxnResponse},
};

const SLOT: Domain = Domain::new("aether 2026-12 sharded map point v1");

/// Returns a key's tag: the bytes between the first `{` and the next `}`, if there are any. Redis
/// Cluster uses the same rule.
pub(super) fn tag(key: &[u8]) -> Option<&[u8]> {
    let rest = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
    Some(&rest[..rest.iter().position(|byte| *byte == b'}')?]).filter(|tag| !tag.is_empty())
}

/// Returns a key as shards store it, with its hash prefix prepended.
pub(super) fn stored(key: &[u8]) -> Bytes {
    [&SLOT.hash(tag(key).unwrap_or(key)).as_bytes()[..HASH_PREFIX_LEN], key].concat().into()
}

/// Strips the hash prefix from a stored key.
pub(super) fn strip(kv: &mut KeyValue) {
    kv.key = kv.key.slice(HASH_PREFIX_LEN..);
}

/// Prepends the hash prefix to every key of a validated transaction. Returns the hash slot, which
/// all keys must share.
pub(super) fn store_all(request: &mut TxnRequest) -> Result<u32, Error> {
    let mut keys = Vec::new();
    collect(request, &mut keys)?;
    let first = keys.first().map(|key| Bytes::clone(key));
    let first =
        first.ok_or(Error::Invalid("invalid transaction: it must contain at least one key"))?;
    // Compare tags rather than slots, so that a hash collision doesn't make a transaction valid.
    if keys.iter().any(|key| tag(key).unwrap_or(key) != tag(&first).unwrap_or(&first)) {
        let why =
            "all keys in a transaction must have the same tag, like {ada}/cart and {ada}/orders";
        return Err(Error::Invalid(why));
    }
    keys.into_iter().for_each(|key| *key = stored(key));
    Ok(slot_of(&stored(&first)))
}

fn collect<'a>(request: &'a mut TxnRequest, keys: &mut Vec<&'a mut Bytes>) -> Result<(), Error> {
    let mut is_plain = true;
    for compare in &mut request.compare {
        is_plain &= compare.range_end.is_empty();
        keys.push(&mut compare.key);
    }
    for op in request.success.iter_mut().chain(&mut request.failure) {
        if let Some(range) = &mut op.request_range {
            is_plain &= range.range_end.is_empty() && range.revision == 0 && !range.serializable;
            keys.push(&mut range.key);
        } else if let Some(put) = &mut op.request_put {
            is_plain &= put.lease == 0 && !put.ignore_value;
            keys.push(&mut put.key);
        } else if let Some(delete) = &mut op.request_delete_range {
            is_plain &= delete.range_end.is_empty();
            keys.push(&mut delete.key);
        } else if let Some(nested) = &mut op.request_txn {
            collect(nested, keys)?;
        }
    }
    let why = "sharded maps don't support key ranges, leases, past revisions, `serializable` or \
               `ignore_value`";
    if is_plain { Ok(()) } else { Err(Error::Invalid(why)) }
}

/// Strips the hash prefix from every key in a response.
pub(super) fn strip_all(response: &mut TxnResponse) {
    for op in &mut response.responses {
        op.response_range.iter_mut().flat_map(|range| &mut range.kvs).for_each(strip);
        op.response_put.iter_mut().flat_map(|put| &mut put.prev_kv).for_each(strip);
        op.response_delete_range.iter_mut().flat_map(|delete| &mut delete.prev_kvs).for_each(strip);
        op.response_txn.iter_mut().for_each(|nested| strip_all(nested));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tag_is_the_text_in_the_first_braces() {
        let tags = ["{a}{b}", "x{a}", "{{a}}", "{}{a}", "{a", "}a{"].map(|key| tag(key.as_bytes()));
        assert_eq!(tags, [Some(&b"a"[..]), Some(b"a"), Some(b"{a"), None, None, None]);
        assert_eq!(slot_of(&stored(b"{a}/1")), slot_of(&stored(b"a")));
    }

    #[test]
    fn hash_slots_are_stable_across_releases() {
        assert_eq!(slot_of(&stored(b"a")), 460_564_216);
    }
}
