//! The entry points of the commands. They aren't `async`, so that this crate compiles their code.

use aether_node_frame::terminal::{Common, block_on, block_on_stdin};

use crate::{attachments, documents, people, pmaps, spaces};

pub fn space(common: &Common, args: spaces::cli::Space) -> anyhow::Result<()> {
    block_on(spaces::commands::space(common, args))
}

pub fn map(common: &Common, args: spaces::cli::Map) -> anyhow::Result<()> {
    block_on_stdin(spaces::map_commands::map(common, args))
}

pub fn attachment(common: &Common, args: attachments::cli::Attachment) -> anyhow::Result<()> {
    block_on_stdin(attachments::commands::attachment(common, args))
}

pub fn person(common: &Common, args: people::cli::Person) -> anyhow::Result<()> {
    block_on(people::commands::person(common, args))
}

pub fn keeper(common: &Common, args: people::cli::Keeper) -> anyhow::Result<()> {
    block_on(people::commands::keeper(common, args))
}

pub fn pmap(common: &Common, args: pmaps::cli::Pmap) -> anyhow::Result<()> {
    block_on(pmaps::commands::pmap(common, args))
}

pub fn doc(common: &Common, args: documents::cli::Doc) -> anyhow::Result<()> {
    block_on_stdin(documents::commands::doc(common, args))
}
