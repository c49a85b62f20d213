//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

#![doc(hidden)]

pub(crate) mod root {
    #[deprecated = "renamed to `CloseWaiter`"]
    pub type Ending = crate::CloseWaiter;
    #[deprecated = "renamed to `DamagedStore`"]
    pub type Wreck = crate::DamagedStore;
    #[deprecated = "renamed to `CopyStats`"]
    pub type Copied = crate::CopyStats;
}
