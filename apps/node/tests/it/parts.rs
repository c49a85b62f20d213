//! Unit tests of the crates `api`, `chains`, `stores` and `web`. A test inside one of them would
//! have that whole crate compiled a second time.

#![allow(clippy::unwrap_used, reason = "the helpers here are part of their tests")]

mod api_file;
mod apps;
mod certificates;
mod client;
mod group_health;
mod groups;
mod jobs;
mod ledgers;
mod raft;
