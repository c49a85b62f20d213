//! Starting the mesh node, and the commands that look after it: `key`, `config`, `doctor`, `drain`
//! and `repair`. This feature has no HTTP routes.

pub(crate) mod cli;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod inventory;
pub(crate) mod key;
pub(crate) mod repair;
pub(crate) mod start;
