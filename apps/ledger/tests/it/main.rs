//! Integration tests of the public API.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod browser;
mod bugs;
mod chain;
mod escrow;
mod mempool;
mod names;
mod once;
mod refusals;
mod released;
mod staking;
mod supply;
mod upgrades;
