//! Arguments of `aether service`.

use std::time::Duration;

use clap::{Args, Subcommand};

use crate::terminal::{Remote, time};

#[derive(Debug, Subcommand)]
pub(crate) enum Service {
    /// List the instances of all services known to the node
    List(Remote),
    /// Call a service, and print its reply as JSON
    Call(Box<ServiceCall>),
}

#[derive(Debug, Args)]
pub(crate) struct ServiceCall {
    /// The service's name
    pub(crate) service: String,
    /// The endpoint to call
    pub(crate) endpoint: String,
    /// The arguments as JSON; `-` reads them from stdin
    #[arg(default_value = "null", allow_negative_numbers = true)]
    pub(crate) arguments: String,
    #[command(flatten)]
    pub(crate) remote: Remote,
    /// Time limit for the call, including retries
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    pub(crate) deadline: Duration,
    /// Allow retries: making the call twice has the same effect as making it once
    #[arg(long)]
    pub(crate) idempotent: bool,
    /// Call the instance that owns this key
    #[arg(long, value_name = "KEY", conflicts_with = "every")]
    pub(crate) owner: Option<String>,
    /// Call every instance
    #[arg(long)]
    pub(crate) every: bool,
    /// The endpoint returns a stream: print one item per line
    #[arg(long, conflicts_with = "every")]
    pub(crate) items: bool,
}
