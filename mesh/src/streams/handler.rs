//! The connection handler for streams.
//!
//! Each stream name has its own protocol, but a node may accept more names than fit in a libp2p
//! identify message. So any stream can also be opened under one common protocol, which starts by
//! sending the name:
//!
//! | opener | | acceptor |
//! |---|---|---|
//! | 1 byte | length of the protocol's name | |
//! | n bytes | the protocol's name | |
//! | | 1 if it accepts that name, otherwise 0 | 1 byte |

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use futures::{
    AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _,
    future::{BoxFuture, ready},
};
use libp2p::{
    StreamProtocol,
    core::{InboundUpgrade, OutboundUpgrade, UpgradeInfo},
    swarm::{
        ConnectionHandler, ConnectionHandlerEvent, Stream, StreamUpgradeError, SubstreamProtocol,
        handler::{
            ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound,
            ProtocolsChange,
        },
    },
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio_util::sync::PollSemaphore;

/// Maximum outbound streams per connection; further requests wait. Yamux counts the streams of both
/// ends and all protocols, and closes the connection at the 257th.
const MAX_OPEN: usize = 100;

/// Maximum total bytes of protocol names announced through libp2p identify. An identify message is
/// limited to 4,096 bytes. If this node sent a longer one, peers wouldn't recognize it as a member.
const MAX_ANNOUNCED: usize = 1500;

/// What a stream carries, which decides its transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    Messages,
    Bulk,
}

/// Who may be at the other end of a stream, in a private mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    Members,
    Anyone,
}

/// A request to open a stream.
#[derive(Debug)]
pub(crate) struct OpenRequest {
    pub(crate) protocol: StreamProtocol,
    pub(crate) traffic: Traffic,
    pub(crate) audience: Audience,
    pub(crate) reply: oneshot::Sender<Result<OutboundStream, OpenFailure>>,
}

/// A stream opened by this node.
#[derive(Debug)]
pub(crate) struct OutboundStream {
    pub(crate) stream: Stream,
    /// Marks the connection as in use.
    pub(crate) in_use: Arc<()>,
    /// Counts against the connection's stream limit.
    pub(crate) permit: OwnedSemaphorePermit,
}

/// The reason why a stream couldn't be opened.
#[derive(Clone, Debug)]
pub(crate) enum OpenFailure {
    /// The peer doesn't support the protocol.
    Unsupported,
    /// The stream is for members, and the peer is none.
    Outsider,
    /// The peer couldn't be reached.
    Unreachable(String),
}

/// The inbound upgrade: the protocols that a connection accepts.
#[derive(Clone, Debug)]
pub(crate) struct AcceptUpgrade {
    accepted: Arc<BTreeSet<String>>,
    /// The common protocol, and as many per-name protocols as fit in an identify message.
    announced: Arc<[StreamProtocol]>,
}

impl AcceptUpgrade {
    pub(crate) fn new(common: StreamProtocol, accepted: Vec<StreamProtocol>) -> Self {
        let mut capacity = MAX_ANNOUNCED;
        let mut fits = |protocol: &&StreamProtocol| {
            // Add two bytes for the length prefix and the field tag.
            let len = protocol.as_ref().len() + 2;
            let fits = len <= capacity;
            capacity -= if fits { len } else { 0 };
            fits
        };
        let names = accepted.iter().filter(|protocol| fits(protocol)).cloned();
        let announced = std::iter::once(common).chain(names).collect::<Vec<_>>();
        let accepted = accepted.iter().map(|protocol| protocol.as_ref().to_owned()).collect();
        Self { accepted: Arc::new(accepted), announced: announced.into() }
    }

    /// Announces no name, since a name may tell what the node shares with others.
    pub(crate) fn unannounced(self) -> Self {
        Self { announced: [self.common().clone()].into(), ..self }
    }

    fn common(&self) -> &StreamProtocol {
        &self.announced[0]
    }

