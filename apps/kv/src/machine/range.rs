//! Reading ranges.

use bytes::Bytes;

use super::rows::{Rows, Version};
use crate::{
    error::Error,
    rpc::{KeyValue, RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget},
};

/// The maximum bytes of keys and values that one range returns.
pub(crate) const MAX_RESPONSE: u64 = 1 << 30;

/// Iterates over the keys that exist in a range at a revision, or now for 0.
pub(crate) fn live<'a>(
    rows: &'a impl Rows,
    (key, end): (&[u8], &[u8]),
    revision: i64,
) -> Box<dyn Iterator<Item = (Bytes, Version)> + 'a> {
    Box::new(rows.versions(key, end).filter_map(move |(key, mut version)| {
        while revision > 0 && version.mod_revision > revision {
            version = rows.record(&version)?.previous?;
        }
        version.is_live().then_some((key, version))
    }))
}

fn passes_filters(request: &RangeRequest, version: &Version) -> bool {
    let within = |value: i64, min: i64, max: i64| value >= min && (max == 0 || value <= max);
    within(version.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(version.create_revision, request.min_create_revision, request.max_create_revision)
}

/// Reads a range whose revision has been checked. Values are read only for the keys returned, but
/// counting visits every key.
pub(crate) fn read(rows: &impl Rows, request: &RangeRequest) -> Result<RangeResponse, Error> {
    let (target, is_descending) =
        (request.sort_target(), request.sort_order() == SortOrder::Descend);
    let limit = usize::try_from(request.limit).ok().filter(|it| *it > 0).unwrap_or(usize::MAX);
    let is_in_order = target == SortTarget::Key && !is_descending;
    let (mut found, mut count) = (Vec::new(), 0);
    for (key, version) in live(rows, (&request.key, &request.range_end), request.revision) {
        count += 1;
        let has_enough = request.count_only || (is_in_order && found.len() > limit);
        if !has_enough && passes_filters(request, &version) {
            found.push((key, version));
        }
    }
    match target {
        SortTarget::Key => {}
        SortTarget::Version => found.sort_by_key(|(_, it)| it.version),
        SortTarget::Create => found.sort_by_key(|(_, it)| it.create_revision),
        SortTarget::Mod => found.sort_by_key(|(_, it)| it.mod_revision),
        SortTarget::Value => {
            check_size(&found)?;
            found.sort_by_cached_key(|(_, it)| rows.record(it).map(|record| record.value));
        }
    }
    if is_descending {
        found.reverse();
    }
    let more = found.len() > limit;
    found.truncate(limit);
    let kvs = match request.keys_only {
        true => found.into_iter().map(|(key, it)| it.with(key, Bytes::new())).collect(),
        false => load_all(rows, found)?,
    };
    Ok(RangeResponse { header: ResponseHeader::at(rows.meta().revision), kvs, more, count })
}

fn check_size(found: &[(Bytes, Version)]) -> Result<(), Error> {
    let size: u64 = found.iter().map(|(_, version)| version.size).sum();
    if size > MAX_RESPONSE { Err(Error::LargeResponse) } else { Ok(()) }
}

fn load_all(rows: &impl Rows, found: Vec<(Bytes, Version)>) -> Result<Vec<KeyValue>, Error> {
    check_size(&found)?;
    Ok(found.into_iter().map(|(key, version)| rows.load(key, &version)).collect())
}
