//! DNS as a source of peers.
//!
//! For a name `example.org` three records are asked, side by side:
//!
//! - TXT at `_dnsaddr.example.org`: `dnsaddr=<multiaddress>` (multiformats' dnsaddr), one per
//!   record; an address that ends in another `/dnsaddr/name` is followed, at most [`MAX_DEPTH`]
//!   deep;
//! - SRV at `_aether._udp.example.org` (RFC 2782): QUIC at that host and port;
//! - SRV at `_aether._tcp.example.org`: TCP at that host and port.
//!
//! At most [`MAX_ADDRESSES`] addresses are taken from one name. A name with a peer id, as in
//! `/dnsaddr/example.org/p2p/<peer id>`, leads to that peer alone.
//!
//! Who is asked is said by the user, or else by the system. The system's servers change when a
//! machine moves to another network: they are read again while names are resolved.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_core::Time;
use hickory_resolver::{
    TokioResolver,
    config::{ConnectionConfig, NameServerConfig, ResolverConfig, ResolverOpts},
    net::{NetError, runtime::TokioRuntimeProvider},
    proto::rr::{RData, RecordType},
    system_conf::read_system_conf,
};
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use serde::{Deserialize, Serialize};

use crate::clock::Clock;

/// How often the system's servers are read, at most.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

const MAX_DEPTH: usize = 3;
const MAX_ADDRESSES: usize = 64;

/// Whom to ask, and how.
type Settings = (ResolverConfig, ResolverOpts);

/// Asks this server alone.
fn only(server: SocketAddr) -> Settings {
    let mut connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()];
    for connection in &mut connections {
        connection.port = server.port();
    }
    let server = NameServerConfig::new(server.ip(), true, connections.to_vec());
    (ResolverConfig::from_parts(None, Vec::new(), vec![server]), ResolverOpts::default())
}

/// Whether names can be looked up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NameServer {
    /// Nothing was looked up yet.
    #[default]
    Unasked,
    /// The system names none.
    Missing,
    /// It didn't answer the last question.
    Silent,
    /// It answers.
    Answers,
}

fn build((config, options): Settings) -> Result<Arc<TokioResolver>, NetError> {
    let provider = TokioRuntimeProvider::default();
    let builder = TokioResolver::builder_with_config(config, provider).with_options(options);
    Ok(Arc::new(builder.build()?))
}

/// The system's settings: `/etc/resolv.conf`, or what macOS and Windows have in its place.
struct Source {
    read: Box<dyn Fn() -> io::Result<Settings> + Send>,
    /// What was read last, as text: settings can't be compared otherwise.
    last: String,
    clock: Clock,
    looked: Time,
}

impl Source {
    /// The settings, if they have changed.
    fn look(&mut self) -> Option<Settings> {
        let now = self.clock.now();
        if now < self.looked + LOOK_INTERVAL {
            return None;
        }
        self.looked = now;
        let read = (self.read)();
        let before = std::mem::replace(&mut self.last, format!("{read:?}"));
        (before != self.last).then(|| or_hosts_file(read))
    }
}

fn or_hosts_file(read: io::Result<Settings>) -> Settings {
    read.unwrap_or_else(|error| {
        tracing::warn!(
            %error,
            "no DNS server: only names in the hosts file lead to nodes, until the system names one"
        );
        (ResolverConfig::from_parts(None, Vec::new(), Vec::new()), ResolverOpts::default())
    })
}

/// Resolves names to the addresses of nodes, and knows who resolves names at all.
#[derive(Clone)]
pub(crate) struct Dns(Arc<Mutex<Servers>>);

struct Servers {
    /// None if the user has named a server.
    source: Option<Source>,
    settings: Settings,
    /// Goes up when the settings change.
    version: u64,
    resolver: Arc<TokioResolver>,
    /// What the last question has shown.
    shown: NameServer,
}

