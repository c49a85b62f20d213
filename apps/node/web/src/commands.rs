//! The entry points of the commands. They aren't `async`, so that this crate compiles their code.

use aether_node_frame::terminal::{Common, block_on};

use crate::{apps, sites};

pub fn app(common: &Common, args: apps::cli::AppCommand) -> anyhow::Result<()> {
    block_on(apps::commands::app(common, args))
}

pub fn cdn(common: &Common, args: sites::cli::SiteCommand) -> anyhow::Result<()> {
    block_on(sites::commands::cdn(common, args))
}
