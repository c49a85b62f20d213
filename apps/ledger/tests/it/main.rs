//! Integration tests of the public API.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod age;
mod browser;
mod bugs;
mod callbacks;
mod chain;
mod cluster;
mod editions;
mod escrow;
mod founding;
mod gateway;
mod histories;
mod members;
mod mempool;
mod migrations;
mod names;
mod notary;
mod once;
mod refusals;
mod stake_changes;
mod staking;
mod strict;
mod supply;
mod testbed;
mod upgrades;
mod years;

// These modules are shared with the simulation of groups, and look for each other here.
use self::years::{checks, group, liar, member, packet, standing};
