//! Integration tests of the public API.

#![cfg(feature = "net")]
#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod backups;
mod barriers;
mod changes;
mod epochs;
mod founding;
mod groups;
mod histories;
mod large;
mod local_rows;
mod old_blocks;
mod old_copies;
mod outages;
mod outsiders;
mod proofs;
mod raft;
mod readers;
mod recovery;
mod repaired;
mod snapshots;
mod trust;
