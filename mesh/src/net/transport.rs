//! The transport stack.
//!
//! TCP uses multistream-select, TLS or Noise, and Yamux; QUIC has its own equivalents. WebSocket
//! and relayed connections, which are streams through a relay, use Noise and Yamux. DNS names are
//! resolved before dialing. The DNS layer sits below the WebSocket layer, because `wss` needs the
//! host name to check the certificate.
//!
//! The stack is assembled without libp2p's builder, so that a step can run between authentication
//! and the first protocol. After [`authenticate`](libp2p::core::transport::upgrade::Builder), the
//! remote peer id is known. In a closed mesh, the capability [exchange] runs next on every
//! transport, and admits or refuses the peer before any protocol sees it. In a private mesh, the
//! [proof of the secret](exchange_proofs) takes its place.
//!
//! QUIC uses TLS 1.3 with `ChaCha20`, and CUBIC. TCP uses TLS 1.3 with AES-GCM if both processors
//! have it, or else `ChaCha20`, and Noise with a peer that lacks TLS. On Linux it asks for BBR
//! where the system's default is CUBIC or Reno. The presets `local` and `lan` use QUIC if TCP fails
//! or takes a second.

mod close_timeout;
mod delay;
mod end_streams;
mod hearing;
mod interfaces;
mod multiplexer;
mod peer_check;
mod reloading_dns;
mod security;
#[cfg(feature = "bench")]
pub(crate) mod simulated;
mod tcp_first;
mod tcp_options;
mod throttle;
mod unsent;

use std::{error::Error, io, time::Duration};

use libp2p::{
    PeerId, Transport,
    core::{
        Negotiated,
        muxing::StreamMuxerBox,
        transport::{Boxed, MemoryTransport, OrTransport, upgrade::Version},
        upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo},
    },
    identity, noise, quic, relay, tcp, websocket,
};
use prometheus_client::registry::Registry;

pub use self::tcp_options::tcp_congestion_control;
use self::{
    close_timeout::CloseTimeout,
    delay::Delay,
    end_streams::EndStreams,
    multiplexer::Yamux,
    peer_check::PeerCheck,
    reloading_dns::ReloadingDns,
    security::{Security, Socket},
    tcp_first::TcpFirst,
    unsent::LimitedSocket,
};
pub(crate) use self::{hearing::Hearing, peer_check::WrongPeer};
use crate::{
    access::{Admission, exchange},
    config::{Config, Limits},
    discovery::dns::Dns,
    gate::{Gate, exchange_proofs},
};

/// Timeout for establishing and upgrading a connection.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum streams that a peer may have open on a connection, on either transport.
const MAX_STREAMS: usize = 256;

// Each layer is boxed: nested transports have huge types, which are slow to compile.
type Sockets = Boxed<Box<dyn Socket>>;
type Unsecured = Negotiated<Box<dyn Socket>>;
type Connections = Boxed<(PeerId, StreamMuxerBox)>;

/// A node's handles on what arrives over its connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reception {
    pub(crate) delay: Delay,
    pub(crate) hearing: Hearing,
}

pub(crate) fn build(
    key: &identity::Keypair,
    relay: relay::client::Transport,
    (admission, gate): (Option<Admission>, Gate),
    dns: &Dns,
    config: &Config,
    Reception { delay, hearing }: Reception,
    registry: &mut Registry,
) -> Result<Connections, io::Error> {
    let noise = noise::Config::new(key).map_err(io::Error::other)?;
    let for_bulk = config.preset.is_internet();
    let tcp = || {
        let tcp = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true));
        tcp.map(move |socket, _| LimitedSocket::new(tcp_options::apply(socket), for_bulk))
    };
    let web = websocket::Config::new(ReloadingDns::new(tcp(), dns.clone()));
    let web = upgrade(sockets(web), noise.clone());
    let streams = sockets(tcp().map(move |socket, _| delay.wrap(socket)));
    let streams = upgrade(streams, Security::new(key, noise.clone())?);
    let memory = upgrade(sockets(OrTransport::new(MemoryTransport::new(), relay)), noise);
    let quic = quic::tokio::Transport::new(quic_config(key, &config.limits))
        .map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)))
        .boxed();
    let named = ReloadingDns::new(either(quic, streams), dns.clone()).boxed();
    // The DNS transport comes last, because it accepts any address and fails too late for another
    // transport to be tried.
    let all = either(either(memory, web), named);
    #[cfg(feature = "bench")]
    let all = if config.is_plain { either(plain(key), all) } else { all };
    let all = match admission {
        None if gate.terms().is_none() => all,
        None => all
            .and_then(move |(peer, muxer), point| exchange_proofs(gate, peer, muxer, point))
            .boxed(),
        Some(admission) => all
            .and_then(move |(peer, muxer), point| exchange(admission, peer, muxer, point))
            .boxed(),
    };
    let counted = libp2p::metrics::BandwidthTransport::new(throttle::wrap(all, config), registry);
    let counted = counted
        .map(move |(peer, muxer), _| {
            let muxer = hearing.wrap(peer, CloseTimeout::new(muxer));
            (peer, StreamMuxerBox::new(EndStreams::new(muxer)))
        })
        .boxed();
    let checked = PeerCheck::new(counted).boxed();
    Ok(if config.preset.is_internet() { checked } else { TcpFirst::new(checked).boxed() })
}

