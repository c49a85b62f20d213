//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

#![doc(hidden)]

pub(crate) mod config {
    #[deprecated = "renamed to `Override`"]
    pub type Given = crate::config::Override;
}
