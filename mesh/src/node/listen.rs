//! Listener setup.
//!
//! Port 0 reuses the previous run's port if it is still free, so that peers that stored the address
//! find the node again after both have restarted.

use std::{
    collections::BTreeMap,
    collections::BTreeSet,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_core::wire::{from_cbor, to_cbor};
use aether_store::{Batch, Durability, Log, LogError, Store};
use futures::StreamExt as _;
use libp2p::{
    Multiaddr, Swarm, TransportError,
    core::transport::ListenerId,
    multiaddr::Protocol,
    swarm::{NetworkBehaviour, SwarmEvent},
};
use socket2::{Domain, Socket, Type};

use super::SpawnError;

/// Time to wait for QUIC to release a port: first for a port remembered from the last run, then for
/// a configured port.
const RELEASE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(15));

/// Time that startup waits for the listeners to be ready.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum swarm events buffered while waiting for the listeners. At this limit, startup stops
/// waiting.
const MAX_EARLY: usize = 1024;

/// The previous run's ports, by configured listen address. Stored as one record of the log `ports`:
/// a CBOR map from the address as text to the port.
pub(super) struct Ports {
    store: Store,
    log: Log,
    last: BTreeMap<String, u16>,
}

impl Ports {
    /// Loads the ports, ignoring an unreadable record.
    pub(super) fn open(store: &Store) -> Result<Self, LogError> {
        let opened = store.log("ports")?;
        let last = opened.records.last().and_then(|record| from_cbor(record).ok());
        Ok(Self { store: store.clone(), log: opened.log, last: last.unwrap_or_default() })
    }

    /// Returns `address` with the previous run's port, if its port is 0.
    fn with_last_port(&self, address: &Multiaddr) -> Option<Multiaddr> {
        let last = *self.last.get(&address.to_string())?;
        let (0, address) = (port(address)?, address.clone()) else { return None };
        address.replace(1, |part| match part {
            Protocol::Udp(_) => Some(Protocol::Udp(last)),
            _ => Some(Protocol::Tcp(last)),
        })
    }

    /// Saves the bound ports. Best effort: the write isn't awaited.
    fn save(&mut self, bound: impl Iterator<Item = (Multiaddr, u16)>) {
        let now: BTreeMap<String, u16> =
            bound.map(|(address, port)| (address.to_string(), port)).collect();
        if now == self.last {
            return;
        }
        let mut batch = Batch::new();
        batch.rewrite(&self.log, vec![to_cbor(&now)]);
        let _ = self.store.try_commit(batch, Durability::Buffered);
        self.last = now;
    }
}

fn port(address: &Multiaddr) -> Option<u16> {
    match address.iter().nth(1)? {
        Protocol::Tcp(port) | Protocol::Udp(port) => Some(port),
        _ => None,
    }
}

/// Checks that a port is free by binding it without `SO_REUSEPORT`. libp2p's TCP listeners set that
/// option for hole punching, so they would silently share a port in use and lose half of the
/// connections.
fn check_port_free(address: &Multiaddr) -> io::Result<()> {
    let mut parts = address.iter();
    let ip = match parts.next() {
        Some(Protocol::Ip4(ip)) => IpAddr::V4(ip),
        Some(Protocol::Ip6(ip)) => IpAddr::V6(ip),
        _ => return Ok(()),
    };
    let (port, kind) = match parts.next() {
        Some(Protocol::Tcp(port)) if port != 0 => (port, Type::STREAM),
        Some(Protocol::Udp(port)) if port != 0 => (port, Type::DGRAM),
        _ => return Ok(()),
    };
    let address = SocketAddr::new(ip, port);
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() {
        // As in libp2p: IPv4 has its own listener on the same port.
        socket.set_only_v6(true)?;
    }
    if kind == Type::STREAM && cfg!(unix) {
        // Don't let the previous owner's lingering connections block the port.
        socket.set_reuse_address(true)?;
    }
    socket.bind(&address.into())
}

/// Returns the ports that nodes of this process have listened on.
fn own_ports() -> MutexGuard<'static, BTreeSet<u16>> {
    static PORTS: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    PORTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until a stopped node of this process has released a UDP port. QUIC keeps the socket until
