//! Pure types and rules shared by the protocols of several features.

pub mod budget;
pub(crate) mod frame_kind;
pub(crate) mod gossip;
pub(crate) mod rate;
