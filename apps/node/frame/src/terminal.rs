//! What all commands share: flags, the connection to a node, input, output and exit codes.

mod connected;
pub mod exit;
mod flags;
pub mod input;
pub mod output;
mod remote;
mod running;
mod saving;
pub mod scan;
pub mod system_node;
pub mod table;
pub mod unchanged;
mod waiting;

pub use self::{
    connected::Connected,
    exit::{Interrupted, NetworkProblem, NoNode, TimedOut},
    flags::{
        Common, Output, hex_id, lifetime, list_limit, size_limit, ticket, time, whole_lifetime,
    },
    input::{read_stdin, read_ticket},
    remote::{Remote, Secret},
    running::{block_on, block_on_stdin, runtime},
    saving::{Destination, is_stdout, is_stream, is_taken, save_as},
    waiting::{until_stopped, watch_for},
};
pub use crate::typed::{peer, size};
