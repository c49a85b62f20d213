//! A transport wrapper that fails a dial if the wrong peer answers.
//!
//! Peers advertise addresses that are only valid on their own machine or network: loopback, a
//! container bridge, `192.168.1.2`. Dialed from this node, such an address may reach a different
//! node, often this node itself, since all nodes use the same default ports. The swarm abandons a
//! peer's other addresses once any node answers at one. This wrapper therefore checks the peer id
//! earlier, while the other dials are still running.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{FutureExt as _, future::BoxFuture};
use libp2p::{
    Multiaddr, PeerId, Transport, TransportError,
    core::transport::{Boxed, DialOpts, ListenerId, TransportEvent},
};

use super::interfaces::Interfaces;
use crate::discovery::{is_relayed, split_peer};

/// A different peer answered than the one dialed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("unexpected peer id at this address: {0}")]
pub(crate) struct WrongPeer(pub(crate) PeerId);

impl WrongPeer {
    /// Extracts the unexpected peer from a transport error.
    pub(crate) fn of(mut error: &io::Error) -> Option<PeerId> {
        loop {
            let inner = error.get_ref()?;
            if let Some(Self(peer)) = inner.downcast_ref() {
                return Some(*peer);
            }
            error = inner.downcast_ref()?;
        }
    }
}

pub(super) struct PeerCheck<M> {
    inner: Boxed<(PeerId, M)>,
    /// This node's listen addresses, except relayed ones, which other peers share.
    own: Interfaces,
    /// An address yet to be reported in place of an expired one.
    promoted: Option<(ListenerId, Multiaddr)>,
}

impl<M> PeerCheck<M> {
    pub(super) fn new(inner: Boxed<(PeerId, M)>) -> Self {
        Self { inner, own: Interfaces::default(), promoted: None }
    }
}

impl<M: Send + 'static> Transport for PeerCheck<M> {
    type Output = (PeerId, M);
    type Error = io::Error;
    type ListenerUpgrade = <Boxed<(PeerId, M)> as Transport>::ListenerUpgrade;
    type Dial = BoxFuture<'static, io::Result<(PeerId, M)>>;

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
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        let (bare, expected) = split_peer(address.clone());
        if expected.is_some() && self.own.contains(&bare) {
            return Err(TransportError::MultiaddrNotSupported(address));
        }
        let dial = self.inner.dial(address, options)?;
        let check = async move {
            match dial.await? {
                (peer, _) if expected.is_some_and(|expected| expected != peer) => {
                    Err(io::Error::other(WrongPeer(peer)))
                }
                reached => Ok(reached),
            }
        };
        Ok(check.boxed())
    }

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        if let Some((listener_id, listen_addr)) = self.promoted.take() {
            return Poll::Ready(TransportEvent::NewAddress { listener_id, listen_addr });
        }
        loop {
            let event = ready!(Pin::new(&mut self.inner).poll(context));
            match &event {
                TransportEvent::NewAddress { listener_id, listen_addr } => {
                    let is_reported =
                        is_relayed(listen_addr) || self.own.add(*listener_id, listen_addr);
                    if !is_reported {
                        continue;
                    }
                }
                TransportEvent::AddressExpired { listener_id, listen_addr } => {
                    let next = self.own.remove(*listener_id, listen_addr);
                    self.promoted = next.map(|next| (*listener_id, next));
                }
                TransportEvent::ListenerClosed { listener_id, .. } => self.own.close(*listener_id),
                _ => {}
            }
            return Poll::Ready(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use libp2p::{
        core::{Endpoint, transport::PortUse},
        tcp,
    };

    use super::*;

    /// Returns a transport on which `peer` answers every dial, and its listen address.
    async fn listening(peer: PeerId) -> (PeerCheck<()>, Multiaddr) {
        let tcp = tcp::tokio::Transport::default().map(move |_, _| (peer, ()));
        let mut transport = PeerCheck::new(tcp.boxed());
        let any: Multiaddr = "/ip4/127.0.0.1/tcp/0".parse().unwrap();
        transport.listen_on(ListenerId::next(), any).unwrap();
        let event = poll_fn(|context| Pin::new(&mut transport).poll(context)).await;
        let TransportEvent::NewAddress { listen_addr, .. } = event else { panic!("{event:?}") };
        (transport, listen_addr)
    }

    #[tokio::test]
    async fn none_but_the_one_that_is_meant_is_reached() {
        let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
        let [there, expected] = [(); 2].map(|()| PeerId::random());
        let (mut here, own) = listening(there).await;
        let (_other, address) = listening(there).await;

        let back = here.dial(own.with_p2p(expected).unwrap(), options).map(drop);
        assert!(matches!(back, Err(TransportError::MultiaddrNotSupported(_))));
        let dial = |peer| address.clone().with_p2p(peer).unwrap();
        assert_eq!(here.dial(dial(there), options).unwrap().await.unwrap(), (there, ()));
        let error = here.dial(dial(expected), options).unwrap().await.unwrap_err();
        assert_eq!(WrongPeer::of(&io::Error::other(error)), Some(there));
    }
}
