//! The responses that earlier releases cached on disk.

use http::{HeaderMap, header};

use crate::rules::{
    control::{CDN_CONTROL, Control},
    freshness::Policy,
    storing::Audience,
};

/// The number of a response's tags that releases before 0.1.2 could purge it by.
pub(crate) const MAX_TAGS: usize = 256;

/// Determines who may receive a stored response. Releases that recorded no audience served one
/// user's responses to everyone, so only the headers can say. In those that recorded no partition,
/// a rule overrode what the origin called private.
pub(crate) fn audience(
    recorded: Option<Audience>,
    partition: Option<u64>,
    fields: &HeaderMap,
    policy: &Policy,
) -> Option<Audience> {
    if partition.is_none() && fields.contains_key(CDN_CONTROL) {
        return None;
    } else if recorded.is_some() {
        return recorded;
    }
    let audience = Audience::of(fields, &Control::effective(fields), policy);
    let is_explicit = audience > Audience::Strangers && !fields.contains_key(header::SET_COOKIE);
    is_explicit.then_some(audience)
}
