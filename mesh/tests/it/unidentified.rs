//! A connection on which identify has failed carries no frames, so it must not stay.

use std::{io, time::Duration};

use futures::{AsyncRead, AsyncWrite, StreamExt as _};
use libp2p::{
    Multiaddr, StreamProtocol, SwarmBuilder, identify, noise,
    request_response::{self, ProtocolSupport},
    swarm::SwarmEvent,
    tcp, yamux,
};

use crate::support::{builder, soon};

/// Accepts the streams of a protocol, and drops them without an answer.
#[derive(Clone, Default)]
struct Mute;

impl request_response::Codec for Mute {
    type Protocol = StreamProtocol;
    type Request = ();
    type Response = ();

    async fn read_request<T>(&mut self, _: &StreamProtocol, _: &mut T) -> io::Result<()>
    where
        T: AsyncRead + Unpin + Send,
    {
        Err(io::ErrorKind::TimedOut.into())
    }

    async fn read_response<T>(&mut self, _: &StreamProtocol, _: &mut T) -> io::Result<()>
    where
        T: AsyncRead + Unpin + Send,
    {
        unreachable!("it sends no requests")
    }

    async fn write_request<T>(&mut self, _: &StreamProtocol, _: &mut T, (): ()) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        unreachable!("it sends no requests")
    }

    async fn write_response<T>(&mut self, _: &StreamProtocol, _: &mut T, (): ()) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        unreachable!("it reads no requests")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_fails_to_identify_itself_is_disconnected() {
    let listen = ["/ip4/127.0.0.1/tcp/0".parse::<Multiaddr>().unwrap()];
    let node = builder("mute").listen(listen).spawn().await.unwrap();
    let protocols = [(identify::PROTOCOL_NAME, ProtocolSupport::Inbound)];
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)
        .unwrap()
        .with_behaviour(|_| request_response::Behaviour::<Mute>::new(protocols, Default::default()))
        .unwrap()
        .with_swarm_config(|config| config.with_idle_connection_timeout(Duration::from_secs(3600)))
        .build();
    swarm.dial(node.addresses().await.unwrap().remove(0)).unwrap();
    soon("the connection to be closed", async {
        while !matches!(swarm.select_next_some().await, SwarmEvent::ConnectionClosed { .. }) {}
    })
    .await;
    node.shutdown().await;
}
