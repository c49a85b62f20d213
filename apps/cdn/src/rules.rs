//! The rules of HTTP caching, as pure functions that use no clock, network or storage.
//!
//! This is a shared cache (RFC 9111, section 1). In a request's `Cache-Control`, it honours
//! `no-store`, `only-if-cached`, and the directives that a browser sends on a
//! [reload](freshness::is_reload).

pub mod addresses;
pub mod conditions;
pub mod control;
pub mod fields;
pub mod freshness;
pub mod ranges;
pub mod status;
pub mod storing;
pub mod vary;

/// Builds a header map for tests.
#[cfg(test)]
pub(crate) fn fields_of(lines: &[(&'static str, &str)]) -> http::HeaderMap {
    let mut fields = http::HeaderMap::new();
    for (name, value) in lines {
        fields.append(*name, value.parse().unwrap());
    }
    fields
}
