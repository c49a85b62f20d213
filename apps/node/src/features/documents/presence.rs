//! Ephemeral state that nodes share in a space while they are online.

mod client;
mod pages;
pub(super) mod rooms;

pub(crate) mod routes;

pub(crate) mod types;
