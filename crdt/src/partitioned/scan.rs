//! Reading all keys, page by page.

use std::{fmt, str::FromStr};

use data_encoding::HEXLOWER;
use minicbor::bytes::ByteVec;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    PartitionError, PartitionedMap,
    proto::{MapRequest, MapResponse, Page, join_pages, message::MAX_PAGE_KEYS},
};
use crate::{
    log::proto::map::{MAX_KEY, Rule},
    maps::{Key, decode},
};

/// The position where a scan resumes. Formatted as the partition, a dot, and the key in hex.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanCursor {
    partition: u16,
    /// The inclusive lower bound of the keys.
    from: Vec<u8>,
}

impl fmt::Display for ScanCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.partition, HEXLOWER.encode(&self.from))
    }
}

/// An error parsing a [`ScanCursor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid scan cursor: expected <partition>.<hex key>, as returned with the previous page")]
pub struct ParseCursorError;

impl FromStr for ScanCursor {
    type Err = ParseCursorError;

    fn from_str(text: &str) -> Result<Self, ParseCursorError> {
        let (partition, from) = text.split_once('.').ok_or(ParseCursorError)?;
        let from = HEXLOWER.decode(from.as_bytes()).map_err(|_| ParseCursorError)?;
        let partition = partition.parse().map_err(|_| ParseCursorError)?;
        // A key's successor is the key followed by a zero byte.
        let is_key = from.len() <= MAX_KEY + 1;
        is_key.then_some(Self { partition, from }).ok_or(ParseCursorError)
    }
}

/// A page of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanPage<K, V> {
    /// Keys of one partition in ascending order, each with its latest value.
    pub items: Vec<(K, V)>,
    /// The number of keys skipped because the key or value is of another type, so that one bad
    /// write doesn't hide the rest.
    pub unreadable: usize,
    /// The cursor for the next page, or `None` at the end.
    pub next: Option<ScanCursor>,
}

impl<K: Key, V: Serialize + DeserializeOwned> PartitionedMap<K, V> {
    /// Reads one page of keys and values, from a cursor or from the start. Partitions are scanned
    /// in turn, each in ascending key order. A page has at most `limit` keys (capped at 1,024) from
    /// one partition, and may be empty even if more pages follow. Each page is a separate read at
    /// the map's level, so concurrent writes may or may not appear in later pages.
    ///
    /// # Errors
    /// Too few owners answered in time.
    pub async fn scan(
        &self,
        from: Option<ScanCursor>,
        limit: usize,
    ) -> Result<ScanPage<K, V>, PartitionError> {
        let ScanCursor { partition, from } = from.unwrap_or_default();
        let placement = self.shared().placement(self.until()).await?;
        if !placement.partitions().contains(&partition) {
            return Ok(ScanPage { items: Vec::new(), unreadable: 0, next: None });
        }
        let limit = limit.clamp(1, MAX_PAGE_KEYS);
        let request = MapRequest::Scan {
            partition,
            from: ByteVec::from(from),
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
        };
        let answers = self.query(partition, &request, MapResponse::page).await?;
        let (peers, pages): (Vec<_>, Vec<Page>) = answers.into_iter().unzip();
        let joined = join_pages(&pages);
        self.repair(partition, &peers, &joined.stale);
        let mut items = Vec::with_capacity(joined.keys.len());
        let (mut unreadable, mut cut) = (0, None);
        for (key, elements) in joined.keys {
            if items.len() + unreadable == limit {
                cut = Some(key);
                break;
            }
            let Some(latest) = Rule::Last.resolve(elements).pop() else { continue };
            match (K::from_key(&key), decode(&latest.value)) {
                (Some(key), Ok(value)) => items.push((key, value)),
                _ => unreadable += 1,
            }
        }
        let successor = joined.next.map(|last| [&last[..], &[0]].concat());
        let on = cut.or(successor).map(|from| ScanCursor { partition, from });
        let other = ScanCursor { partition: partition.saturating_add(1), from: Vec::new() };
        let other = placement.partitions().contains(&other.partition).then_some(other);
        Ok(ScanPage { items, unreadable, next: on.or(other) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_text_and_back() {
        let cursor = ScanCursor { partition: 7, from: b"key\0".to_vec() };
        assert_eq!(cursor.to_string(), "7.6b657900");
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
        assert_eq!("0.".parse(), Ok(ScanCursor::default()));
        for text in ["", "7", "x.00", "7.0", "7.zz", "70000.00"] {
            assert_eq!(text.parse::<ScanCursor>(), Err(ParseCursorError), "{text}");
        }
    }
}
