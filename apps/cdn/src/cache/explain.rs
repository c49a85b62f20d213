//! Explanations for operators: what is cached for a URL, or why it isn't cached.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    num::NonZeroUsize,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use http::{HeaderMap, StatusCode, header};
use lru::LruCache;

use super::EdgeCache;
use crate::{
    clock::clock,
    embedding,
    rules::{
        control::Control,
        storing::{Audience, Uncacheable},
    },
    store::Stored,
};

/// Limits on recording why responses weren't cached: the number of URLs, and the length of each.
const MAX_URLS: NonZeroUsize = NonZeroUsize::new(1024).expect("the constant is nonzero");
const MAX_URL_LEN: usize = 2048;
/// Maximum number of hosts whose responses for one address are explained.
const MAX_HOSTS: usize = 16;

/// The reason why a response wasn't stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Uncached {
    /// The response has neither a lifetime nor a validator.
    NoLifetime,
    /// The request had a cookie or credentials, and the response isn't marked as shareable.
    Credentials,
    /// The response sets a cookie.
    SetCookie,
    /// The response is marked `private`.
    Private,
    /// The response, a rule or the request specifies `no-store`.
    NoStore,
    /// The response has `Vary: *`.
    Varies,
    /// The status code is never cacheable, or is cacheable only with an explicit lifetime.
    Status,
    /// The response is too large to be stored whole, and can't be sliced.
    TooLarge,
}

impl Uncached {
    /// Returns the reason's name, which is the `detail` in `Cache-Status`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoLifetime => "no-lifetime",
            Self::Credentials => "credentials",
            Self::SetCookie => "set-cookie",
            Self::Private => "private",
            Self::NoStore => "no-store",
            Self::Varies => "vary",
            Self::Status => "status",
            Self::TooLarge => "too-large",
        }
    }

    /// Returns a description of the cause, with advice on fixing it.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::NoLifetime => {
                "the response has no freshness lifetime; if it is the same for all visitors, send \
                 Cache-Control: max-age, or add a rule"
            }
            Self::Credentials => {
                "the request had a cookie or credentials; if the response is the same for all \
                 visitors, send Cache-Control: public with a max-age, or add such a rule"
            }
            Self::SetCookie => {
                "the response sets a cookie; if it is otherwise the same for all visitors, add \
                 the rule 'max-age=60, private=\"set-cookie\"'"
            }
            Self::Private => {
                "the origin or a rule marks the response as private; a rule's lifetime overrides \
                 the origin only with --share-private, which shows it to all visitors"
            }
            Self::NoStore => {
                "the origin, a rule or the client specifies no-store; a rule's lifetime overrides \
                 the origin only with --share-private, which shows the response to all visitors"
            }
            Self::Varies => "the origin sends Vary: *; list the relevant headers in Vary instead",
            Self::Status => "errors and redirects are cached only if they have a max-age",
            Self::TooLarge => {
                "the response is larger than an eighth of the cache's memory; to be cached in \
                 slices it needs Content-Length, Accept-Ranges, and ETag or Last-Modified"
            }
        }
    }

    pub(super) fn of(
        why: Uncacheable,
        (status, fields): (StatusCode, &HeaderMap),
        control: &Control,
    ) -> Self {
        let sets_cookie = fields.contains_key(header::SET_COOKIE)
            && !control.hidden.contains(&header::SET_COOKIE);
        match why {
            Uncacheable::Forbidden => Self::NoStore,
            Uncacheable::Private if control.private => Self::Private,
            Uncacheable::Private if sets_cookie => Self::SetCookie,
            Uncacheable::Private => Self::Credentials,
            Uncacheable::Varies => Self::Varies,
            Uncacheable::Useless | Uncacheable::Method if status.is_success() => Self::NoLifetime,
            Uncacheable::Useless | Uncacheable::Method | Uncacheable::Status => Self::Status,
        }
    }
}

/// The latest reason why each URL wasn't cached, by cache key.
pub(super) struct Reasons(Mutex<LruCache<Arc<str>, Uncached>>);

