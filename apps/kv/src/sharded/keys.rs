//! The point of a key, and the form in which a shard stores it.

use aether_core::Domain;
use bytes::Bytes;

use crate::{
    error::Error,
    machine::shard::{POINT_LEN, point_in},
    rpc::{KeyValue, TxnRequest, TxnResponse},
};

const POINT: Domain = Domain::new("aether 2026-12 sharded map point v1");

/// Returns what stands between the first `{` and the next `}`, unless that is nothing. Redis
/// Cluster has the same rule.
pub(super) fn tag(key: &[u8]) -> Option<&[u8]> {
    let rest = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
    Some(&rest[..rest.iter().position(|byte| *byte == b'}')?]).filter(|tag| !tag.is_empty())
}

/// Returns a key as shards store it: after its point.
pub(super) fn stored(key: &[u8]) -> Bytes {
    [&POINT.hash(tag(key).unwrap_or(key)).as_bytes()[..POINT_LEN], key].concat().into()
}

/// Takes the point off a stored key.
pub(super) fn strip(kv: &mut KeyValue) {
    kv.key = kv.key.slice(POINT_LEN..);
}

/// Turns the keys of a valid transaction into stored ones. Returns their one point.
pub(super) fn store_all(request: &mut TxnRequest) -> Result<u32, Error> {
    let mut keys = Vec::new();
    collect(request, &mut keys)?;
    let first = keys.first().map(|key| Bytes::clone(key));
    let first = first.ok_or(Error::Invalid("the transaction names no key"))?;
    // Tags are compared, not points: those of different tags are equal only by chance.
    if keys.iter().any(|key| tag(key).unwrap_or(key) != tag(&first).unwrap_or(&first)) {
        let why =
            "the keys of a transaction need the same tag, as {ada}/cart and {ada}/orders have";
        return Err(Error::Invalid(why));
    }
    keys.into_iter().for_each(|key| *key = stored(key));
    Ok(point_in(&stored(&first)))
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
    let why = "a sharded map takes single keys, without leases, past revisions, `serializable` or \
               `ignore_value`";
    if is_plain { Ok(()) } else { Err(Error::Invalid(why)) }
}

/// Takes the points off the keys in a response.
pub(super) fn strip_all(response: &mut TxnResponse) {
    for op in &mut response.responses {
        op.response_range.iter_mut().flat_map(|it| &mut it.kvs).for_each(strip);
        op.response_put.iter_mut().flat_map(|it| &mut it.prev_kv).for_each(strip);
        op.response_delete_range.iter_mut().flat_map(|it| &mut it.prev_kvs).for_each(strip);
        op.response_txn.iter_mut().for_each(|nested| strip_all(nested));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_braces_with_content_are_the_tag() {
        let tags = ["{a}{b}", "x{a}", "{{a}}", "{}{a}", "{a", "}a{"].map(|it| tag(it.as_bytes()));
        assert_eq!(tags, [Some(&b"a"[..]), Some(b"a"), Some(b"{a"), None, None, None]);
        assert_eq!(point_in(&stored(b"{a}/1")), point_in(&stored(b"a")));
    }

    #[test]
    fn points_are_those_on_the_disks() {
        assert_eq!(point_in(&stored(b"a")), 460_564_216);
    }
}
