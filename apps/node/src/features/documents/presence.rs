//! Ephemeral state that nodes share in a space while they are online.

mod client;

pub(crate) mod routes;

pub(crate) mod types;
