//! `aether-bench NAME [--json FILE]`: see the library's documentation.

use std::process::ExitCode;

use clap::Parser as _;
use mimalloc::MiMalloc;

/// The allocator of the `aether` program, used for all subjects.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> anyhow::Result<ExitCode> {
    let options = aether_bench::Options::parse();
    anyhow::ensure!(cfg!(target_os = "linux"), "the bench measures by /proc: run it on Linux");
    aether_bench::run(options)
}
