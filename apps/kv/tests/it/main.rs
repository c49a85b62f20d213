//! Stores on real nodes, over loopback.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod backups;
mod keys;
mod leases;
#[cfg(feature = "door")]
mod server;
mod sharded;
mod support;
mod watches;
