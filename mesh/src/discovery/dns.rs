//! DNS as a source of peers.
//!
//! For the name `example.org`, three records are queried concurrently:
//!
//! - TXT at `_dnsaddr.example.org`: `dnsaddr=<multiaddress>` (multiformats' dnsaddr), one per
//!   record; an address that ends in another `/dnsaddr/name` is followed, at most [`MAX_DEPTH`]
//!   deep;
//! - SRV at `_aether._udp.example.org` (RFC 2782): QUIC at that host and port;
//! - SRV at `_aether._tcp.example.org`: TCP at that host and port.
//!
//! A host name, as in `/dns4/example.org/tcp/4001`, yields an address for each A or AAAA record.
//! libp2p would stop at the first host that answers, which may be this node or the wrong one.
//!
//! One name yields at most [`MAX_ADDRESSES`] addresses. A name with a peer id, as in
//! `/dnsaddr/example.org/p2p/<peer id>`, resolves to that peer only.
//!
//! Queries go to the configured server, or else to the system's. The system's servers change when a
//! machine moves to another network, so they are reloaded as names are resolved.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_core::Time;
use futures::future::join_all;
use hickory_resolver::{
    TokioResolver,
    config::{ConnectionConfig, NameServerConfig, ResolverConfig, ResolverOpts},
    lookup::Lookup,
    net::{NetError, runtime::TokioRuntimeProvider},
    proto::rr::{RData, RecordType},
    system_conf::read_system_conf,
};
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use serde::{Deserialize, Serialize};

use crate::common::clock::Clock;

/// Minimum interval between reloads of the system's servers.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

const MAX_DEPTH: usize = 3;
pub(super) const MAX_ADDRESSES: usize = 64;

/// The resolver's servers and options.
type Settings = (ResolverConfig, ResolverOpts);

/// Returns settings that query only `server`.
fn single_server(server: SocketAddr) -> Settings {
    let mut connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()];
    for connection in &mut connections {
        connection.port = server.port();
    }
    let server = NameServerConfig::new(server.ip(), true, connections.to_vec());
    (ResolverConfig::from_parts(None, Vec::new(), vec![server]), ResolverOpts::default())
}

/// The status of the DNS server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NameServer {
    /// No query has been made yet.
    #[default]
    Unasked,
    /// The system has no DNS server configured.
    Missing,
    /// The server didn't answer the last query.
    Silent,
    /// The server answered the last query.
    Answers,
}

fn build((config, options): Settings) -> Result<Arc<TokioResolver>, NetError> {
    let provider = TokioRuntimeProvider::default();
    let builder = TokioResolver::builder_with_config(config, provider).with_options(options);
    Ok(Arc::new(builder.build()?))
}

/// The system's settings: `/etc/resolv.conf`, or its equivalent on macOS and Windows.
struct SystemConfig {
    read: Box<dyn Fn() -> io::Result<Settings> + Send>,
    /// The last settings read, as text, since they can't be compared directly.
    last: String,
    clock: Clock,
    loaded_at: Time,
}

impl SystemConfig {
    /// Reloads the settings and returns them if they changed.
    fn reload(&mut self) -> Option<Settings> {
        let now = self.clock.now();
        if now < self.loaded_at + RELOAD_INTERVAL {
            return None;
        }
        self.loaded_at = now;
        let read = (self.read)();
        let before = std::mem::replace(&mut self.last, format!("{read:?}"));
        (before != self.last).then(|| or_hosts_file(read))
    }
}

fn or_hosts_file(read: io::Result<Settings>) -> Settings {
    read.unwrap_or_else(|error| {
        tracing::warn!(
            %error,
            "no DNS server found: resolving names from the hosts file only, until the system \
             configures one"
        );
        (ResolverConfig::from_parts(None, Vec::new(), Vec::new()), ResolverOpts::default())
    })
}

/// Resolves names to node addresses and tracks the DNS servers in use.
#[derive(Clone)]
pub(crate) struct Dns(Arc<Mutex<Servers>>);

