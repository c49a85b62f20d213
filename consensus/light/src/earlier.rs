//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

#![doc(hidden)]

pub(crate) mod sparse {
    pub use crate::sparse::Subtree as Part;
    #[deprecated = "renamed to `SparseProof`"]
    pub type Presence = crate::sparse::SparseProof;
}
