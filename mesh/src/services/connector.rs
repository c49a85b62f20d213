//! Connects to a serving node: by a stream if remote, or by an in-memory pipe if local.

use std::time::Duration;

use aether_core::PublicKey;
use libp2p::{PeerId, StreamProtocol};
use tokio::sync::mpsc;

use super::proto::frame::{Frame, FrameError};
use crate::{
    common::proto::budget::Fault,
    driver::Command,
    identity::public_key,
    streams::{
        self, OpenError,
        framed::{self, Pipe},
    },
};

/// Timeout for opening a stream, including dialing. It is short enough to leave time for retrying
/// the call on another instance.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// Buffer size of the in-memory pipe, in bytes.
const WINDOW: usize = 256 * 1024;

/// An inbound stream from a caller.
pub(super) struct Inbound {
    pub(super) caller: PeerId,
    pub(super) pipe: Box<dyn Pipe>,
}

/// A connector that opens the streams for sessions.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub(super) me: PeerId,
    pub(super) protocol: StreamProtocol,
    pub(super) network: mpsc::Sender<Command>,
    /// The channel for calls to this node's own services. They bypass the network, but are
    /// otherwise handled like remote calls.
    pub(super) loopback: mpsc::Sender<Inbound>,
}

impl Connector {
    /// Opens a stream to a node's services, or returns the reason for the failure.
    pub(super) async fn open(&self, peer: PeerId) -> Result<Box<dyn Pipe>, String> {
        if peer == self.me {
            let (ours, theirs) = tokio::io::duplex(WINDOW);
            let inbound = Inbound { caller: self.me, pipe: Box::new(theirs) };
            return match self.loopback.send(inbound).await {
                Ok(()) => Ok(Box::new(ours)),
                Err(_) => Err("the node has stopped".into()),
            };
        }
        let opening = streams::open(
            &self.network,
            peer,
            self.protocol.clone(),
            "services",
            (streams::Traffic::Messages, streams::Audience::Members),
        );
        match tokio::time::timeout(OPEN_TIMEOUT, opening).await {
            Ok(Ok(stream)) => Ok(Box::new(stream)),
            Ok(Err(OpenError::NotTaken { .. })) => {
                Err(format!("peer {peer} does not accept service calls"))
            }
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("connection timed out after {OPEN_TIMEOUT:?}")),
        }
    }

    /// Penalizes a peer for a protocol violation.
    pub(super) fn penalize(&self, peer: PeerId) {
        let Some(peer): Option<PublicKey> = public_key(&peer) else { return };
        // If the queue is full, this penalty is skipped.
        let _ = self.network.try_send(Command::Penalize { peer, fault: Fault::Malformed });
    }
}

impl framed::Frame for Frame {
    type Error = FrameError;

    fn encode(&self, out: &mut Vec<u8>) {
        self.encode(out);
    }

    fn decode(buffer: &mut bytes::BytesMut) -> Result<Option<Self>, Self::Error> {
        Self::decode(buffer)
    }

    fn weight(&self) -> usize {
        self.weight()
    }
}
