//! The command line.
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | success; also when stdout is closed, and after Ctrl-C of a command that only watches |
//! | 1 | failure |
//! | 2 | invalid command line or settings |
//! | 3 | no node is running, or the node is unreachable |
//! | 4 | timed out |
//! | 5 | `aether doctor` found a problem that hinders the node |
//! | 130 | interrupted by Ctrl-C with the outcome unknown: the command may have taken effect |

pub use crate::program::main;
