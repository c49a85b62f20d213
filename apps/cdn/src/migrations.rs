//! The responses that earlier releases cached on disk.

use http::{HeaderMap, header};

use crate::rules::{control::Control, freshness::Policy, storing::Audience};

/// The number of a response's tags that releases before 0.1.2 could purge it by.
pub(crate) const MAX_TAGS: usize = 256;

/// Determines who may receive a response stored by an earlier release, if its headers say so. Those
/// releases served one user's responses to everyone.
pub(crate) fn audience(fields: &HeaderMap, policy: &Policy) -> Option<Audience> {
    let audience = Audience::of(fields, &Control::effective(fields), policy);
    let is_explicit = audience > Audience::Strangers && !fields.contains_key(header::SET_COOKIE);
    is_explicit.then_some(audience)
}
