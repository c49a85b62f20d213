//! A stored response, and the row that holds the variants of one URL.

use std::{
    sync::{Arc, Weak},
    time::SystemTime,
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::{
    body::{Feed, SharedBody},
    purge::Tags,
    rules::{freshness::Policy, storing::Audience, vary::Selection},
};

/// The bytes that a row takes in the memory tier and the index, besides its key and responses.
const ROW_OVERHEAD: usize = 256;
/// The bytes that a response takes besides its headers, tags and body.
const RESPONSE_OVERHEAD: usize = size_of::<Stored>() + 448;
/// The bytes that a header takes besides its name and value.
const HEADER_OVERHEAD: usize = 128;
/// The bytes that a tag takes in the index.
const TAG_OVERHEAD: usize = 56;
/// For how many seconds after its lifetime requests may join a body of unknown length. It may be a
/// stream that never ends.
const MAX_JOIN_SECONDS: i64 = 60;

/// A stored response.
#[derive(Clone)]
pub(crate) struct Stored {
    /// The [key](crate::keys) of its row.
    pub(crate) key: Arc<str>,
    pub(crate) status: StatusCode,
    /// The headers, which must be [compact].
    pub(crate) fields: HeaderMap,
    pub(crate) selection: Selection,
    /// The path as the client sent it, if it wasn't normalized. The origin may treat equivalent
    /// paths differently, so the response matches only requests with exactly this path.
    pub(crate) spelling: Option<Arc<str>>,
    /// The scheme and host forwarded to the origin, if any. The response matches only requests with
    /// the same values.
    pub(crate) base: Option<Arc<str>>,
    /// The [partition](crate::origin::Placement) of the requests that this response matches.
    pub(crate) partition: u64,
    /// Whether requests may join the body while it arrives, even after its lifetime.
    pub(crate) is_joinable: bool,
    /// An id that distinguishes this body from earlier ones at its URL, used in the keys of derived
    /// rows.
    pub(crate) generation: u64,
    /// The layout of the body if it is stored in slices, in which case `content` is empty.
    pub(crate) slices: Option<Slices>,
    /// The origin's first response with those slices, while somebody reads it.
    pub(crate) feed: Weak<Feed>,
    pub(crate) audience: Audience,
    pub(crate) policy: Policy,
    pub(crate) content: Arc<SharedBody>,
    /// Body length in bytes, as declared or as received.
    pub(crate) len: Option<u64>,
    pub(crate) tags: Tags,
    /// The body's name in the disk tier, if it is stored separately.
    #[cfg_attr(not(feature = "mesh"), expect(dead_code, reason = "only the disk tier reads it"))]
    pub(crate) name: Option<Arc<str>>,
}

/// The layout of a body that is too large for one row. Lengths are in bytes.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Slices {
    pub(crate) total: u64,
    pub(crate) each: u64,
}

/// Copies headers into one buffer of their own. As they are parsed, they point into their
/// connection's buffer, and would keep all of that alive.
pub(crate) fn compact(fields: &HeaderMap) -> HeaderMap {
    let values: Vec<&[u8]> = fields.values().map(HeaderValue::as_bytes).collect();
    let mut buffer = Bytes::from(values.concat());
    // A clone has no spare capacity.
    let mut copy = fields.clone();
    for value in copy.values_mut() {
        let own = HeaderValue::from_maybe_shared(buffer.split_to(value.len()));
        *value = own.expect("these bytes were a header value");
    }
    copy
}

impl Stored {
    /// Whether this response may be served if the origin fails. A stored 5xx wouldn't help.
    pub(crate) fn may_serve_stale(&self, now: SystemTime) -> bool {
        !self.status.is_server_error() && self.policy.stands_in(now)
    }

    /// Whether the whole body has arrived.
    pub(crate) fn is_complete(&self) -> bool {
        self.content.len().is_some()
    }

    /// Whether the response is meant to be shared and its fetch is still under way. Requests then
    /// join that fetch: another would take as long.
    pub(crate) fn is_arriving(&self, now: SystemTime) -> bool {
        self.is_joinable
            && self.policy.is_of_use()
            && (self.len.is_some() || self.policy.left(now) > -MAX_JOIN_SECONDS)
            && self.content.is_arriving(self.len)
    }

    /// Whether this response matches the same requests as `other`, and so replaces it.
    pub(super) fn replaces(&self, other: &Self) -> bool {
        (&self.selection, &self.spelling) == (&other.selection, &other.spelling)
            && self.partition == other.partition
            && (self.base == other.base || self.base.is_none() || other.base.is_none())
    }

    /// Whether it may answer requests with this scheme and host.
    pub(crate) fn is_for(&self, base: Option<&str>) -> bool {
        self.base.is_none() || self.base.as_deref() == base
    }

    /// Returns the bytes that it takes in memory without its body.
    fn head_size(&self) -> usize {
        let fields = self.fields.iter();
        let fields =
            fields.map(|(name, value)| HEADER_OVERHEAD + name.as_str().len() + value.len());
        let tags = self.tags.iter().map(|tag| TAG_OVERHEAD + tag.len());
        let names =
            self.spelling.iter().chain(&self.base).chain([&self.key]).map(|name| name.len());
        RESPONSE_OVERHEAD + self.selection.len() + fields.chain(tags).chain(names).sum::<usize>()
    }
}

/// The cache's state for one URL.
#[derive(Clone)]
pub(crate) enum Row {
    /// The stored variants, newest first.
    Stored(Arc<[Arc<Stored>]>),
    /// The URL is uncacheable, so its requests aren't collapsed until this time.
    Bypass(SystemTime),
    /// Only partial responses have been seen so far. A full response could be stored for this
    /// audience.
    Partial(Audience),
}

impl Row {
    pub(crate) fn responses(&self) -> &[Arc<Stored>] {
        match self {
            Self::Stored(known) => known,
            Self::Bypass(_) | Self::Partial(_) => &[],
        }
    }

    /// Returns the widest class of requests for which the URL is cacheable, or the anonymous class
    /// if unknown.
    pub(crate) fn audience(&self) -> Audience {
        match self {
            Self::Stored(known) => known.iter().map(|stored| stored.audience).max(),
            Self::Bypass(_) => None,
            Self::Partial(audience) => Some(*audience),
        }
        .unwrap_or(Audience::Strangers)
    }

    /// Whether it has a response for this scheme and host.
    pub(super) fn serves(&self, base: Option<&str>) -> bool {
        self.responses().iter().any(|stored| stored.is_for(base))
    }

    /// Returns the bytes that it takes in memory under a key, without bodies.
    pub(super) fn heads_size(&self, key: &str) -> u64 {
        let heads: usize = self.responses().iter().map(|stored| stored.head_size()).sum();
        (ROW_OVERHEAD + key.len() + heads) as u64
    }

    /// Returns the bytes that its bodies take in memory once they have arrived.
    pub(super) fn bodies_size(&self) -> u64 {
        let retained = self.responses().iter().filter(|stored| stored.content.is_retained());
        retained.filter_map(|stored| stored.len).sum()
    }
}
