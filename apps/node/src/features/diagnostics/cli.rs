//! Arguments of `aether debug`.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct DebugArgs {}
