//! Runs the example that the variable `EXAMPLE` names.

#![expect(clippy::duplicate_mod, reason = "two programs share the first version of `titles`")]

use anyhow::Context as _;

// The modules of `titles` look for these at the root of their program.
use self::titles::{v1, v2};

type Main = fn() -> anyhow::Result<()>;

include!(concat!(env!("OUT_DIR"), "/examples.rs"));

fn main() -> anyhow::Result<()> {
    let name = std::env::var("EXAMPLE").context("set EXAMPLE to the name of an example")?;
    let example = EXAMPLES.iter().find(|(known, _)| *known == name);
    let (_, run) = example.with_context(|| format!("unknown example {name}"))?;
    run()
}
