//! Reading ranges.

use bytes::Bytes;

use super::rows::{OVERHEAD, Rows, Version};
use crate::{
    error::Error,
    rpc::{RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget},
};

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
pub(crate) fn read(
    rows: &impl Rows,
    request: &RangeRequest,
    budget: &mut u64,
) -> Result<RangeResponse, Error> {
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
            spend(&mut { *budget }, &found, false)?;
            found.sort_by_cached_key(|(_, it)| rows.record(it).map(|record| record.value));
        }
    }
    if is_descending {
        found.reverse();
    }
    let more = found.len() > limit;
    found.truncate(limit);
    spend(budget, &found, request.keys_only)?;
    let kvs = match request.keys_only {
        true => found.into_iter().map(|(key, it)| it.with(key, Bytes::new())).collect(),
        false => found.into_iter().map(|(key, it)| rows.load(key, &it)).collect(),
    };
    Ok(RangeResponse { header: ResponseHeader::at(rows.meta().revision), kvs, more, count })
}

/// Takes the size of some keys, with or without their values, from a budget.
fn spend(budget: &mut u64, found: &[(Bytes, Version)], keys_only: bool) -> Result<(), Error> {
    let size: u64 = found.iter().map(|(key, version)| size_of_one(key, version, keys_only)).sum();
    *budget = budget.checked_sub(size).ok_or(Error::LargeResponse)?;
    Ok(())
}

const fn size_of_one(key: &[u8], version: &Version, keys_only: bool) -> u64 {
    if keys_only { OVERHEAD + key.len() as u64 } else { version.size }
}

/// Returns an upper bound on the bytes that reading a range loads, without loading any.
pub(super) fn size_bound(rows: &impl Rows, request: &RangeRequest) -> u64 {
    if request.count_only {
        return 0;
    }
    let loads_all = request.sort_target() == SortTarget::Value;
    let found = live(rows, (&request.key, &request.range_end), request.revision);
    let sizes = found.map(|(key, it)| size_of_one(&key, &it, request.keys_only && !loads_all));
    let (sum, max) = sizes.fold((0, 0), |(sum, max), size| (sum + size, size.max(max)));
    let limit = u64::try_from(request.limit).ok().filter(|limit| *limit > 0 && !loads_all);
    limit.map_or(sum, |limit| sum.min(limit.saturating_mul(max)))
}
