//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

pub(crate) mod root {
    #[deprecated = "renamed to `CloseWaiter`"]
    #[doc(hidden)]
    pub type Ending = crate::CloseWaiter;
    #[deprecated = "renamed to `DamagedStore`"]
    #[doc(hidden)]
    pub type Wreck = crate::DamagedStore;
    #[deprecated = "renamed to `CopyStats`"]
    #[doc(hidden)]
    pub type Copied = crate::CopyStats;
}
