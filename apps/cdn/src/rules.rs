//! The rules of HTTP caching, pure: no clock, no network, no storage.
//!
//! This is a shared cache (RFC 9111, section 1). Of a request's `Cache-Control` directives,
//! `no-store` and `only-if-cached` are honoured, and those of a [reload](freshness::is_reload).

pub mod addresses;
pub mod conditions;
pub mod control;
pub mod fields;
pub mod freshness;
pub mod ranges;
pub mod status;
pub mod storing;
pub mod vary;

// The name under which `vary` was first released.
#[doc(hidden)]
pub use self::vary as choosing;

/// Builds a header map for tests.
#[cfg(test)]
pub(crate) fn fields_of(lines: &[(&'static str, &str)]) -> http::HeaderMap {
    let mut fields = http::HeaderMap::new();
    for (name, value) in lines {
        fields.append(*name, value.parse().unwrap());
    }
    fields
}