struct Servers {
    /// `None` if the user configured a server.
    source: Option<SystemConfig>,
    settings: Settings,
    /// Incremented when the settings change.
    version: u64,
    resolver: Arc<TokioResolver>,
    /// The server status as of the last query.
    status: NameServer,
}

impl Dns {
    /// Creates a resolver that queries `server`, or else the system's servers.
    pub(crate) fn new(server: Option<SocketAddr>) -> io::Result<Self> {
        match server {
            Some(server) => Self::with(None, single_server(server)),
            None => Self::with_reload(|| read_system_conf().map_err(io::Error::other)),
        }
    }

    fn with_reload(read: impl Fn() -> io::Result<Settings> + Send + 'static) -> io::Result<Self> {
        let (first, clock) = (read(), Clock::start());
        let (read, last) = (Box::new(read), format!("{first:?}"));
        Self::with(
            Some(SystemConfig { read, last, clock, loaded_at: clock.now() }),
            or_hosts_file(first),
        )
    }

    fn with(source: Option<SystemConfig>, settings: Settings) -> io::Result<Self> {
        let resolver = build(settings.clone()).map_err(io::Error::other)?;
        let status = NameServer::Unasked;
        Ok(Self(Arc::new(Mutex::new(Servers { source, settings, version: 0, resolver, status }))))
    }