impl Dns {
    /// Asks this server, or those of the system.
    pub(crate) fn new(server: Option<SocketAddr>) -> io::Result<Self> {
        match server {
            Some(server) => Self::with(None, only(server)),
            None => Self::following(|| read_system_conf().map_err(io::Error::other)),
        }
    }

    fn following(read: impl Fn() -> io::Result<Settings> + Send + 'static) -> io::Result<Self> {
        let (first, clock) = (read(), Clock::start());
        let (read, last) = (Box::new(read), format!("{first:?}"));
        Self::with(Some(Source { read, last, clock, looked: clock.now() }), or_hosts_file(first))
    }

    fn with(source: Option<Source>, settings: Settings) -> io::Result<Self> {
        let resolver = build(settings.clone()).map_err(io::Error::other)?;
        let shown = NameServer::Unasked;
        Ok(Self(Arc::new(Mutex::new(Servers { source, settings, version: 0, resolver, shown }))))
    }

    /// The servers of now.
    fn servers(&self) -> MutexGuard<'_, Servers> {
        let mut servers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(settings) = servers.source.as_mut().and_then(Source::look) {
            match build(settings.clone()) {
                Ok(resolver) => {
                    tracing::info!("the DNS servers of this machine have changed");
                    servers.version += 1;
                    (servers.settings, servers.resolver) = (settings, resolver);
                    servers.shown = NameServer::Unasked;
                }
                Err(error) => tracing::warn!(%error, "can't use the DNS servers of this machine"),
            }
        }
        servers
    }

    /// Whom to ask now, with a number that goes up when that changes.
    pub(crate) fn settings(&self) -> (u64, Settings) {
        let servers = self.servers();
        (servers.version, servers.settings.clone())
    }

    fn resolver(&self) -> Arc<TokioResolver> {
        Arc::clone(&self.servers().resolver)
    }

    /// What the last question has shown.
    pub(crate) fn server(&self) -> NameServer {
        let servers = self.servers();
        match servers.settings.0.name_servers().is_empty() {
            true => NameServer::Missing,
            false => servers.shown,
        }
    }

    /// Notes whether there was an answer. That a name isn't there is one.
    fn note<T>(&self, result: Result<T, NetError>) -> Option<T> {
        self.servers().shown = match &result {
            Ok(_) | Err(NetError::Dns(_)) => NameServer::Answers,
            Err(_) => NameServer::Silent,
        };
        result.ok()
    }

    /// Finds out whether a host's name can be looked up: who dials it isn't told why it fails.
    pub(crate) async fn try_host(&self, name: &str) {
        self.note(self.resolver().lookup_ip(name).await);
    }

    /// All addresses that a name leads to, of one peer alone if it is named. A record that doesn't
    /// resolve or doesn't parse is skipped: one typo in a zone doesn't cost the others.
    pub(crate) async fn resolve(&self, name: &str, peer: Option<PeerId>) -> Vec<Multiaddr> {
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
        let Some(lookup) = self.note(lookup) else { return Vec::new() };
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
                None => tracing::warn!(name, "skipped a TXT record that is no dnsaddr"),
            }
        }
        found
    }

    async fn srv(&self, name: &str, transport: &str) -> Vec<Multiaddr> {
        let name = format!("_aether._{transport}.{name}.");
        let resolver = self.resolver();
        let lookup = resolver.lookup(name, RecordType::SRV).await;
        let Some(lookup) = self.note(lookup) else { return Vec::new() };
        let mut found = Vec::new();
        for record in lookup.answers().iter().take(MAX_ADDRESSES) {
            let RData::SRV(srv) = &record.data else { continue };
            let Ok(ips) = resolver.lookup_ip(srv.target.clone()).await else { continue };
            for ip in ips.iter().take(8) {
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

/// The address as one of this peer, if one is named; `None` if it is another's.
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

    /// The servers of a system: a file that holds the address of one, or isn't there yet.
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
            Dns::following(move || Ok(only(fs::read_to_string(&path)?.parse().unwrap()))).unwrap()
        }
    }

    /// A DNS server on loopback for one zone, in which `at` is 127.0.0.1 and a node.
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
