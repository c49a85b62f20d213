//! Paged payload storage, so that a part can be read without the rest.

use std::ops::Range;

use super::layout;
use crate::log::proto::{
    id::Position,
    rows::{Base, Rows},
};

/// Page size in bytes, equal to the engine's read size.
const PAGE: usize = 4096;

/// Stores a payload of the entry at a position, from an offset at which a page starts.
pub(super) fn put<R: Rows>(
    rows: &mut R,
    at: Position,
    offset: usize,
    payload: &[u8],
) -> Result<(), R::Error> {
    let mut pages = (offset / PAGE..).zip(payload.chunks(PAGE));
    pages.try_for_each(|(page, bytes)| rows.put(layout::page(at, page), bytes.to_vec()))
}

/// Deletes a payload of `len` bytes.
pub(super) fn delete<R: Rows>(
    rows: &mut R,
    at: Position,
    offset: usize,
    len: usize,
) -> Result<(), R::Error> {
    let mut pages = offset / PAGE..(offset + len).div_ceil(PAGE);
    pages.try_for_each(|page| rows.delete(&layout::page(at, page)))
}

/// Reads a byte range, which must lie within the payload. Returns `None` if the payload isn't
/// stored. Costs one lookup per page, or a scan for more than two pages.
pub(super) fn part<B: Base>(
    rows: &B,
    at: Position,
    part: Range<usize>,
) -> Result<Option<Vec<u8>>, B::Error> {
    let (first, behind) = (part.start / PAGE, part.end.div_ceil(PAGE));
    let mut bytes = Vec::with_capacity((behind - first) * PAGE);
    if behind - first > 2 {
        for row in rows.scan(&layout::page(at, first), Some(&layout::page(at, behind))) {
            bytes.extend_from_slice(&row?.1);
        }
    } else {
        for page in first..behind {
            bytes.extend(rows.get(&layout::page(at, page))?.unwrap_or_default());
        }
    }
    let within = part.start - first * PAGE..part.end - first * PAGE;
    Ok(match bytes.len() < within.end {
        // A concurrent reader may see a half-evicted entry.
        true => None,
        false => {
            bytes.truncate(within.end);
            Some(bytes.split_off(within.start))
        }
    })
}