    /// Returns the current servers, reloading them if due.
    fn servers(&self) -> MutexGuard<'_, Servers> {
        let mut servers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(settings) = servers.source.as_mut().and_then(SystemConfig::reload) {
            match build(settings.clone()) {
                Ok(resolver) => {
                    tracing::info!("system DNS configuration changed");
                    servers.version += 1;
                    (servers.settings, servers.resolver) = (settings, resolver);
                    servers.status = NameServer::Unasked;
                }
                Err(error) => tracing::warn!(
                    %error,
                    "failed to apply the system DNS configuration"
                ),
            }
        }
        servers
    }

    /// Returns the current settings and a version that increases when they change.
    pub(crate) fn settings(&self) -> (u64, Settings) {
        let servers = self.servers();
        (servers.version, servers.settings.clone())
    }

    fn resolver(&self) -> Arc<TokioResolver> {
        Arc::clone(&self.servers().resolver)
    }

    /// Returns the server status as of the last query.
    pub(crate) fn status(&self) -> NameServer {
        let servers = self.servers();
        match servers.settings.0.name_servers().is_empty() {
            true => NameServer::Missing,
            false => servers.status,
        }
    }

    /// Records whether the server answered. A negative answer counts.
    fn record<T>(&self, result: Result<T, NetError>) -> Option<T> {
        self.servers().status = match &result {
            Ok(_) | Err(NetError::Dns(_)) => NameServer::Answers,
            Err(_) => NameServer::Silent,
        };
        result.ok()
    }

    /// Resolves a seed with a DNS name to all of its addresses.
    pub(crate) async fn resolve_seed(&self, seed: &Multiaddr) -> Vec<Multiaddr> {
        let Some(Protocol::Dnsaddr(name)) = seed.iter().next() else {
            return self.resolve_host(seed).await;
        };
        let listed = self.resolve(&name, super::split_peer(seed.clone()).1).await;
        let mut found = Vec::new();
        for hosts in join_all(listed.iter().map(|address| self.resolve_host(address))).await {
            found.extend(hosts);
        }
        found.truncate(MAX_ADDRESSES);
        found
    }

    /// Expands an address with a host name into one address per IP address. An address that must be
    /// dialed by name is returned unchanged. Its name is still resolved to update the DNS server's
    /// status, because dials don't report why they fail.
    async fn resolve_host(&self, address: &Multiaddr) -> Vec<Multiaddr> {
        let resolver = self.resolver();
        let ips = |lookup: Lookup| -> Vec<IpAddr> {
            lookup.answers().iter().filter_map(|record| record.data.ip_addr()).collect()
        };
        let found = match address.iter().next() {
            Some(Protocol::Dns4(name)) => resolver.ipv4_lookup(&*name).await.map(ips),
            Some(Protocol::Dns6(name)) => resolver.ipv6_lookup(&*name).await.map(ips),
            Some(Protocol::Dns(name)) => {
                resolver.lookup_ip(&*name).await.map(|lookup| lookup.iter().collect())
            }
            _ => return vec![address.clone()],
        };
        let ips = self.record(found).unwrap_or_default();
        if needs_name(address) {
            return vec![address.clone()];
        }
        let at = |ip: IpAddr| address.replace(0, |_| Some(ip.into()));
        ips.into_iter().take(MAX_ADDRESSES).filter_map(at).collect()
    }

    /// Resolves a name to addresses, restricted to `peer` if set. Records that don't resolve or
    /// parse are skipped, so that one typo in a zone doesn't affect the rest.
    async fn resolve(&self, name: &str, peer: Option<PeerId>) -> Vec<Multiaddr> {
        let (mut found, udp, tcp) =
            tokio::join!(self.dnsaddr(name, peer), self.srv(name, "udp"), self.srv(name, "tcp"));
        found.extend(udp.into_iter().chain(tcp).filter_map(|address| pinned(address, peer)));
        found.truncate(MAX_ADDRESSES);
        tracing::debug!(name, addresses = found.len(), "resolved");
        found
    }

    async fn dnsaddr(&self, name: &str, peer: Option<PeerId>) -> Vec<Multiaddr> {
        let (mut found, mut names) = (Vec::new(), vec![(name.to_owned(), peer)]);
        for _ in 0..MAX_DEPTH {
            let mut deeper = Vec::new();
            for (name, peer) in names.drain(..) {
                let addresses = self.txt(&name).await.into_iter();
                for address in addresses.filter_map(|address| pinned(address, peer)) {
                    match address.iter().next() {
                        Some(Protocol::Dnsaddr(next)) => {
                            let next = next.into_owned();
                            deeper.push((next, super::split_peer(address).1));
                        }
                        _ => found.push(address),
                    }
                }
            }
            deeper.truncate(MAX_ADDRESSES);
            names = deeper;
        }
        found
    }

    async fn txt(&self, name: &str) -> Vec<Multiaddr> {
        let lookup = self.resolver().lookup(format!("_dnsaddr.{name}."), RecordType::TXT).await;
        let Some(lookup) = self.record(lookup) else { return Vec::new() };
        let mut found = Vec::new();
        for record in lookup.answers().iter().take(MAX_ADDRESSES) {
            let RData::TXT(txt) = &record.data else { continue };
            let text: Vec<u8> = txt.txt_data.iter().flat_map(|part| part.iter().copied()).collect();
            let address = std::str::from_utf8(&text)
                .ok()
                .and_then(|text| text.strip_prefix("dnsaddr="))
                .and_then(|text| text.parse().ok());
            match address {
                Some(address) => found.push(address),
                None => tracing::warn!(name, "skipped a TXT record that is not a valid dnsaddr"),
            }
        }
        found
    }

    async fn srv(&self, name: &str, transport: &str) -> Vec<Multiaddr> {
        let name = format!("_aether._{transport}.{name}.");
        let resolver = self.resolver();
        let lookup = resolver.lookup(name, RecordType::SRV).await;
        let Some(lookup) = self.record(lookup) else { return Vec::new() };
        let mut found = Vec::new();
        for record in lookup.answers().iter().take(MAX_ADDRESSES) {
            let RData::SRV(srv) = &record.data else { continue };
            let Ok(ips) = resolver.lookup_ip(srv.target.clone()).await else { continue };
            for ip in ips.iter().take(MAX_ADDRESSES - found.len()) {
                let host = Multiaddr::from(ip);
                found.push(match transport {
                    "udp" => host.with(Protocol::Udp(srv.port)).with(Protocol::QuicV1),
                    _ => host.with(Protocol::Tcp(srv.port)),
                });
            }
        }
        found
    }
}

/// Whether an address begins with a DNS name.
pub(crate) fn has_name(address: &Multiaddr) -> bool {
    use Protocol::{Dns, Dns4, Dns6, Dnsaddr};
    matches!(address.iter().next(), Some(Dns(_) | Dns4(_) | Dns6(_) | Dnsaddr(_)))
}

