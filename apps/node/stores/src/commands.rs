//! The entry points of the commands. They aren't `async`, so that this crate compiles their code.

use aether_node_frame::terminal::{Common, block_on, block_on_stdin};

use crate::{jobs, kv, pipelines, queues};

pub fn kv(common: &Common, args: kv::cli::Kv) -> anyhow::Result<()> {
    block_on(kv::commands::kv(common, args))
}

pub fn queue(common: &Common, args: queues::cli::Queue) -> anyhow::Result<()> {
    args.check().unwrap_or_else(|error| error.exit());
    block_on(queues::commands::queue(common, args))
}

pub fn job(common: &Common, args: jobs::cli::Job) -> anyhow::Result<()> {
    block_on_stdin(jobs::commands::job(common, args))
}

pub fn pipeline(common: &Common, args: pipelines::cli::Pipeline) -> anyhow::Result<()> {
    block_on(pipelines::commands::pipeline(common, args))
}
