//! Simulations of space replicas: faulty networks, crashes, wrong clocks and Byzantine writers.
//!
//! Run with `cargo test --release -p aether-crdt --test sim`. `AETHER_SEEDS`, `AETHER_SECONDS` and
//! `AETHER_SEED` set the duration, or the run to replay.

mod feeds;
mod partitions;
mod removals;