impl Reasons {
    pub(super) fn new() -> Self {
        Self(Mutex::new(LruCache::new(MAX_URLS)))
    }

    fn lock(&self) -> MutexGuard<'_, LruCache<Arc<str>, Uncached>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, key: &Arc<str>, reason: Option<Uncached>) {
        match reason.filter(|_| key.len() <= MAX_URL_LEN) {
            Some(reason) => self.lock().put(key.clone(), reason),
            None => self.lock().pop(key),
        };
    }
}

/// The cache's state for one URL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Explanation {
    /// The stored responses, newest first.
    pub stored: Vec<Variant>,
    /// Why the latest response wasn't stored, if that is still known.
    pub uncached: Option<Uncached>,
}

/// A stored response, in an [`Explanation`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Variant {
    /// The status code.
    pub status: u16,
    /// The length of the body, unless it is still arriving.
    pub len: Option<u64>,
    /// Whether the body is stored in slices, of which any may be missing.
    pub is_sliced: bool,
    /// Seconds of freshness left; negative if the response is stale.
    pub left: i64,
    /// The header that determines the response's lifetime.
    pub because: String,
    /// The requests that this response may be served to.
    pub audience: Audience,
    /// The scheme and host that a request must have to get this response, if restricted.
    pub base: Option<String>,
    /// The names of the request headers that select this variant. Values are omitted, as they may
    /// be secret.
    pub varies: Vec<String>,
}

impl Variant {
    fn of(stored: &Stored) -> Self {
        let fields = &stored.fields;
        let has_lifetime = Control::effective(&stored.fields).lifetime().is_some();
        let names: &[&str] = match Control::targeted(fields) {
            Some(_) if has_lifetime => &["cdn-cache-control", "surrogate-control"],
            None if has_lifetime => &["cache-control"],
            _ => &["expires", "last-modified", "etag"],
        };
        let line = |name: &&str| Some(format!("{name}: {}", fields.get(*name)?.to_str().ok()?));
        let left = stored.policy.left(clock());
        let mut because = names.iter().find_map(line).unwrap_or_else(|| "the default".to_owned());
        if ![0, embedding::PLAIN].contains(&stored.partition) {
            because.push_str(
                "; only for requests that meet a rule's conditions, or came the same way",
            );
        }
        Self {
            status: stored.status.as_u16(),
            len: stored.slices.map(|slices| slices.total).or(stored.len),
            is_sliced: stored.slices.is_some(),
            left: if stored.policy.is_of_use() { left } else { left.min(0) },
            because,
            audience: stored.audience,
            base: stored.base.as_deref().map(str::to_owned),
            varies: stored.selection.iter().map(|(name, _)| name.to_string()).collect(),
        }
    }
}

impl EdgeCache {
    /// Explains what is cached for an address: a host and a path with its query, such as
    /// `example.org/a?b`.
    pub async fn explain(&self, address: &str) -> Explanation {
        let key = crate::purge::normal_address(address);
        let mut stored = self.store.all_at(&key, MAX_HOSTS).await;
        stored.sort_by_key(|stored| Reverse(stored.policy.born()));
        let uncached = self.reasons.lock().peek(&*key).copied();
        Explanation { stored: stored.iter().map(|it| Variant::of(it)).collect(), uncached }
    }

    /// Returns a host's paths among the last thousand URLs that weren't cached, grouped by reason,
    /// newest first. Queries are omitted, as they may contain secrets.
    pub fn uncached(&self, host: &str) -> BTreeMap<Uncached, Vec<String>> {
        let mut paths = BTreeMap::<_, Vec<String>>::new();
        for (key, reason) in self.reasons.lock().iter() {
            let path = key.strip_prefix(host).filter(|path| path.starts_with('/'));
            if let Some(path) = path.and_then(|path| path.split('?').next()) {
                paths.entry(*reason).or_default().push(path.to_owned());
            }
        }
        paths
    }
}