/// Whether an address must be dialed by host name, because the web server needs the name and its
/// TLS certificate is issued for that name.
pub(crate) fn needs_name(address: &Multiaddr) -> bool {
    address.iter().any(|part| matches!(part, Protocol::Ws(_) | Protocol::Wss(_)))
}

/// Appends `peer` to the address, if set. Returns `None` if the address has a different peer id.
fn pinned(address: Multiaddr, peer: Option<PeerId>) -> Option<Multiaddr> {
    let Some(peer) = peer else { return Some(address) };
    let (bare, found) = super::split_peer(address);
    found.is_none_or(|found| found == peer).then(|| bare.with(Protocol::P2p(peer)))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{fs, path::PathBuf, str::FromStr as _};

    use hickory_proto::rr::{
        Name, Record,
        rdata::{A, SOA, TXT},
    };
    use hickory_server::{
        Server,
        store::in_memory::InMemoryZoneHandler,
        zone_handler::{AxfrPolicy, Catalog, ZoneType},
    };
    use tokio::net::UdpSocket;

    use super::*;

    /// A fake system configuration: a file, initially missing, with one server's address.
    pub(crate) struct Resolvers(tempfile::TempDir);

    impl Resolvers {
        pub(crate) fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn path(&self) -> PathBuf {
            self.0.path().join("resolv.conf")
        }

        pub(crate) fn change(&self, server: SocketAddr) {
            fs::write(self.path(), server.to_string()).unwrap();
        }

        pub(crate) fn dns(&self) -> Dns {
            let path = self.path();
            Dns::with_reload(move || Ok(single_server(fs::read_to_string(&path)?.parse().unwrap())))
                .unwrap()
        }
    }

    /// Starts a loopback DNS server for one zone. The name `at.<zone>` has an A record for
    /// 127.0.0.1 and a `dnsaddr` record.
    pub(crate) async fn zone(zone: &str) -> (Server<Catalog>, SocketAddr) {
        let origin = Name::from_str(zone).unwrap();
        let mut handler: InMemoryZoneHandler =
            InMemoryZoneHandler::empty(origin.clone(), ZoneType::Primary, AxfrPolicy::Deny);
        let soa = RData::SOA(SOA::new(origin.clone(), origin.clone(), 1, 60, 60, 60, 60));
        let node = RData::TXT(TXT::new(vec!["dnsaddr=/ip4/127.0.0.1/tcp/9".into()]));
        let host = RData::A(A::new(127, 0, 0, 1));
        for (name, data) in [("", soa), ("at.", host), ("_dnsaddr.at.", node)] {
            let name = Name::from_str(&format!("{name}{zone}")).unwrap();
            handler.upsert_mut(Record::from_rdata(name, 60, data), 1);
        }
        let mut catalog = Catalog::new();
        catalog.upsert(origin.into(), vec![Arc::new(handler)]);
        let mut server = Server::new(catalog);
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        server.register_socket(socket);
        (server, address)
    }

    #[tokio::test]
    async fn records_are_asked_of_the_servers_of_now() {
        let system = Resolvers::new();
        let dns = system.dns();
        assert_eq!(dns.resolve("at.home.example", None).await, []);
        let (_server, server) = zone("home.example.").await;
        system.change(server);
        let found = async {
            loop {
                let found = dns.resolve("at.home.example", None).await;
                if !found.is_empty() {
                    return found;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let found = tokio::time::timeout(Duration::from_secs(60), found).await;
        assert_eq!(found.unwrap(), ["/ip4/127.0.0.1/tcp/9".parse::<Multiaddr>().unwrap()]);
    }

    #[tokio::test]
    async fn the_server_that_the_user_names_stays() {
        let server = "127.0.0.1:5353".parse().unwrap();
        let dns = Dns::new(Some(server)).unwrap();
        assert!(dns.servers().source.is_none());
        let (_, (config, _)) = dns.settings();
        assert_eq!(config.name_servers()[0].ip, server.ip());
    }
}
