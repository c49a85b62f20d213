//! Ephemeral state that nodes share in a space while they are online.

mod pages;
pub(super) mod rooms;

pub(crate) mod routes;
