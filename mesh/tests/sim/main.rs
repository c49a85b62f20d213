//! The mesh's protocols in the simulator: network faults, crashes, clock skew, Byzantine nodes.
//!
//! Run with `cargo test --release -p aether-mesh --no-default-features --test sim`. `AETHER_SEEDS`
//! and `AETHER_SECONDS` set the duration; `AETHER_SEED` replays one run.

mod access;
mod blobs;
mod directory;
mod finder;
mod overlay;
mod roster;
mod services;
mod sessions;
mod topics;
