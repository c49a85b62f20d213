//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

pub(crate) mod config {
    #[deprecated = "renamed to `Override`"]
    #[doc(hidden)]
    pub type Given = crate::config::Override;
}
