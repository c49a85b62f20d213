//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

pub(crate) mod sparse {
    #[doc(hidden)]
    pub use crate::sparse::Subtree as Part;
    #[deprecated = "renamed to `SparseProof`"]
    #[doc(hidden)]
    pub type Presence = crate::sparse::SparseProof;
}
