//! Named, ordered, bidirectional byte streams between two nodes.

mod behaviour;
mod channel;
pub(crate) mod framed;
mod handler;

use std::{
    fmt, io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use aether_core::MeshId;
use libp2p::{PeerId, StreamProtocol, swarm};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{OwnedSemaphorePermit, mpsc, oneshot},
};
use tokio_util::compat::{Compat, FuturesAsyncReadCompatExt as _};

pub use self::channel::{ByteCount, FrameReader, FrameWriter};
pub(crate) use self::{
    behaviour::{Behaviour, Event},
    handler::{Audience, OpenFailure, OpenRequest, OutboundStream, Traffic},
};
use crate::common::handle::{Closed, KeepAlive, request};

/// Maximum length of a stream name, in bytes.
pub const MAX_STREAM_NAME: usize = 64;

/// Timeout for opening a stream. Dialing and negotiation may each take 10 seconds.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum inbound streams waiting to be accepted, per name.
const MAX_BACKLOG: usize = 64;

/// Maximum bytes of a reader's buffer that one read zeroes, as libp2p needs. The buffer may have
/// room for megabytes, and is offered anew whether or not anything has arrived.
const MAX_ZEROED: usize = 16 * 1024;

/// Maximum names under which a node accepts streams.
pub(crate) const MAX_NAMES: usize = 96;

/// Returns the protocol for a stream name, or `None` if the name is invalid.
pub(crate) fn protocol(mesh: &MeshId, name: &str) -> Option<StreamProtocol> {
    let fits = (1..=MAX_STREAM_NAME).contains(&name.len());
    if !fits || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return None;
    }
    let name = format!("/aether/{}/stream/{name}", mesh.short());
    StreamProtocol::try_from_owned(name).ok()
}

/// Returns the protocol shared by all stream names, under which any stream can be opened.
pub(crate) fn common_protocol(mesh: &MeshId) -> StreamProtocol {
    let name = format!("/aether/{}/stream", mesh.short());
    StreamProtocol::try_from_owned(name).expect("the protocol name starts with a slash")
}

/// A stream of bytes to and from one peer.
///
/// **Guarantees.** Bytes come from the node that [`peer`](Self::peer) names, in order and without
/// gaps, and are encrypted in transit. Writes wait if the reader falls behind by the transport's
/// per-stream window, up to 10 MB.
///
/// **Closing.** [`shutdown`](tokio::io::AsyncWriteExt::shutdown) closes the write half, and the
/// peer reads to the end. Dropping a stream closes both directions. Over QUIC the peer can't
/// distinguish that from a shutdown, so detecting truncation needs a length or an end marker in the
/// data. A stream keeps its connection open and ends if the connection does.
///
/// **Cost.** Opening a stream takes one round trip on an existing connection.
pub struct Stream {
    io: Compat<swarm::Stream>,
    peer: PeerId,
    name: Arc<str>,
    /// Whether an outsider has opened the stream.
    pub(crate) is_from_outsider: bool,
    /// Counts against the stream limit of the peer that opened the stream.
    _permit: Option<OwnedSemaphorePermit>,
    /// Marks the connection as in use.
    _in_use: Arc<()>,
}

impl Stream {
    pub(crate) fn new(
        io: swarm::Stream,
        peer: PeerId,
        name: Arc<str>,
        permit: Option<OwnedSemaphorePermit>,
        in_use: Arc<()>,
    ) -> Self {
        Self {
            io: io.compat(),
            peer,
            name,
            is_from_outsider: false,
            _permit: permit,
            _in_use: in_use,
        }
    }

    /// Returns the remote peer, as authenticated by the transport.
    pub fn peer(&self) -> PeerId {
        self.peer
    }

