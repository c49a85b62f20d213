//! What serves only programs and data of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

#[cfg(feature = "mesh")]
pub(crate) mod disk;

use std::time::Duration;

use crate::{origin::Origin, server::Server};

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

/// The number of a response's tags that earlier releases could purge it by.
#[cfg(feature = "mesh")]
pub(crate) const MAX_TAGS: usize = 256;
