//! The log: signed entries in feeds, who may write them, and how they are stored.
//!
//! It includes the two kinds of operation that entries carry. An Automerge change decides whether
//! its entry is valid, and a map operation is indexed in the commit that stores its entry.

pub(crate) mod proto;
