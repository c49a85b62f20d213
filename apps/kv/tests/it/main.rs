//! Stores on real nodes, over loopback.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod backups;
#[cfg(feature = "door")]
mod door;
mod keys;
mod leases;
mod sharded;
mod support;
mod watches;
