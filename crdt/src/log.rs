//! The log: signed entries in per-author feeds, who may write them, and how they are stored.
//!
//! This module also defines the two kinds of operation that entries carry, because the log depends
//! on both: an entry is valid only if its Automerge changes are well-formed, and a map operation is
//! indexed in the same commit that stores its entry.

pub(crate) mod proto;
