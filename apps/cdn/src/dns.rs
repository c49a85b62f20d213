//! A name server that sends each client to a nearby live edge.
//!
//! - `zone.rs`: builds the reply to a query, without I/O.
//! - `steering.rs`: chooses the edges, without I/O.
//! - `records.rs`: a site's fixed records.

#[cfg(all(fuzzing, feature = "compression", feature = "dns"))]
pub(crate) mod fuzz;
mod records;
mod steering;
mod zone;

use std::{
    collections::BTreeMap,
    fmt, io,
    net::{IpAddr, SocketAddr},
    num::NonZeroU32,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use aether_listener::{Accepted, Listener};
use hickory_proto::rr::Name;
use ipnet::IpNet;
use maxminddb::{MaxMindDbError, PathElement, Reader};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::watch,
    time::timeout,
};

use self::{
    records::is_within,
    zone::{Transport, Zones},
};
use crate::{
    edge::{DnsRecord, Edge, EdgeStatus, Place},
    rate_limit::ClientLimiter,
};

/// The default limit of UDP queries per second from one network.
const RATE: NonZeroU32 = NonZeroU32::new(200).expect("the constant is nonzero");
/// Timeout for a TCP client to send each query.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CONNECTIONS: usize = 256;
/// Maximum size of a query, in bytes.
const MAX_QUERY: usize = 4096;

/// The names that a [`NameServer`] answers for, in lower case, and the site of each. A wildcard
/// such as `*.example.org` stands for the names below `example.org`.
pub type Names = BTreeMap<String, Edge>;

/// Returns the answers to the DNS-01 challenges for a domain.
type Challenges = Arc<dyn Fn(&str) -> Vec<String> + Send + Sync>;

/// An error setting up a [`NameServer`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DnsError {
    /// A name server's name is invalid.
    #[error("invalid name server name {0:?}: expected a host name such as ns1.example.org")]
    Name(String),
    /// The geolocation database can't be read.
    #[error("failed to read {} as a MaxMind database: {reason}", path.display())]
    Places {
        /// The file.
        path: PathBuf,
        /// The reason for the failure.
        reason: String,
    },
}

/// An authoritative name server, to which a site's names are delegated. It is not a recursive
/// resolver.
///
/// The server answers with the [ready](crate::EdgeState::Ready) edges that are nearest to the
/// client's subnet (RFC 7871), or else to the client's resolver. It prefers the edges that declare
/// the narrowest network containing the client, then those nearest to the client's
/// [location](Self::places), and otherwise returns all edges. Farther edges are omitted, because
/// resolvers shuffle the records of an answer. If no edge is ready, it answers with the draining
/// edges that are able to serve. If none is able, it answers with all that might serve something.
///
/// It also serves each site's [fixed records](Edge::add_dns_record).
#[derive(Clone)]
pub struct NameServer {
    names: watch::Receiver<Names>,
    servers: Vec<Name>,
    places: Option<Arc<Reader<Vec<u8>>>>,
    limiter: Arc<ClientLimiter>,
    challenges: Challenges,
}

impl fmt::Debug for NameServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NameServer").field(&self.names.borrow().keys()).finish()
    }
}

impl NameServer {
    /// How long resolvers may cache an answer.
    pub const TTL: Duration = Duration::from_secs(5);

    /// Creates a server for names that may change while it runs.
    pub fn new(names: watch::Receiver<Names>) -> Self {
        let limiter = Arc::new(ClientLimiter::new(RATE));
        let challenges = Arc::new(|_: &str| Vec::new());
        Self { names, servers: Vec::new(), places: None, limiter, challenges }
    }

    /// Serves what `lookup` returns for a domain as the `TXT` records of `_acme-challenge.DOMAIN`.
    #[cfg(feature = "hosting")]
    pub(crate) fn challenges(self, lookup: Challenges) -> Self {
        Self { challenges: lookup, ..self }
    }

    /// Sets the `NS` records: the names of the servers to which the names are delegated.
    ///
    /// # Errors
    /// Fails if any of the names isn't a valid domain name.
    pub fn servers(mut self, names: &[String]) -> Result<Self, DnsError> {
        let parse = |text: &String| {
            let name = Name::from_ascii(format!("{}.", text.trim_end_matches('.')));
            name.ok().filter(|name| !name.is_root()).ok_or_else(|| DnsError::Name(text.clone()))
        };
        self.servers = names.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(self)
    }

    /// Loads client locations from a MaxMind database with coordinates, such as GeoLite2 City. This
    /// call blocks.
    ///
    /// # Errors
    /// Fails if the file can't be read, or has a different format.
    pub fn places(mut self, path: &Path) -> Result<Self, DnsError> {
        let failed = |error: MaxMindDbError| DnsError::Places {
            path: path.to_owned(),
            reason: error.to_string(),
        };
        self.places = Some(Arc::new(Reader::open_readfile(path).map_err(failed)?));
        Ok(self)
    }

