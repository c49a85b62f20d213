//! Paginated reads of maps.

use std::ops::Bound;

use aether_crdt::{LookupError, Map};
use aether_node_api::{
    problem::Problem,
    spaces::{MapEntry, MapPage},
};
use aether_node_frame::server::params;
use axum::{
    Json,
    extract::{Path, Query, State},
};
use serde::Deserialize;

use super::{blocking, open, value::AnyJson};
use crate::spaces::Api;

/// Default number of entries per page.
const DEFAULT_LIMIT: usize = 100;

/// Maximum number of entries per page.
const MAX_ENTRIES: usize = 1000;

/// Total size of the keys and JSON values, in bytes, after which a page takes no more entries.
const MAX_BYTES: usize = 4 << 20;

/// Query parameters for a page of a map.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PageQuery {
    prefix: String,
    after: Option<String>,
    before: Option<String>,
    reverse: bool,
    limit: Option<usize>,
}

/// Returns a page of a map, in byte order of the keys. A page ends after 4 MiB, even if
/// the limit isn't reached.
#[utoipa::path(get, path = "/v1/spaces/{space}/maps/{map}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("map" = String, Path, description = "The map's name."),
        ("prefix" = Option<String>, Query, description = "Only keys with this prefix."),
        ("after" = Option<String>, Query,
            description = "Only keys after this one: the previous page's `next`."),
        ("before" = Option<String>, Query, description = "Only keys before this one."),
        ("reverse" = Option<bool>, Query,
            description = "Start with the last key. `next` is then the next page's `before`."),
        ("limit" = Option<usize>, Query, description = "100 by default, 1,000 at most."),
    ),
    responses(
        (status = 200, body = MapPage),
        (status = 404, description = "No such space.", body = Problem),
        (status = 500, description = "The stored data can't be read.", body = Problem),
    ))]
pub(super) async fn page(
    State(api): State<Api>,
    Path((space, map)): Path<(String, String)>,
    Query(query): Query<PageQuery>,
) -> Result<Json<MapPage>, Problem> {
    let map = open(&api.spaces, &space).await?.map(&map);
    let limit = params::page_limit(query.limit.unwrap_or(DEFAULT_LIMIT), MAX_ENTRIES);
    blocking(move || read(&map, &query, limit)).await.map(Json)
}

fn read(
    map: &Map<Vec<u8>, AnyJson>,
    query: &PageQuery,
    limit: usize,
) -> Result<MapPage, LookupError> {
    let mut page = MapPage { entries: Vec::new(), next: None, unreadable: 0 };
    let keys = keys(&query.prefix, query.after.as_deref(), query.before.as_deref());
    let Some(mut items) = keys.map(|keys| map.range(keys)) else { return Ok(page) };
    let mut bytes = 0;
    while let Some(item) = if query.reverse { items.next_back() } else { items.next() } {
        let (key, AnyJson(value)) = match item {
            Ok((key, value)) => (String::from_utf8(key), value),
            Err(LookupError::Store(error)) => return Err(error.into()),
            // One malformed value must not hide the others.
            Err(_) => {
                page.unreadable += 1;
                continue;
            }
        };
        let Ok(key) = key else {
            page.unreadable += 1;
            continue;
        };
        bytes += key.len() + value.to_string().len();
        let is_full = page.entries.len() + 1 == limit || bytes >= MAX_BYTES;
        page.next = is_full.then(|| key.clone());
        page.entries.push(MapEntry { key, value });
        if is_full {
            break;
        }
    }
    Ok(page)
}

/// The bounds of a key range.
type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);

/// Returns the range of keys with `prefix` between two others; `None` if there can't be any.
fn keys(prefix: &str, after: Option<&str>, before: Option<&str>) -> Option<Bounds> {
    let from = after.map(|after| format!("{after}\0")).unwrap_or_default().max(prefix.to_owned());
    // The smallest key past the prefix. UTF-8 never contains 0xff, so this can't overflow.
    let past_prefix =
        prefix.as_bytes().split_last().map(|(last, start)| [start, &[last + 1]].concat());
    let below = past_prefix.into_iter().chain(before.map(Vec::from)).min();
    let is_empty = below.as_deref().is_some_and(|below| below <= from.as_bytes());
    let below = below.map_or(Bound::Unbounded, Bound::Excluded);
    (!is_empty).then(|| (Bound::Included(from.into()), below))
}

#[cfg(test)]
mod tests {
    use std::ops::RangeBounds as _;

    use super::*;

    #[test]
    fn a_range_holds_the_keys_with_its_prefix_between_its_ends() {
        let all = ["", "a", "b", "b/", "b/1", "b/2", "b0", "c", "\u{10ffff}"];
        let ends = || all.map(Some).into_iter().chain([None]);
        for prefix in ["", "b", "b/", "z", "\u{10ffff}"] {
            for (after, before) in ends().flat_map(|after| ends().map(move |end| (after, end))) {
                let range = keys(prefix, after, before);
                for key in all {
                    let is_between =
                        after.is_none_or(|end| key > end) && before.is_none_or(|end| key < end);
                    let found = range.as_ref().is_some_and(|range| range.contains(&Vec::from(key)));
                    let expected = key.starts_with(prefix) && is_between;
                    assert_eq!(found, expected, "{key:?} of {prefix:?} in {after:?}..{before:?}");
                }
            }
        }
    }
}
