//! What a script needs of a Raft implementation.

mod aether;
mod openraft;

use std::time::Duration;

pub(crate) use self::{aether::Aether, openraft::Openraft};
use crate::{
    network::Network,
    registers::{Registers, Request},
    script::{Nodes, Script},
};

pub(crate) const HEARTBEAT: Duration = Duration::from_millis(100);
/// The least election timeout. The greatest is twice this.
pub(crate) const ELECTION: Duration = Duration::from_millis(300);

/// What a node has applied.
#[derive(PartialEq)]
pub(crate) struct Replica {
    pub(crate) registers: Registers,
    pub(crate) voters: Nodes,
}

/// A whole group. Requests may fail or never return: the caller times them out.
pub(crate) trait Engine: 'static {
    const NAME: &str;

    /// Creates the script's nodes, all of them down.
    fn new(script: &Script, network: Network) -> Self;
    /// Starts a node from its disk.
    async fn start(&self, node: usize);
    async fn crash(&self, node: usize);
    async fn write(&self, node: usize, request: Request) -> Option<u64>;
    /// Reads from the node's own replica, after ReadIndex.
    async fn read(&self, node: usize, key: usize) -> Option<u64>;
    /// Makes every running node discard all but a few applied entries.
    async fn compact(&self);
    /// Moves towards `voters`, of which only `new` is not one yet. Repeated until it is done.
    async fn replace(&self, new: usize, voters: &Nodes);
    fn replica(&self, node: usize) -> Replica;
    /// Returns the number of snapshots that nodes have installed from others.
    fn snapshots(&self) -> usize;
}
