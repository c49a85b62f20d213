//! Purges: invalidation of responses before they expire.

use http::{HeaderMap, HeaderName};

use crate::rules::{addresses::normal, fields::members};

/// The set of responses that a purge applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
pub enum Scope {
    /// One address. An `Edge` takes a path with its query, such as `/a?b`. An `EdgeCache` takes the
    /// host too, as in `example.org/a?b`.
    Address(String),
    /// All addresses with this prefix.
    Prefix(String),
    /// Responses with this tag in `Surrogate-Key`, `Cache-Tag` or `Cache-Groups`.
    Tag(String),
    /// All responses.
    All,
}

/// A request to invalidate responses before they expire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Purge {
    /// The responses to invalidate.
    pub scope: Scope,
    /// Whether to only mark the responses stale, so that they are reused if the origin revalidates
    /// them or fails.
    pub is_soft: bool,
}

impl Scope {
    /// Prepends `host` to a scope that contains only a path.
    #[cfg(feature = "mesh")]
    pub(crate) fn with_host(self, host: &str) -> Self {
        match self {
            Self::Address(path) => Self::Address(format!("{host}{path}")),
            Self::Prefix(path) => Self::Prefix(format!("{host}{path}")),
            Self::All => Self::Prefix(format!("{host}/")),
            Self::Tag(name) => Self::Tag(name),
        }
    }
}

impl Purge {
    /// Normalizes the address or prefix to the form used in cache keys.
    pub(crate) fn normalized(self) -> Self {
        let scope = match self.scope {
            Scope::Address(address) => Scope::Address(normal_address(&address)),
            Scope::Prefix(prefix) => Scope::Prefix(normal_address(&prefix)),
            scope => scope,
        };
        Self { scope, ..self }
    }

    /// Limits the purge to the cache keys with this prefix.
    pub(crate) fn within(self, prefix: &str) -> KeyPurge {
        KeyPurge { purge: self.normalized(), prefix: prefix.to_owned() }
    }
}

/// A purge in the form that is matched against cache keys.
#[derive(Clone, Debug)]
pub(crate) struct KeyPurge {
    purge: Purge,
    prefix: String,
}

impl KeyPurge {
    pub(crate) const fn is_soft(&self) -> bool {
        self.purge.is_soft
    }

    /// Returns the address, if the purge targets exactly one.
    pub(crate) fn address(&self) -> Option<&str> {
        match &self.purge.scope {
            Scope::Address(address) => Some(address),
            _ => None,
        }
    }

    pub(crate) fn matches(&self, key: &str, tags: &[String]) -> bool {
        let is_in_scope = match &self.purge.scope {
            Scope::Address(address) => key == address,
            Scope::Prefix(prefix) => key.starts_with(&prefix[..]),
            Scope::Tag(tag) => tags.contains(tag),
            Scope::All => true,
        };
        is_in_scope && key.starts_with(&self.prefix)
    }
}

/// Returns the form that a host and path have in cache keys.
pub(crate) fn normal_address(address: &str) -> String {
    let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    format!("{}{}", host.to_ascii_lowercase(), normal(path))
}

/// Splits a whole URL into its host and port, and its path and query. Unlike [`http::Uri`], it
/// takes a URL as a browser's address bar shows it.
#[cfg(feature = "mesh")]
pub(crate) fn split_url(url: &str) -> Option<(&str, String)> {
    let (scheme, rest) = url.split('#').next()?.split_once("://")?;
    let (host, address) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let is_web = ["http", "https"].iter().any(|known| known.eq_ignore_ascii_case(scheme));
    let slash = if address.starts_with('/') { "" } else { "/" };
    (is_web && !host.is_empty()).then(|| (host, format!("{slash}{address}")))
}

/// Maximum number of tags per response.
const MAX_TAGS: usize = 256;

/// Returns the tags that the origin attached to a response.
pub(crate) fn tags(fields: &HeaderMap) -> Vec<String> {
    let words = fields.get_all(HeaderName::from_static("surrogate-key")).into_iter();
    let words = words.flat_map(|line| line.as_bytes().split(u8::is_ascii_whitespace));
    let listed = HeaderName::from_static("cache-tag");
    let groups = HeaderName::from_static("cache-groups");
    // Groups are strings (RFC 9875, section 2).
    let groups = members(fields, &groups).map(|name| {
        name.strip_prefix(b"\"").and_then(|name| name.strip_suffix(b"\"")).unwrap_or(name)
    });
    let all = words.chain(members(fields, &listed)).chain(groups);
    let names = all.filter_map(|name| String::from_utf8(name.to_vec()).ok());
    names.filter(|name| !name.is_empty()).take(MAX_TAGS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_found_by_each_of_its_names() {
        let mut fields = HeaderMap::new();
        fields.insert("surrogate-key", "a b".parse().unwrap());
        fields.insert("cache-tag", "c, d".parse().unwrap());
        fields.insert("cache-groups", "\"e f\"".parse().unwrap());
        assert_eq!(tags(&fields), ["a", "b", "c", "d", "e f"]);
    }
}
