//! The `aether` program. Everything is in the library, so that tests can reach it.

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// The global allocator. A node's threads pass allocations to each other, which the system
/// allocator handles slowly.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    aether_node::cli::main()
}
