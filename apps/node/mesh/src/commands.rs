//! The entry points of the commands. They aren't `async`, so that this crate compiles their code.

use aether_node_frame::terminal::{Common, Remote, block_on, block_on_stdin};

use crate::{access, blobs, node, services, topics};

pub fn status(common: &Common, args: &Remote) -> anyhow::Result<()> {
    block_on(node::commands::status(common, args))
}

pub fn health(common: &Common, args: &node::cli::Health) -> anyhow::Result<()> {
    block_on(node::commands::health(common, args))
}

pub fn peers(common: &Common, args: &Remote) -> anyhow::Result<()> {
    block_on(node::commands::peers(common, args))
}

pub fn topic(common: &Common, args: topics::cli::Topic) -> anyhow::Result<()> {
    block_on_stdin(topics::commands::topic(common, args))
}

pub fn service(common: &Common, args: services::cli::Service) -> anyhow::Result<()> {
    block_on(services::commands::service(common, args))
}

pub fn blob(common: &Common, args: blobs::cli::Blob) -> anyhow::Result<()> {
    block_on(blobs::commands::blob(common, args))
}

pub fn join(common: &Common, args: access::cli::Join) -> anyhow::Result<()> {
    block_on(access::commands::private::join(common, args))
}

pub fn mesh(common: &Common, args: access::cli::Mesh) -> anyhow::Result<()> {
    block_on(access::commands::mesh(common, args))
}

pub fn api(common: &Common, args: access::cli::Api) -> anyhow::Result<()> {
    block_on(access::tokens::api(common, args))
}