    /// Returns the name that the stream was opened under.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Stream({:?} with {})", self.name, self.peer)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let initialized = buffer.initialized().len() - buffer.filled().len();
        let len = initialized.max(MAX_ZEROED).min(buffer.remaining());
        let space = buffer.initialize_unfilled_to(len);
        let read = ready!(futures::AsyncRead::poll_read(Pin::new(self.io.get_mut()), cx, space))?;
        buffer.advance(read);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

/// A request to the network driver.
#[derive(Debug)]
pub(crate) enum Request {
    Accept {
        protocol: StreamProtocol,
        name: Arc<str>,
        audience: Audience,
        queue: mpsc::Sender<Stream>,
        reply: oneshot::Sender<Result<(), AcceptError>>,
    },
    Open {
        peer: PeerId,
        opening: OpenRequest,
    },
}

/// Starts accepting a protocol's streams through the network driver.
pub(crate) async fn accept(
    network: &mpsc::Sender<impl From<Request>>,
    protocol: StreamProtocol,
    name: &str,
    audience: Audience,
) -> Result<mpsc::Receiver<Stream>, AcceptError> {
    let (queue, incoming) = mpsc::channel(MAX_BACKLOG);
    let name = name.into();
    let accept = |reply| Request::Accept { protocol, name, audience, queue, reply }.into();
    request(network, accept).await??;
    Ok(incoming)
}

/// Opens a stream through the network driver.
pub(crate) async fn open(
    network: &mpsc::Sender<impl From<Request>>,
    peer: PeerId,
    protocol: StreamProtocol,
    name: &str,
    (traffic, audience): (Traffic, Audience),
) -> Result<Stream, OpenError> {
    let unreachable = |reason: &str| OpenError::Unreachable { peer, reason: reason.to_owned() };
    let (reply, answer) = oneshot::channel();
    let opening = OpenRequest { protocol, traffic, audience, reply };
    network.send(Request::Open { peer, opening }.into()).await.map_err(|_| Closed)?;
    let Ok(answer) = tokio::time::timeout(OPEN_TIMEOUT, answer).await else {
        return Err(unreachable(
            "timed out: no response, or too many streams to this peer are open",
        ));
    };
    match answer {
        Ok(Ok(OutboundStream { stream, in_use, permit })) => {
            Ok(Stream::new(stream, peer, name.into(), Some(permit), in_use))
        }
        Ok(Err(OpenFailure::Unsupported)) => {
            Err(OpenError::NotTaken { peer, name: name.to_owned() })
        }
        Ok(Err(OpenFailure::Outsider)) => Err(OpenError::Outsider { peer }),
        Ok(Err(OpenFailure::Unreachable(reason))) => Err(unreachable(&reason)),
        Err(_) if network.is_closed() => Err(Closed.into()),
        Err(_) => Err(unreachable("the connection was lost")),
    }
}

/// A listener for inbound streams of one name. Dropping it stops accepting that name.
#[derive(Debug)]
pub struct Incoming {
    queue: mpsc::Receiver<Stream>,
    /// Keeps the node running.
    _node: KeepAlive,
}

impl Incoming {
    pub(crate) fn new(queue: mpsc::Receiver<Stream>, node: KeepAlive) -> Self {
        Self { queue, _node: node }
    }

    /// Returns the next stream, or `None` once the node has stopped.
    ///
    /// Up to 64 streams are queued and further ones are closed immediately, so handle each in its
    /// own task. Cancel safe.
    pub async fn next(&mut self) -> Option<Stream> {
        self.queue.recv().await
    }
}

/// An error starting to accept streams.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AcceptError {
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
    /// The name is invalid.
    #[error(
        "invalid stream name {name:?}: expected 1 to {MAX_STREAM_NAME} visible ASCII characters"
    )]
    Name {
        /// The name.
        name: String,
    },
    /// Another listener in this program already accepts this name.
    #[error("stream name {name:?} is already in use by another listener in this program")]
    Taken {
        /// The name.
        name: String,
    },
    /// The node already accepts the maximum number of names.
    #[error("too many stream listeners: the limit is {MAX_NAMES} per node")]
    TooMany,
}

/// An error opening a stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
    /// The name is invalid.
    #[error(
        "invalid stream name {name:?}: expected 1 to {MAX_STREAM_NAME} visible ASCII characters"
    )]
    Name {
        /// The name.
        name: String,
    },
    /// The peer is reachable but doesn't accept streams of this name.
    #[error("peer {peer} does not accept streams named {name:?}")]
    NotTaken {
        /// The peer.
        peer: PeerId,
        /// The name.
        name: String,
    },
    /// The peer can't be reached, or the connection was lost.
    #[error("failed to reach {peer}: {reason}")]
    Unreachable {
        /// The peer.
        peer: PeerId,
        /// The reason.
        reason: String,
    },
    /// The peer is reachable, but isn't a member of this node's private mesh.
    #[error(
        "peer {peer} is not in this node's private mesh: to join its mesh, run `aether mesh \
         invite` there, and paste the printed line here"
    )]
    Outsider {
        /// The peer.
        peer: PeerId,
    },
}