/// its last connection has drained, and offers no way to wait for that.
async fn await_release(address: &Multiaddr, patience: Duration) {
    let is_own = |part| matches!(part, Protocol::Udp(port) if own_ports().contains(&port));
    let released = async {
        while check_port_free(address).is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    if address.iter().any(is_own) {
        let _ = tokio::time::timeout(patience, released).await;
    }
}

/// Whether this host has IPv6.
fn has_ip6() -> bool {
    UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok()
}

pub(super) struct Listening<Event> {
    /// The swarm events received meanwhile. Discovered and connected peers are reported only once.
    pub(super) early: Vec<SwarmEvent<Event>>,
    /// The addresses whose transport the system lacks, with its error.
    pub(super) unopened: Vec<(Multiaddr, String)>,
}

/// Listens on all addresses and waits for each listener, so that the node's addresses are known on
/// return.
///
/// On a host without IPv6, the IPv6 wildcard is skipped if other addresses are configured. A
/// transport that the system lacks is skipped with a warning, unless no other is left.
pub(super) async fn listen<B: NetworkBehaviour>(
    swarm: &mut Swarm<B>,
    addresses: &[Multiaddr],
    ports: &mut Ports,
) -> Result<Listening<B::ToSwarm>, SpawnError> {
    let is_any_ip6 =
        |address: &&Multiaddr| address.iter().next() == Some(Protocol::Ip6(Ipv6Addr::UNSPECIFIED));
    let is_left_out = !addresses.iter().all(|address| is_any_ip6(&address)) && !has_ip6();
    let mut listeners: Vec<(ListenerId, Multiaddr)> = Vec::new();
    let mut lacking = Vec::new();
    for address in addresses {
        if is_left_out && is_any_ip6(&address) {
            tracing::info!(%address, "skipping listen address: this host has no IPv6");
            continue;
        }
        let previous = ports.with_last_port(address);
        match &previous {
            Some(previous) => await_release(previous, RELEASE.0).await,
            None => await_release(address, RELEASE.1).await,
        }
        let previous = previous.filter(|previous| check_port_free(previous).is_ok());
        let listener = match previous.and_then(|previous| swarm.listen_on(previous).ok()) {
            Some(listener) => Ok(listener),
            None => listen_on(swarm, address),
        };
        match listener {
            Ok(listener) => listeners.push((listener, address.clone())),
            Err(source) if lacks_transport(swarm, address) => lacking.push((address, source)),
            Err(source) => return Err(SpawnError::Listen { address: address.clone(), source }),
        }
    }
    let mut unopened = Vec::new();
    for (address, source) in lacking {
        if listeners.is_empty() {
            return Err(SpawnError::Listen { address: address.clone(), source });
        }
        tracing::warn!(
            %address, error = %source,
            "this system can't open the address's transport: running on the other addresses"
        );
        unopened.push((address.clone(), source.to_string()));
    }
    let early = ready(swarm, &listeners).await?;
    let bound = early.iter().filter_map(|event| match event {
        SwarmEvent::NewListenAddr { listener_id, address } => {
            Some((configured(&listeners, *listener_id)?.clone(), port(address)?))
        }
        _ => None,
    });
    own_ports().extend(bound.clone().map(|(_, port)| port));
    ports.save(bound);
    Ok(Listening { early, unopened })
}

fn listen_on<B: NetworkBehaviour>(
    swarm: &mut Swarm<B>,
    address: &Multiaddr,
) -> io::Result<ListenerId> {
    check_port_free(address)?;
    swarm.listen_on(address.clone()).map_err(|error| match error {
        TransportError::MultiaddrNotSupported(_) => {
            io::Error::other("no transport supports this address")
        }
        TransportError::Other(source) => source,
    })
}

/// Whether an address's transport fails on any interface and port too. If not, the address is at
/// fault: its port is taken or privileged, or it isn't this host's.
fn lacks_transport<B: NetworkBehaviour>(swarm: &mut Swarm<B>, address: &Multiaddr) -> bool {
    let anywhere = address.iter().map(|part| match part {
        Protocol::Ip4(_) => Protocol::Ip4(Ipv4Addr::UNSPECIFIED),
        Protocol::Ip6(_) => Protocol::Ip6(Ipv6Addr::UNSPECIFIED),
        Protocol::Tcp(_) => Protocol::Tcp(0),
        Protocol::Udp(_) => Protocol::Udp(0),
        other => other,
    });
    let is_ip = matches!(address.iter().next(), Some(Protocol::Ip4(_) | Protocol::Ip6(_)));
    let parts: Vec<_> = address.iter().skip(1).collect();
    let is_known = matches!(parts[..], [Protocol::Tcp(_)] | [Protocol::Udp(_), Protocol::QuicV1]);
    is_ip
        && is_known
        && swarm.listen_on(anywhere.collect()).map(|probe| swarm.remove_listener(probe)).is_err()
}

/// Returns the address that a listener was configured with.
fn configured(listeners: &[(ListenerId, Multiaddr)], listener: ListenerId) -> Option<&Multiaddr> {
    listeners.iter().find(|(known, _)| *known == listener).map(|(_, address)| address)
}

/// Waits until all listeners have an address.
async fn ready<B: NetworkBehaviour>(
    swarm: &mut Swarm<B>,
    listeners: &[(ListenerId, Multiaddr)],
) -> Result<Vec<SwarmEvent<B::ToSwarm>>, SpawnError> {
    let mut waiting: Vec<ListenerId> = listeners.iter().map(|(listener, _)| *listener).collect();
    let mut early = Vec::new();
    let ready = async {
        while !waiting.is_empty() && early.len() < MAX_EARLY {
            let event = swarm.select_next_some().await;
            if let SwarmEvent::NewListenAddr { listener_id, .. } = &event {
                waiting.retain(|listener| listener != listener_id);
            }
            if let SwarmEvent::ListenerClosed { listener_id, reason: Err(source), .. } = event {
                let Some(address) = configured(listeners, listener_id) else { continue };
                return Err(SpawnError::Listen { address: address.clone(), source });
            }
            early.push(event);
        }
        Ok(())
    };
    // An interface without an address doesn't prevent startup.
    tokio::time::timeout(LISTEN_TIMEOUT, ready).await.unwrap_or(Ok(()))?;
    if !waiting.is_empty() {
        tracing::warn!("some listeners are not ready yet");
    }
    Ok(early)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use libp2p::{PeerId, Transport as _, core::muxing::StreamMuxerBox, swarm, tcp};

    use super::*;

    /// Listens on a system that has no QUIC, and returns the addresses that it has skipped.
    async fn listen_without_quic(addresses: &[&str]) -> Result<Vec<String>, SpawnError> {
        let unused = |_, _| -> (PeerId, StreamMuxerBox) { unreachable!("nobody connects") };
        let transport = tcp::tokio::Transport::default().map(unused).boxed();
        let config = swarm::Config::with_tokio_executor();
        let mut swarm = Swarm::new(transport, swarm::dummy::Behaviour, PeerId::random(), config);
        let store = Store::temporary(aether_store::Options::default()).unwrap();
        let addresses: Vec<_> = addresses.iter().map(|text| text.parse().unwrap()).collect();
        let listening = listen(&mut swarm, &addresses, &mut Ports::open(&store).unwrap()).await?;
        Ok(listening.unopened.iter().map(|(address, _)| address.to_string()).collect())
    }

    #[tokio::test]
    async fn a_missing_transport_is_skipped_but_a_wrong_address_is_not() {
        let quic = "/ip4/127.0.0.1/udp/0/quic-v1";
        let tcp = "/ip4/127.0.0.1/tcp/0";
        assert_eq!(listen_without_quic(&[quic, tcp]).await.unwrap(), [quic]);
        assert!(listen_without_quic(&[quic]).await.is_err());
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = format!("/ip4/127.0.0.1/tcp/{}", other.local_addr().unwrap().port());
        for wrong in [&taken, "/ip4/127.0.0.1/udp/0", "/dns4/localhost/tcp/0"] {
            let error = listen_without_quic(&[tcp, wrong]).await.unwrap_err();
            assert!(error.to_string().contains(wrong), "{error}");
        }
    }

    #[test]
    fn ip4_and_ip6_share_a_port_and_two_programs_do_not() {
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = other.local_addr().unwrap().port();
        let check = |text: String| check_port_free(&text.parse().unwrap());
        assert!(check(format!("/ip4/127.0.0.1/tcp/{taken}")).is_err());
        assert!(check(format!("/ip4/0.0.0.0/tcp/{taken}")).is_err());
        assert!(check(format!("/ip4/127.0.0.1/udp/{taken}/quic-v1")).is_ok());
        if has_ip6() {
            check(format!("/ip6/::/tcp/{taken}")).unwrap();
        }
    }

    #[test]
    fn any_port_is_last_times() {
        let store = Store::temporary(aether_store::Options::default()).unwrap();
        let address: Multiaddr = "/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap();
        let fixed: Multiaddr = "/ip4/127.0.0.1/tcp/4001".parse().unwrap();
        let mut ports = Ports::open(&store).unwrap();
        assert_eq!(ports.with_last_port(&address), None);
        ports.save([(address.clone(), 41_000), (fixed.clone(), 4001)].into_iter());
        // This commit makes the earlier writes visible.
        store.commit(Batch::new(), Durability::Synced).wait().unwrap();
        let ports = Ports::open(&store).unwrap();
        let previous = "/ip4/127.0.0.1/udp/41000/quic-v1".parse().unwrap();
        assert_eq!(ports.with_last_port(&address), Some(previous));
        assert_eq!(
            ports.with_last_port(&fixed),
            None,
            "it was asked for, and isn't ours to choose"
        );
    }
}
