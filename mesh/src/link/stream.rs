//! The link's stream, which stays open, for the frames that never stop: the roster's, and tips.
//!
//! A substream for each frame costs about six packets, and a frame on this stream costs one. Each
//! end of a connection opens one `/aether/<mesh>/link-stream/1` when it first needs it, and sends
//! frames on it, each after its length (two bytes, big endian). Nothing is acknowledged. Peers
//! without this protocol get the same frames as [requests](super::codec).

use std::{
    collections::VecDeque,
    io, mem,
    task::{Context, Poll},
};

use futures::{
    AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _, future::BoxFuture,
};
use libp2p::{
    Multiaddr, PeerId, Stream, StreamProtocol,
    core::{Endpoint, transport::PortUse, upgrade::ReadyUpgrade},
    swarm::{
        ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm,
        NetworkBehaviour, NotifyHandler, SubstreamProtocol, ToSwarm, handler::ConnectionEvent,
    },
};

/// The largest frame on the stream, in bytes.
pub(crate) const MAX_FRAME: usize = 8 * 1024;
/// The maximum frames that wait for a connection's stream. Further frames are dropped.
const MAX_UNSENT: usize = 64;

type Upgrade = ReadyUpgrade<StreamProtocol>;
type Reading = BoxFuture<'static, io::Result<(Stream, Vec<u8>)>>;

/// A frame that has arrived.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) peer: PeerId,
    pub(crate) connection: ConnectionId,
    pub(crate) frame: Vec<u8>,
}

pub(crate) struct Behaviour {
    protocol: StreamProtocol,
    actions: VecDeque<ToSwarm<Received, Vec<u8>>>,
}

impl Behaviour {
    pub(crate) const fn new(protocol: StreamProtocol) -> Self {
        Self { protocol, actions: VecDeque::new() }
    }

    /// Sends a frame of at most [`MAX_FRAME`] bytes to a connected peer.
    pub(crate) fn send(&mut self, peer_id: PeerId, event: Vec<u8>) {
        let handler = NotifyHandler::Any;
        self.actions.push_back(ToSwarm::NotifyHandler { peer_id, handler, event });
    }

    fn handler(&self) -> Handler {
        Handler {
            protocol: self.protocol.clone(),
            unsent: VecDeque::new(),
            outbound: Outbound::Closed,
            inbound: None,
        }
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Received;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        Ok(self.handler())
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        Ok(self.handler())
    }

    fn on_swarm_event(&mut self, _: FromSwarm<'_>) {}

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        frame: Vec<u8>,
    ) {
        self.actions.push_back(ToSwarm::GenerateEvent(Received { peer, connection, frame }));
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Received, Vec<u8>>> {
        self.actions.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

enum Outbound {
    Closed,
    Opening,
    Idle(Stream),
    Writing(BoxFuture<'static, io::Result<Stream>>),
}

pub(crate) struct Handler {
    protocol: StreamProtocol,
    unsent: VecDeque<Vec<u8>>,
    outbound: Outbound,
    /// The read of the next frame, from the stream that the peer opened last.
    inbound: Option<Reading>,
}

impl Handler {
    fn upgrade(&self) -> SubstreamProtocol<Upgrade> {
        SubstreamProtocol::new(ReadyUpgrade::new(self.protocol.clone()), ())
    }

    /// Writes the waiting frames. Returns whether a stream must be opened for them.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> bool {
        loop {
            self.outbound = match mem::replace(&mut self.outbound, Outbound::Opening) {
                Outbound::Closed if !self.unsent.is_empty() => return true,
                Outbound::Idle(stream) if !self.unsent.is_empty() => {
                    Outbound::Writing(write(stream, mem::take(&mut self.unsent)).boxed())
                }
                Outbound::Writing(mut writing) => match writing.poll_unpin(cx) {
                    Poll::Ready(written) => written.map_or(Outbound::Closed, Outbound::Idle),
                    Poll::Pending => {
                        self.outbound = Outbound::Writing(writing);
                        return false;
                    }
                },
                unchanged => {
                    self.outbound = unchanged;
                    return false;
                }
            };
        }
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = Vec<u8>;
    type ToBehaviour = Vec<u8>;
    type InboundProtocol = Upgrade;
    type OutboundProtocol = Upgrade;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = ();

    fn listen_protocol(&self) -> SubstreamProtocol<Upgrade> {
        self.upgrade()
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionHandlerEvent<Upgrade, (), Vec<u8>>> {
        if self.poll_write(cx) {
            let protocol = self.upgrade();
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
        }
        let Some(reading) = &mut self.inbound else { return Poll::Pending };
        let Ok((stream, frame)) = std::task::ready!(reading.poll_unpin(cx)) else {
            self.inbound = None;
            return Poll::Pending;
        };
        self.inbound = Some(read(stream).boxed());
        Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(frame))
    }

    fn on_behaviour_event(&mut self, frame: Vec<u8>) {
        if self.unsent.len() < MAX_UNSENT {
            self.unsent.push_back(frame);
        }
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<'_, Upgrade, Upgrade>) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(mut opened) => {
                opened.protocol.ignore_for_keep_alive();
                self.inbound = Some(read(opened.protocol).boxed());
            }
            ConnectionEvent::FullyNegotiatedOutbound(mut opened) => {
                opened.protocol.ignore_for_keep_alive();
                self.outbound = Outbound::Idle(opened.protocol);
            }
            ConnectionEvent::DialUpgradeError(_) => {
                self.unsent.clear();
                self.outbound = Outbound::Closed;
            }
            _ => {}
        }
    }
}

async fn write(mut stream: Stream, frames: VecDeque<Vec<u8>>) -> io::Result<Stream> {
    let mut bytes = Vec::new();
    for frame in frames {
        bytes.extend(u16::try_from(frame.len()).map_err(io::Error::other)?.to_be_bytes());
        bytes.extend(frame);
    }
    stream.write_all(&bytes).await?;
    stream.flush().await?;
    Ok(stream)
}

async fn read<S: AsyncRead + Unpin>(mut stream: S) -> io::Result<(S, Vec<u8>)> {
    let mut len = [0; 2];
    stream.read_exact(&mut len).await?;
    let len = usize::from(u16::from_be_bytes(len));
    if len > MAX_FRAME {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = vec![0; len];
    stream.read_exact(&mut frame).await?;
    Ok((stream, frame))
}

#[cfg(test)]
mod tests {
    use futures::{executor::block_on, io::Cursor};

    use super::*;

    #[test]
    fn oversized_and_cut_frames_end_the_stream() {
        let read = |claimed: usize, sent: usize| {
            let bytes = [&u16::try_from(claimed).unwrap().to_be_bytes()[..], &vec![7; sent]];
            block_on(read(Cursor::new(bytes.concat()))).map(|(_, frame)| frame.len()).ok()
        };
        assert_eq!(read(MAX_FRAME, MAX_FRAME + 1), Some(MAX_FRAME));
        assert_eq!(read(MAX_FRAME + 1, MAX_FRAME + 1), None);
        assert_eq!(read(5, 4), None);
    }

    #[test]
    fn frames_for_a_stream_that_never_opens_are_bounded() {
        let mut handler = Behaviour::new(StreamProtocol::new("/test")).handler();
        (0..2 * MAX_UNSENT).for_each(|_| handler.on_behaviour_event(vec![1]));
        let mut cx = Context::from_waker(std::task::Waker::noop());
        assert!(handler.poll(&mut cx).is_ready(), "a stream is requested");
        assert!(handler.poll(&mut cx).is_pending(), "only once");
        assert_eq!(handler.unsent.len(), MAX_UNSENT);
    }
}
