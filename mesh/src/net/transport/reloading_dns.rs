//! A DNS transport that follows changes of the name servers.
//!
//! libp2p's DNS transport never updates its servers. This wrapper recreates it when they change,
//! over the same inner transport.

use std::{
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
};

use libp2p::{
    Multiaddr, Transport, TransportError,
    core::transport::{DialOpts, ListenerId, TransportEvent},
    dns,
    multiaddr::Protocol,
};

use crate::discovery::dns::Dns;

type DnsTransport<T> = dns::tokio::Transport<SharedTransport<T>>;

pub(super) struct ReloadingDns<T> {
    inner: SharedTransport<T>,
    resolving: DnsTransport<T>,
    dns: Dns,
    /// The version of the DNS settings that `resolving` uses.
    version: u64,
}

impl<T> ReloadingDns<T> {
    pub(super) fn new(inner: T, dns: Dns) -> Self {
        let inner = SharedTransport(Arc::new(Mutex::new(inner)));
        let (version, (config, options)) = dns.settings();
        let resolving = dns::tokio::Transport::custom(inner.clone(), config, options);
        Self { inner, resolving, dns, version }
    }

    fn reload(&mut self) {
        let (version, (config, options)) = self.dns.settings();
        if version != self.version {
            self.version = version;
            self.resolving = dns::tokio::Transport::custom(self.inner.clone(), config, options);
        }
    }
}

impl<T> Transport for ReloadingDns<T>
where
    T: Transport + Send + Unpin + 'static,
    T::Error: Send,
    T::Dial: Send,
{
    type Output = <DnsTransport<T> as Transport>::Output;
    type Error = <DnsTransport<T> as Transport>::Error;
    type ListenerUpgrade = <DnsTransport<T> as Transport>::ListenerUpgrade;
    type Dial = <DnsTransport<T> as Transport>::Dial;

    fn listen_on(
        &mut self,
        id: ListenerId,
        address: Multiaddr,
    ) -> Result<(), TransportError<Self::Error>> {
        self.resolving.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.resolving.remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<Self::Error>> {
        let is_name = |part: Protocol<'_>| {
            use Protocol::{Dns, Dns4, Dns6, Dnsaddr};
            matches!(part, Dns(_) | Dns4(_) | Dns6(_) | Dnsaddr(_))
        };
        if address.iter().any(is_name) {
            self.reload();
        }
        self.resolving.dial(address, options)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, Self::Error>> {
        Pin::new(&mut self.resolving).poll(context)
    }
}

/// The inner transport, shared so that it outlives each DNS transport built on it.
pub(super) struct SharedTransport<T>(Arc<Mutex<T>>);

impl<T> SharedTransport<T> {
    fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Clone for SharedTransport<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: Transport + Unpin> Transport for SharedTransport<T> {
    type Output = T::Output;
    type Error = T::Error;
    type ListenerUpgrade = T::ListenerUpgrade;
    type Dial = T::Dial;

    fn listen_on(
        &mut self,
        id: ListenerId,
        address: Multiaddr,
    ) -> Result<(), TransportError<T::Error>> {
        self.lock().listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.lock().remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        options: DialOpts,
    ) -> Result<T::Dial, TransportError<T::Error>> {
        self.lock().dial(address, options)
    }

    fn poll(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<TransportEvent<T::ListenerUpgrade, T::Error>> {
        Pin::new(&mut *self.lock()).poll(context)
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, time::Duration};

    use libp2p::{
        core::{Endpoint, transport::PortUse},
        tcp,
    };

    use super::*;
    use crate::discovery::dns::tests::{Resolvers, zone};

    #[tokio::test]
    async fn names_are_resolved_by_the_servers_of_now() {
        let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
        let mut there = tcp::tokio::Transport::default();
        there.listen_on(ListenerId::next(), "/ip4/127.0.0.1/tcp/0".parse().unwrap()).unwrap();
        let event = poll_fn(|context| Pin::new(&mut there).poll(context)).await;
        let TransportEvent::NewAddress { listen_addr, .. } = event else { panic!("{event:?}") };
        let Some(Protocol::Tcp(port)) = listen_addr.iter().nth(1) else { panic!("{listen_addr}") };

        let system = Resolvers::new();
        let mut here = ReloadingDns::new(tcp::tokio::Transport::default(), system.dns());
        let address = |name: &str| format!("/dns4/{name}/tcp/{port}").parse::<Multiaddr>().unwrap();
        assert!(here.dial(address("at.home.example"), options).unwrap().await.is_err());
        // The first network comes up, and then the machine moves to another.
        let mut servers = Vec::new();
        for place in ["home", "work"] {
            let (server, address_of_server) = zone(&format!("{place}.example.")).await;
            servers.push(server);
            system.change(address_of_server);
            let deadline = tokio::time::sleep(Duration::from_secs(60));
            let reach = async {
                let name = format!("at.{place}.example");
                while here.dial(address(&name), options).unwrap().await.is_err() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            };
            tokio::select! {
                () = reach => {}
                () = deadline => panic!("the servers at {place} aren't asked"),
            }
        }
    }
}
