//! Starting the mesh node, and the commands that need no running node: `key`, `config`, `doctor`
//! and `repair`. This feature has no HTTP routes.

pub(crate) mod cli;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod doctor;
pub(crate) mod inventory;
pub(crate) mod key;
pub(crate) mod repair;
pub(crate) mod start;
