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
mod waiting;

pub use self::{
    connected::Connected,
    exit::{Interrupted, NetworkProblem, NoNode, TimedOut},
    flags::{Common, Output, peer, size, time},
    input::{read_stdin, read_ticket},
    remote::{Remote, Secret},
    running::{block_on, block_on_stdin, runtime},
    saving::save_as,
    waiting::{until_stopped, watch_for},
};