    /// Limits the UDP queries per second from one /24 or /56 network. Default: 200. Over the limit,
    /// every second query is dropped, and the rest are told to retry over TCP, where the source
    /// address can't be spoofed.
    pub fn rate(mut self, per_second: NonZeroU32) -> Self {
        self.limiter = Arc::new(ClientLimiter::new(per_second));
        self
    }

    /// Serves over UDP and TCP until `stop` completes.
    pub async fn run_until(self, udp: UdpSocket, tcp: TcpListener, stop: impl Future<Output = ()>) {
        let listener = Listener::new("dns", tcp).max_connections(MAX_CONNECTIONS);
        let by_tcp =
            listener.serve(stop, |stream, accepted| self.clone().serve_tcp(stream, accepted));
        tokio::select! {
            () = by_tcp => {}
            () = self.serve_udp(udp) => {}
        }
    }

    async fn serve_udp(&self, socket: UdpSocket) {
        let mut query = vec![0; MAX_QUERY];
        let mut is_dropped = false;
        loop {
            // An error affects only one datagram.
            let Ok((len, from)) = socket.recv_from(&mut query).await else { continue };
            let mut transport = Transport::Udp;
            if self.limiter.throttle(network(from)).is_some() {
                (transport, is_dropped) = (Transport::Throttled, !is_dropped);
                if is_dropped {
                    continue;
                }
            }
            if let Some(reply) =
                zone::reply(self, &query[..len], from.ip().to_canonical(), transport)
            {
                let _ = socket.send_to(&reply, from).await;
            }
        }
    }

    async fn serve_tcp(self, mut stream: TcpStream, accepted: Accepted) {
        while let Ok(Ok(())) = timeout(TCP_TIMEOUT, self.exchange(&mut stream, &accepted)).await {}
    }

    async fn exchange(&self, stream: &mut TcpStream, accepted: &Accepted) -> io::Result<()> {
        let len = tokio::select! {
            len = stream.read_u16() => usize::from(len?),
            () = accepted.stopping() => return Err(io::ErrorKind::Interrupted.into()),
        };
        let mut query = vec![0; len.min(MAX_QUERY)];
        stream.read_exact(&mut query).await?;
        accepted.set_established();
        let reply = zone::reply(self, &query, accepted.peer().ip().to_canonical(), Transport::Tcp);
        let reply = reply.filter(|_| len <= MAX_QUERY).ok_or(io::ErrorKind::InvalidData)?;
        let len = u16::try_from(reply.len()).map_err(io::Error::other)?;
        stream.write_all(&[&len.to_be_bytes()[..], &reply].concat()).await
    }
}

/// Returns the network under which a sender is rate-limited.
fn network(sender: SocketAddr) -> IpAddr {
    let address = sender.ip().to_canonical();
    IpNet::new_assert(address, if address.is_ipv4() { 24 } else { 56 }).network()
}

impl NameServer {
    /// Returns the sites whose zones contain a name, the closest first.
    fn sites_around(&self, name: &str) -> Vec<Edge> {
        let names = self.names.borrow();
        let zones = zone::ancestors(name).flat_map(|zone| [zone.to_owned(), format!("*.{zone}")]);
        zones.filter_map(|zone| names.get(&zone).cloned()).collect()
    }

    /// Returns the site whose edges can say who serves a name. Below a wildcard, that includes the
    /// names that other edges give to a further site.
    fn site_of(&self, name: &str) -> Option<Edge> {
        let own = self.names.borrow().get(name).cloned();
        own.or_else(|| {
            self.sites_around(name).into_iter().find(|site| site.is_wrong_site_for(name))
        })
    }
}

impl Zones for NameServer {
    fn edges(&self, name: &str) -> Option<Vec<EdgeStatus>> {
        Some(self.site_of(name)?.roster_for(name))
    }

    fn records(&self, name: &str) -> Vec<DnsRecord> {
        let sites = self.sites_around(name);
        let mut all = sites.iter().map(|site| site.dns_records_of(name));
        all.find(|records| !records.is_empty()).unwrap_or_default()
    }

    fn challenges(&self, domain: &str) -> Vec<String> {
        (self.challenges)(domain)
    }

    fn has_names_within(&self, name: &str) -> bool {
        let has_site = self.names.borrow().keys().any(|known| is_within(known, name));
        let has = |site: &Edge| site.has_dns_records_within(name) || site.is_wrong_site_for(name);
        has_site || self.sites_around(name).iter().any(has)
    }

    fn servers(&self) -> &[Name] {
        &self.servers
    }

    fn place(&self, client: IpAddr) -> Option<Place> {
        let found = self.places.as_ref()?.lookup(client).ok()?;
        let degrees = |name| {
            found
                .decode_path(&[PathElement::Key("location"), PathElement::Key(name)])
                .ok()
                .flatten()
        };
        Some(Place { latitude: degrees("latitude")?, longitude: degrees("longitude")? })
    }
}
