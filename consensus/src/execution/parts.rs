//! Commands that are too long for a Simplex block, and are split into parts.

pub mod proto;
