//! Starting the mesh node, and the commands that look after it: `key`, `config`, `doctor`, `drain`
//! and `repair`. This feature has no HTTP routes.

pub mod cli;
pub(crate) mod cluster;
pub mod config;
pub mod doctor;
pub(crate) mod drain;
pub(crate) mod inventory;
pub mod key;
pub(crate) mod lost_copies;
pub mod repair;
pub mod start;
