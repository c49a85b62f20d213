//! What all commands share: flags, the connection to a node, input, output and exit codes.

mod connected;
pub(crate) mod exit;
mod flags;
pub(crate) mod input;
pub(crate) mod output;
mod remote;
pub(crate) mod system_node;
mod waiting;

pub(crate) use self::{
    connected::Connected,
    exit::{Interrupted, NetworkProblem, NoNode, TimedOut},
    flags::{Common, Output, peer, size, time},
    input::{read_stdin, read_ticket},
    remote::{Remote, Secret},
    waiting::{until_stopped, watch_for},
};
