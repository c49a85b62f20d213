//! Fetching the blocks that a member lacks, because it began with a snapshot or has pruned them.

pub mod proto;
