//! A transport wrapper that prefers TCP to QUIC, for networks without NAT.
//!
//! QUIC is better at crossing NATs. Where there are none, TCP takes less of the processor, and has
//! the system's congestion control. The swarm dials all addresses of a peer together, and keeps the
//! first connection. So a QUIC dial waits until the peer's TCP dials have failed, or for
//! [`HEAD_START`].

use std::{
    collections::BTreeMap,
    io,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use libp2p::{
    Multiaddr, PeerId, Transport, TransportError,
    core::transport::{Boxed, DialOpts, ListenerId, PortUse, TransportEvent},
    multiaddr::Protocol,
};
use tokio::{sync::watch, time::timeout};

use crate::discovery::split_peer;

/// Enough for the five round trips of a TCP connection's handshakes, at 200 ms each.
const HEAD_START: Duration = Duration::from_secs(1);

/// Shared by the dials to one peer. Each TCP dial holds a receiver until it ends.
type Race = watch::Sender<()>;

pub(super) struct TcpFirst<O> {
    inner: Boxed<O>,
    races: BTreeMap<PeerId, Weak<Race>>,
}

impl<O> TcpFirst<O> {
    pub(super) const fn new(inner: Boxed<O>) -> Self {
        Self { inner, races: BTreeMap::new() }
    }

    fn race_to(&mut self, peer: PeerId) -> Arc<Race> {
        self.races.retain(|_, race| race.strong_count() > 0);
        let race = self.races.get(&peer).and_then(Weak::upgrade).unwrap_or_default();
        self.races.insert(peer, Arc::downgrade(&race));
        race
    }
}

impl<O: Send + 'static> Transport for TcpFirst<O> {
    type Output = O;
    type Error = io::Error;
    type ListenerUpgrade = <Boxed<O> as Transport>::ListenerUpgrade;
    type Dial = BoxFuture<'static, io::Result<O>>;

    fn listen_on(
        &mut self,
        id: ListenerId,
        address: Multiaddr,
    ) -> Result<(), TransportError<io::Error>> {
        self.inner.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        mut options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        let (bare, peer) = split_peer(address.clone());
        let is_tcp = matches!(bare.iter().last(), Some(Protocol::Tcp(_)));
        let is_quic = bare.iter().last() == Some(Protocol::QuicV1);
        if is_tcp {
            // Two nodes that dial each other from their listening ports get one connection, in
            // which both speak first. Only hole punching needs that port.
            options.port_use = PortUse::New;
        }
        let dial = self.inner.dial(address, options)?;
        let race = peer.map(|peer| self.race_to(peer));
        let entry = race.as_ref().filter(|_| is_tcp).map(|race| race.subscribe());
        let dial = async move {
            let _entry = entry;
            if let Some(race) = race.as_ref().filter(|_| is_quic) {
                let _ = timeout(HEAD_START, race.closed()).await;
            }
            dial.await
        };
        Ok(dial.boxed())
    }

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut self.inner).poll(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{pending, ready};
    use libp2p::core::Endpoint;

    use super::*;

    /// Connects at once, except by TCP to port 1, which refuses, and to port 2, which is silent.
    struct Ports;

    impl Transport for Ports {
        type Output = PortUse;
        type Error = io::Error;
        type ListenerUpgrade = Self::Dial;
        type Dial = BoxFuture<'static, io::Result<PortUse>>;

        fn listen_on(
            &mut self,
            _: ListenerId,
            address: Multiaddr,
        ) -> Result<(), TransportError<io::Error>> {
            Err(TransportError::MultiaddrNotSupported(address))
        }

        fn remove_listener(&mut self, _: ListenerId) -> bool {
            false
        }

        fn dial(
            &mut self,
            address: Multiaddr,
            options: DialOpts,
        ) -> Result<Self::Dial, TransportError<io::Error>> {
            Ok(match address.iter().nth(1) {
                Some(Protocol::Tcp(1)) => ready(Err(io::Error::other("refused"))).boxed(),
                Some(Protocol::Tcp(2)) => pending().boxed(),
                _ => ready(Ok(options.port_use)).boxed(),
            })
        }

        fn poll(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<TransportEvent<Self::Dial, io::Error>> {
            Poll::Pending
        }
    }

    #[tokio::test]
    async fn quic_waits_for_the_tcp_dials_to_its_peer_but_not_for_ever() {
        let mut transport = TcpFirst::new(Ports.boxed());
        let mut dial = |peer: PeerId, way: &str| {
            let address = format!("/ip4/127.0.0.1/{way}/p2p/{peer}").parse().unwrap();
            let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::Reuse };
            transport.dial(address, options).unwrap()
        };
        let [refusing, silent, other] = [(); 3].map(|()| PeerId::random());
        let mut quic = dial(refusing, "udp/1/quic-v1");
        let tcp = dial(refusing, "tcp/1");
        assert!((&mut quic).now_or_never().is_none());
        assert!(dial(other, "udp/1/quic-v1").now_or_never().is_some());
        assert!(tcp.await.is_err());
        assert!(quic.now_or_never().is_some());

        let _tcp = dial(silent, "tcp/2");
        assert_eq!(dial(silent, "udp/1/quic-v1").await.unwrap(), PortUse::Reuse);
        assert_eq!(dial(other, "tcp/3").await.unwrap(), PortUse::New);
    }
}