    /// Reads the requested name and replies whether it is accepted.
    async fn negotiate(self, mut stream: Stream) -> io::Result<(Stream, StreamProtocol)> {
        let mut len = [0];
        stream.read_exact(&mut len).await?;
        let mut name = vec![0; usize::from(len[0])];
        stream.read_exact(&mut name).await?;
        let name = String::from_utf8(name).ok().filter(|name| self.accepted.contains(name));
        stream.write_all(&[u8::from(name.is_some())]).await?;
        stream.flush().await?;
        let protocol = name.and_then(|name| StreamProtocol::try_from_owned(name).ok());
        protocol.map(|protocol| (stream, protocol)).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

/// A non-copying iterator over the protocols, which libp2p lists on every connection poll.
#[derive(Debug)]
pub(crate) struct ProtocolIter(Arc<[StreamProtocol]>, usize);

impl Iterator for ProtocolIter {
    type Item = StreamProtocol;

    fn next(&mut self) -> Option<StreamProtocol> {
        let name = self.0.get(self.1)?;
        self.1 += 1;
        Some(name.clone())
    }
}

impl UpgradeInfo for AcceptUpgrade {
    type Info = StreamProtocol;
    type InfoIter = ProtocolIter;

    fn protocol_info(&self) -> ProtocolIter {
        ProtocolIter(self.announced.clone(), 0)
    }
}

impl InboundUpgrade<Stream> for AcceptUpgrade {
    type Output = (Stream, StreamProtocol);
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Output>>;

    fn upgrade_inbound(self, stream: Stream, protocol: StreamProtocol) -> Self::Future {
        if protocol == *self.common() {
            return self.negotiate(stream).boxed();
        }
        ready(Ok((stream, protocol))).boxed()
    }
}

/// The outbound upgrade: tries the stream's own protocol, then the common one.
#[derive(Debug)]
pub(crate) struct OpenUpgrade {
    protocol: StreamProtocol,
    common: StreamProtocol,
}

impl UpgradeInfo for OpenUpgrade {
    type Info = StreamProtocol;
    type InfoIter = [StreamProtocol; 2];

    fn protocol_info(&self) -> [StreamProtocol; 2] {
        [self.protocol.clone(), self.common.clone()]
    }
}

impl OutboundUpgrade<Stream> for OpenUpgrade {
    type Output = Stream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Stream>>;

    fn upgrade_outbound(self, mut stream: Stream, protocol: StreamProtocol) -> Self::Future {
        if protocol == self.protocol {
            return ready(Ok(stream)).boxed();
        }
        async move {
            let name = self.protocol.as_ref().as_bytes();
            let len = u8::try_from(name.len()).map_err(io::Error::other)?;
            stream.write_all(&[&[len], name].concat()).await?;
            stream.flush().await?;
            let mut is_accepted = [0];
            stream.read_exact(&mut is_accepted).await?;
            if is_accepted == [1] { Ok(stream) } else { Err(io::ErrorKind::NotFound.into()) }
        }
        .boxed()
    }
}

/// A stream opened by the peer.
#[derive(Debug)]
pub(crate) struct InboundStream {
    pub(crate) protocol: StreamProtocol,
    pub(crate) stream: Stream,
}

#[derive(Debug)]
pub(crate) struct Handler {
    /// The currently accepted protocols. A newly added protocol applies to every stream opened
    /// afterwards.
    protocols: watch::Receiver<AcceptUpgrade>,
    in_use: Arc<()>,
    to_open: VecDeque<OpenRequest>,
    /// Limits outbound streams.
    permits: PollSemaphore,
    opened: VecDeque<InboundStream>,
    /// Whether the peer has the common protocol, once it has listed its protocols.
    peer_has_common: Option<bool>,
    waker: Option<Waker>,
}

impl Handler {
    pub(crate) fn new(protocols: watch::Receiver<AcceptUpgrade>, in_use: Arc<()>) -> Self {
        let (to_open, opened) = (VecDeque::new(), VecDeque::new());
        let permits = PollSemaphore::new(Arc::new(Semaphore::new(MAX_OPEN)));
        Self { protocols, in_use, to_open, permits, opened, peer_has_common: None, waker: None }
    }

    fn on_peer_protocols<'a>(&mut self, mut added: impl Iterator<Item = &'a StreamProtocol>) {
        let common = self.protocols.borrow().common().clone();
        *self.peer_has_common.get_or_insert(false) |= added.any(|protocol| *protocol == common);
    }

    /// Tells a refusal from a failure. Callers take a refusal as the peer's word, for example that
    /// it has no copy of a group.
    fn failure(&self, error: StreamUpgradeError<io::Error>) -> OpenFailure {
        match error {
            StreamUpgradeError::Apply(error) if error.kind() == io::ErrorKind::NotFound => {
                OpenFailure::Unsupported
            }
            // libp2p reports a closed stream like an unknown protocol. Only a peer without the
            // common protocol refuses in this way.
            StreamUpgradeError::NegotiationFailed if self.peer_has_common == Some(false) => {
                OpenFailure::Unsupported
            }
            StreamUpgradeError::NegotiationFailed => {
                OpenFailure::Unreachable("the stream ended before it was accepted".to_owned())
            }
            StreamUpgradeError::Timeout => {
                OpenFailure::Unreachable("timed out opening the stream".to_owned())
            }
            StreamUpgradeError::Apply(error) | StreamUpgradeError::Io(error) => {
                OpenFailure::Unreachable(error.to_string())
            }
        }
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = OpenRequest;
    type ToBehaviour = InboundStream;
    type InboundProtocol = AcceptUpgrade;
    type OutboundProtocol = OpenUpgrade;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = (OpenRequest, OwnedSemaphorePermit);

    fn listen_protocol(&self) -> SubstreamProtocol<AcceptUpgrade> {
        SubstreamProtocol::new(self.protocols.borrow().clone(), ())
    }

    fn connection_keep_alive(&self) -> bool {
        !self.to_open.is_empty()
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<OpenUpgrade, Self::OutboundOpenInfo, InboundStream>> {
        if let Some(opened) = self.opened.pop_front() {
            return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(opened));
        }
        // Drop cancelled requests.
        self.to_open.retain(|request| !request.reply.is_closed());
        if !self.to_open.is_empty()
            && let Poll::Ready(Some(capacity)) = self.permits.poll_acquire(cx)
            && let Some(request) = self.to_open.pop_front()
        {
            let common = self.protocols.borrow().common().clone();
            let upgrade = OpenUpgrade { protocol: request.protocol.clone(), common };
            let protocol = SubstreamProtocol::new(upgrade, (request, capacity));
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
        }
        self.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    fn on_behaviour_event(&mut self, request: OpenRequest) {
        self.to_open.push_back(request);
        self.wake();
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<
            '_,
            AcceptUpgrade,
            OpenUpgrade,
            (),
            (OpenRequest, OwnedSemaphorePermit),
        >,
    ) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: (stream, protocol),
                ..
            }) => {
                self.opened.push_back(InboundStream { protocol, stream });
                self.wake();
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound {
                protocol: stream,
                info: (request, permit),
            }) => {
                let in_use = self.in_use.clone();
                // If the request was cancelled, this drops the stream.
                let _ = request.reply.send(Ok(OutboundStream { stream, in_use, permit }));
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info: (request, _), error }) => {
                let _ = request.reply.send(Err(self.failure(error)));
            }
            ConnectionEvent::RemoteProtocolsChange(ProtocolsChange::Added(added)) => {
                self.on_peer_protocols(added);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMON: StreamProtocol = StreamProtocol::new("/common");
    const OTHER: StreamProtocol = StreamProtocol::new("/other");

    #[test]
    fn a_failed_negotiation_is_a_refusal_only_from_a_peer_without_the_common_protocol() {
        let cases = [
            (vec![], false),
            (vec![COMMON], false),
            (vec![COMMON, OTHER], false),
            (vec![OTHER, COMMON], false),
            (vec![OTHER], true),
        ];
        for (listed, is_refusal) in cases {
            let (_sender, protocols) = watch::channel(AcceptUpgrade::new(COMMON, Vec::new()));
            let mut handler = Handler::new(protocols, Arc::default());
            for protocol in &listed {
                handler.on_peer_protocols(std::iter::once(protocol));
            }
            let failure = handler.failure(StreamUpgradeError::NegotiationFailed);
            assert_eq!(matches!(failure, OpenFailure::Unsupported), is_refusal, "{listed:?}");
        }
    }
}
