//! What all features of the `aether` program share: the server, the settings and the terminal.
//!
//! This crate is a part of that program, and has no stable interface.
//!
//! # Source layout
//!
//! A module imports only from the modules in the rows above it.
//!
//! | module | job |
//! |---|---|
//! | `system` | signals, limits and folders of the operating system |
//! | `typed` | the parser of each kind of value that people type |
//! | `versioned` | keyspaces that state the version of their layout |
//! | `settings` | the config file, variables and flags |
//! | `server` | the HTTP server: roles, limits, errors, event streams, OpenAPI |
//! | `terminal` | common flags, input, output and exit codes of commands |
//! | `encryption` | backups and exports in the `age` format |
//! | `findings` | what features tell `aether doctor` |
//! | `replication` | the health of whatever consensus replicates |
//! | `founding` | founding and joining from settings |
//! | `feature` | the trait that features implement |

#![allow(missing_docs, missing_debug_implementations, reason = "only the program uses this crate")]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers see the private items")]

pub mod encryption;
pub mod feature;
pub mod findings;
pub mod founding;
pub mod replication;
pub mod server;
pub mod settings;
#[cfg_attr(unix, path = "system/unix.rs")]
#[cfg_attr(windows, path = "system/windows.rs")]
pub mod system;
pub mod terminal;
pub mod typed;
pub mod versioned;
