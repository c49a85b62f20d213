//! Starting the mesh node, and the commands that need no running one: `key`, `config`, `doctor` and
//! `repair`. It has no routes.

pub(crate) mod cli;
pub(crate) mod config;
pub(crate) mod doctor;
pub(crate) mod key;
pub(crate) mod repair;
pub(crate) mod start;
