//! What serves only programs and data of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

use std::time::Duration;

use http::{HeaderMap, header};

use crate::{
    origin::Origin,
    rules::{control::Control, freshness::Policy, storing::Audience},
    server::Server,
};

/// Determines who may receive a response stored by an earlier release, if its headers say so. Those
/// releases served one user's responses to everyone.
pub(crate) fn audience(fields: &HeaderMap, policy: &Policy) -> Option<Audience> {
    let audience = Audience::of(fields, &Control::effective(fields), policy);
    let is_explicit = audience > Audience::Strangers && !fields.contains_key(header::SET_COOKIE);
    is_explicit.then_some(audience)
}

impl<O: Origin> Server<O> {
    #[deprecated = "renamed to `write_timeout`"]
    #[doc(hidden)]
    pub fn patience(self, timeout: Duration) -> Self {
        self.write_timeout(timeout)
    }
}

pub(crate) mod root {
    #[cfg(feature = "mesh")]
    #[deprecated = "renamed to `WarmReport`"]
    #[doc(hidden)]
    pub type Warmed = crate::WarmReport;
    #[cfg(feature = "mesh")]
    #[deprecated = "renamed to `EdgeGuard`"]
    #[doc(hidden)]
    pub type Attending = crate::EdgeGuard;
    #[deprecated = "renamed to `UpstreamStatus`"]
    #[doc(hidden)]
    pub type Standing = crate::UpstreamStatus;
}

pub(crate) mod rules {
    #[doc(hidden)]
    pub use crate::rules::vary as choosing;
}

pub(crate) mod rules_ranges {
    #[doc(hidden)]
    pub use crate::rules::ranges::RequestedRange as Wanted;
}

pub(crate) mod rules_status {
    #[doc(hidden)]
    pub use crate::rules::status::CacheStatus as Told;
}

pub(crate) mod rules_storing {
    #[doc(hidden)]
    pub use crate::rules::storing::Uncacheable as Unfit;
}
