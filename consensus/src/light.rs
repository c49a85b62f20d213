//! Proofs of state rows for light clients. The crate `aether-light` verifies them.

pub mod proto;
#[cfg(feature = "net")]
pub(crate) mod state_tree;
