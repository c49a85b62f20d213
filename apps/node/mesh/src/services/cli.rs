//! Arguments of `aether service`.

use std::time::Duration;

use aether_node_frame::terminal::{Remote, time};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum Service {
    /// List the instances of all services known to the node
    List(Remote),
    /// Call a service, and print its reply as JSON
    Call(Box<ServiceCall>),
}

#[derive(Debug, Args)]
pub struct ServiceCall {
    /// The service's name
    pub service: String,
    /// The endpoint to call
    pub endpoint: String,
    /// The arguments as JSON; `-` reads them from stdin
    #[arg(default_value = "null", allow_negative_numbers = true)]
    pub(crate) arguments: String,
    #[command(flatten)]
    pub remote: Remote,
    /// Time limit for the call, including retries; at most a day
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    pub(crate) deadline: Duration,
    /// Allow retries: making the call twice has the same effect as making it once
    #[arg(long)]
    pub(crate) idempotent: bool,
    /// Call the instance that owns this key
    #[arg(long, value_name = "KEY", conflicts_with = "every")]
    pub owner: Option<String>,
    /// Call every instance
    #[arg(long)]
    pub every: bool,
    /// The endpoint returns a stream: print one item per line
    #[arg(long, conflicts_with = "every")]
    pub items: bool,
}
