//! Commands that are too long for a Simplex block, and travel in parts.

pub mod proto;
