//! The keys of a cache's rows. They are stored, and sort by site, then path, then host.
//!
//! | key | row |
//! |---|---|
//! | `SITE/PATH` | responses for all hosts |
//! | `SITE/PATH SCHEME://HOST` | responses for one scheme and host |
//! | either, `#GENERATION-NAME` | a slice or a compressed copy, *derived* from such a response |
//!
//! `SITE/PATH` is the *address*. Its path is normalized, so it has neither a space nor a `#`.

use std::{fmt::Display, ops::Range, sync::Arc};

/// The rows that may have a request's response.
#[derive(Clone, Debug)]
pub(crate) struct RowKeys {
    pub(crate) address: Arc<str>,
    /// The row of the request's scheme and host. Without those, it is the address.
    pub(crate) own: Arc<str>,
}

impl RowKeys {
    pub(crate) fn new(address: Arc<str>, base: Option<&str>) -> Self {
        let own =
            base.map_or_else(|| address.clone(), |base| [&address, " ", base].concat().into());
        Self { address, own }
    }

    /// Stands for a single row.
    pub(crate) fn of(key: &Arc<str>) -> Self {
        Self { address: key.clone(), own: key.clone() }
    }

    pub(crate) fn base(&self) -> Option<&str> {
        self.own.get(self.address.len() + 1..)
    }
}

pub(crate) fn derived(parent: &str, generation: u64, name: impl Display) -> Arc<str> {
    format!("{parent}#{generation:x}-{name}").into()
}

pub(crate) fn is_derived(key: &str) -> bool {
    key.contains('#')
}

pub(crate) fn address(key: &str) -> &str {
    key.split([' ', '#']).next().unwrap_or(key)
}

/// Splits an address or a key into its site and the rest.
pub(crate) fn split_site(key: &str) -> (&str, &str) {
    key.split_at(key.find('/').unwrap_or(key.len()))
}

/// Returns the name of a row's host, without the port. It is empty if all hosts share the row.
pub(crate) fn host(key: &str) -> &str {
    let base = key.split('#').next().and_then(|key| key.split_once(' '));
    host_name(base.and_then(|(_, base)| base.split_once("://")).map_or("", |(_, host)| host))
}

/// Takes the port and a final dot off a host.
pub(crate) fn host_name(host: &str) -> &str {
    let port = host.rfind(':').filter(|_| !host.ends_with(']'));
    host[..port.unwrap_or(host.len())].trim_end_matches('.')
}

pub(crate) fn starting_with(prefix: &str) -> Range<String> {
    prefix.to_owned()..format!("{prefix}{}", char::MAX)
}

/// Returns the keys of an address for all hosts. Some derived rows lie among them.
pub(crate) fn of_address(address: &str) -> Range<String> {
    address.to_owned()..format!("{address}!")
}

pub(crate) fn derived_from(parent: &str) -> Range<String> {
    starting_with(&format!("{parent}#"))
}

/// Returns the first possible key after this one.
pub(crate) fn after(key: &str) -> String {
    format!("{key}\0")
}
