//! Arguments of `aether queue stream`.

use std::time::Duration;

use aether_node_frame::{
    terminal::{lifetime, list_limit, size_limit},
    typed,
};
use clap::{Args, Subcommand};

use super::{Limit, limit};

/// Commands of `aether queue stream`.
#[derive(Debug, Subcommand)]
pub enum StreamCommand {
    /// Show a stream's subjects, limits, size and consumers
    Show {
        /// The stream
        stream: String,
    },
    /// List a stream's messages, with failure reasons for DEAD_LETTERS; -o json prints them in full
    Read {
        /// The stream
        stream: String,
        /// Only messages whose subject matches this pattern
        #[arg(long, value_name = "PATTERN", default_value = ">")]
        subject: String,
        /// Start at this sequence number
        #[arg(long, value_name = "SEQUENCE", default_value_t = 1)]
        #[arg(value_parser = typed::number::<u64>)]
        from: u64,
        /// Maximum number of messages to list
        #[arg(long, default_value_t = 100, value_parser = list_limit::<u32>)]
        limit: u32,
    },
    /// Change a stream's limits, and remove the messages that exceed them
    Limit(LimitArgs),
    /// Remove a stream's messages
    Purge {
        /// The stream
        stream: String,
        /// Only messages whose subject matches this pattern
        #[arg(long, value_name = "PATTERN", default_value = ">")]
        subject: String,
        /// Keep this many of the newest messages
        #[arg(long, value_name = "MESSAGES", default_value_t = 0)]
        #[arg(value_parser = typed::number::<u64>)]
        keep: u64,
    },
    /// Delete a stream, with its messages and consumers
    Delete {
        /// The stream
        stream: String,
    },
    /// Delete one of a stream's consumers
    DeleteConsumer {
        /// The stream
        stream: String,
        /// The consumer
        consumer: String,
    },
}

/// Arguments of `aether queue stream limit`. Omitted limits are unchanged.
#[derive(Debug, Args)]
pub struct LimitArgs {
    /// The stream
    pub(crate) stream: String,
    /// Maximum number of messages, or none
    #[arg(long, value_name = "MESSAGES", value_parser = limit::<u64>)]
    pub(crate) max_messages: Option<Limit<u64>>,
    /// Maximum total size, such as 500MB, or none
    #[arg(long, value_name = "SIZE", value_parser = typed::or_none(size_limit))]
    pub(crate) max_bytes: Option<Limit<u64>>,
    /// Maximum number of messages per subject, or none
    #[arg(long, value_name = "MESSAGES", value_parser = limit::<u64>)]
    pub(crate) max_per_subject: Option<Limit<u64>>,
    /// Age at which a message is removed, such as 7d, or none
    #[arg(long, value_name = "TIME", value_parser = typed::or_none(lifetime))]
    pub(crate) max_age: Option<Limit<Duration>>,
}
