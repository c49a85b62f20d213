//! The `aether` program: runs a mesh node, and controls it from scripts, browsers and shells.
//!
//! `aether run` starts a node with an HTTP API on loopback. All other commands are clients of that
//! API. This crate wires the program together. The features are in the crates beside it, which
//! `docs/contributing/architecture.md` lists.

mod program;

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// The global allocator. A node's threads pass allocations to each other, which the system
/// allocator handles slowly.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    program::main()
}
