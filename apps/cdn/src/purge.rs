//! Purges: invalidation of responses before they expire.

use std::sync::Arc;

use http::{HeaderMap, HeaderName};

use crate::{
    keys,
    rules::{addresses::normal, fields::members},
};

/// The set of responses that a purge applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
pub enum Scope {
    /// One address. An `Edge` takes a path with its query, such as `/a?b`. An `EdgeCache` takes
    /// that for all hosts, or one with a host, as in `example.org/a?b`.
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

    /// Resolves a purge whose address or prefix may begin with a site.
    pub(crate) fn for_keys(self) -> KeyPurge {
        let Self { scope, is_soft } = self.normalized();
        let named = |site: &str| match site {
            "" => Sites::StartingWith(String::new()),
            site => Sites::One(site.to_owned()),
        };
        let (sites, scope) = match &scope {
            Scope::Address(address) => {
                let (site, path) = keys::split_site(address);
                (named(site), Scope::Address(path.to_owned()))
            }
            Scope::Prefix(prefix) => match keys::split_site(prefix) {
                (start, "") => (Sites::StartingWith(start.to_owned()), Scope::All),
                (site, path) => (named(site), Scope::Prefix(path.to_owned())),
            },
            Scope::Tag(_) | Scope::All => (named(""), scope),
        };
        KeyPurge { sites, scope, host: None, is_soft }
    }

    /// Resolves a purge of one site, whose address or prefix is a path.
    #[cfg(feature = "mesh")]
    pub(crate) fn within(self, site: &str, host: Option<String>) -> KeyPurge {
        let Self { scope, is_soft } = self.normalized();
        KeyPurge { sites: Sites::One(site.to_owned()), scope, host, is_soft }
    }
}

/// The sites that a purge applies to.
#[derive(Clone, Debug)]
pub(crate) enum Sites {
    One(String),
    StartingWith(String),
}

/// A purge in the form that is matched against [keys].
#[derive(Clone, Debug)]
pub(crate) struct KeyPurge {
    pub(crate) sites: Sites,
    /// An address or prefix in it is a path.
    pub(crate) scope: Scope,
    /// Limits the purge to the rows that serve the clients of this host name.
    pub(crate) host: Option<String>,
    pub(crate) is_soft: bool,
}

impl KeyPurge {
    pub(crate) fn matches_key(&self, key: &str) -> bool {
        let (site, path) = keys::split_site(keys::address(key));
        let has_site = match &self.sites {
            Sites::One(name) => site == name,
            Sites::StartingWith(start) => site.starts_with(start),
        };
        let has_path = match &self.scope {
            Scope::Address(address) => path == address,
            Scope::Prefix(prefix) => path.starts_with(prefix),
            Scope::Tag(_) | Scope::All => true,
        };
        let is_served = |host: &String| ["", host].contains(&keys::host(key));
        has_site && has_path && self.host.as_ref().is_none_or(is_served)
    }

    pub(crate) fn matches_tags(&self, tags: &Tags) -> bool {
        match &self.scope {
            Scope::Tag(wanted) => tags.iter().any(|tag| tag == wanted),
            _ => true,
        }
    }
}

/// Returns the form that a host and path have in cache keys.
pub(crate) fn normal_address(address: &str) -> String {
    let (host, path) = keys::split_site(address);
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

/// The tags by which a response can be purged. They are kept one a line, in a single allocation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tags(Arc<str>);

impl Tags {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.split_terminator('\n')
    }
}

impl<T: AsRef<str>> FromIterator<T> for Tags {
    fn from_iter<I: IntoIterator<Item = T>>(tags: I) -> Self {
        let tags: Vec<T> = tags.into_iter().collect();
        let mut tags: Vec<&str> =
            tags.iter().map(T::as_ref).filter(|tag| !tag.is_empty()).collect();
        tags.sort_unstable();
        tags.dedup();
        if tags.is_empty() { Self::default() } else { Self(tags.join("\n").into()) }
    }
}

/// Returns all tags that the origin attached to a response.
pub(crate) fn tags(fields: &HeaderMap) -> Tags {
    let words = fields.get_all(HeaderName::from_static("surrogate-key")).into_iter();
    let words = words.flat_map(|line| line.as_bytes().split(u8::is_ascii_whitespace));
    let listed = HeaderName::from_static("cache-tag");
    let groups = HeaderName::from_static("cache-groups");
    // Groups are strings (RFC 9875, section 2).
    let groups = members(fields, &groups).map(|name| {
        name.strip_prefix(b"\"").and_then(|name| name.strip_suffix(b"\"")).unwrap_or(name)
    });
    let all = words.chain(members(fields, &listed)).chain(groups);
    // A tag that isn't UTF-8 is taken for Latin-1, as HTTP once specified.
    let latin = |name: &[u8]| name.iter().copied().map(char::from).collect();
    all.map(|name| str::from_utf8(name).map_or_else(|_| latin(name), str::to_owned)).collect()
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
        fields.append("cache-tag", http::HeaderValue::from_bytes(b"a,\xe9").unwrap());
        assert_eq!(tags(&fields).iter().collect::<Vec<_>>(), ["a", "b", "c", "d", "e f", "é"]);
    }
}