fn sockets<T>(transport: T) -> Sockets
where
    T: Transport<Output: Socket, Error: Send + Sync, Dial: Send, ListenerUpgrade: Send>,
    T: Send + Unpin + 'static,
{
    transport.map(|socket, _| Box::new(socket) as Box<dyn Socket>).boxed()
}

/// Authenticates and multiplexes each socket.
fn upgrade<H, S, E>(sockets: Sockets, handshake: H) -> Connections
where
    H: InboundConnectionUpgrade<Unsecured, Output = (PeerId, S), Error = E, Future: Send>,
    H: OutboundConnectionUpgrade<Unsecured, Output = (PeerId, S), Error = E, Future: Send>,
    H: UpgradeInfo<Info = &'static str, InfoIter: IntoIterator<IntoIter: Send>>,
    H: Clone + Send + Unpin + 'static,
    S: Socket,
    E: Error + Send + Sync + 'static,
{
    let secured = sockets.upgrade(Version::V1).authenticate(handshake);
    secured.multiplex(Yamux).timeout(UPGRADE_TIMEOUT).boxed()
}

/// Uses the first of two transports that supports an address.
fn either(first: Connections, second: Connections) -> Connections {
    OrTransport::new(first, second).map(|either, _| either.into_inner()).boxed()
}

/// Builds multiplexed plaintext TCP, for benchmarks.
#[cfg(feature = "bench")]
fn plain(key: &identity::Keypair) -> Connections {
    let tcp = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true));
    upgrade(sockets(tcp), libp2p::plaintext::Config::new(key))
}

fn quic_config(key: &identity::Keypair, limits: &Limits) -> quic::Config {
    let mut quic = quic::Config::new(key);
    quic.max_concurrent_stream_limit = MAX_STREAMS as u32;
    if let Some(window) = window(limits) {
        quic.max_connection_data = window;
        // Keep one stream from using the whole connection window.
        quic.max_stream_data = window / 3 * 2;
    }
    quic
}

/// Returns the QUIC receive window per connection, such that all connections fit in a quarter of
/// the memory limit. Without a limit, libp2p's default of 15 MB applies.
fn window(limits: &Limits) -> Option<u32> {
    /// A smaller window would slow every transfer; 15 MB is enough for any.
    const RANGE: (usize, usize) = (256 * 1024, 15_000_000);
    let connections = usize::try_from(limits.max_connections).unwrap_or(usize::MAX).max(1);
    let each = limits.max_memory? / 4 / connections;
    u32::try_from(each.clamp(RANGE.0, RANGE.1)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_share_a_quarter_of_the_limit_of_memory() {
        let window = |max_memory, max_connections| {
            window(&Limits { max_memory, max_connections, ..Limits::default() })
        };
        const MIB: usize = 1024 * 1024;
        assert_eq!(window(None, 64), None);
        assert_eq!(window(Some(256 * MIB), 64), Some(1024 * 1024));
        assert_eq!(window(Some(MIB), 64), Some(256 * 1024));
        assert_eq!(window(Some(usize::MAX), 0), Some(15_000_000));
    }
}
