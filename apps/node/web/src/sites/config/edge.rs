//! Section `edge`: this edge's location, DNS server and shutdown timing.

use std::{
    fmt::Display,
    net::{IpAddr, SocketAddr},
    num::NonZeroU32,
    path::PathBuf,
    str::FromStr,
    time::Duration,
};

use aether_cdn::{IpNet, Location, Place};
use aether_listener::tls;
use aether_node_frame::{
    settings::{Key, Section, SettingsError, Sources, key, values},
    typed,
};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};

use super::Cdn;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeSettings {
    #[serde(deserialize_with = "addresses")]
    pub addresses: Vec<IpAddr>,
    #[serde(deserialize_with = "networks")]
    pub(crate) networks: Vec<IpNet>,
    #[serde(deserialize_with = "place")]
    pub place: Option<Place>,
    #[serde(deserialize_with = "values::some_socket")]
    pub(crate) dns: Option<SocketAddr>,
    #[serde(deserialize_with = "values::words")]
    pub(crate) dns_names: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    pub(crate) dns_servers: Vec<String>,
    #[serde(deserialize_with = "values::some_word")]
    pub(crate) dns_rate: Option<NonZeroU32>,
    pub(crate) geoip: Option<PathBuf>,
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    pub(crate) linger: Option<Duration>,
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    pub(crate) drain_timeout: Option<Duration>,
}

fn parse_all<'de, D: Deserializer<'de>, T: FromStr>(
    deserializer: D,
    kind: impl Display,
) -> Result<Vec<T>, D::Error> {
    let parse = |text: String| {
        text.parse()
            .map_err(|_| D::Error::custom(format!("invalid value {text:?}: expected {kind}")))
    };
    values::words(deserializer)?.into_iter().map(parse).collect()
}

fn addresses<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<IpAddr>, D::Error> {
    let parse = |text: String| typed::ip(&text).map_err(D::Error::custom);
    values::words(deserializer)?.into_iter().map(parse).collect()
}

fn networks<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<IpNet>, D::Error> {
    parse_all(deserializer, "a network such as 198.51.100.0/24")
}

fn place<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Place>, D::Error> {
    String::deserialize(deserializer)?.parse().map(Some).map_err(D::Error::custom)
}

impl EdgeSettings {
    pub(crate) fn location(&self) -> Location {
        let mut location = Location::default();
        location.addresses.clone_from(&self.addresses);
        location.networks.clone_from(&self.networks);
        location.place = self.place;
        location
    }
}

impl Section for EdgeSettings {
    const NAME: &str = "edge";
    const KEYS: &[Key] = &[
        key(
            "edge.addresses",
            "This edge's public IP addresses. If empty, the edge is left out of DNS answers.",
            "[\"203.0.113.5\", \"2001:db8::5\"]",
        ),
        key(
            "edge.networks",
            "Client networks that DNS routes to this edge. The most specific match among all edges \
             wins.",
            "[\"198.51.100.0/24\"]",
        ),
        key("edge.place", "This edge's latitude and longitude, for edge.geoip.", "\"52.52,13.40\""),
        key(
            "edge.dns",
            "Address on which to serve DNS for the sites' names, over UDP and TCP. Default: none.",
            "\"203.0.113.5:53\"",
        ),
        key(
            "edge.dns_names",
            "Names to serve DNS for, in addition to those in cdn.domains and cdn.hosts.",
            "[\"www.example.org\"]",
        ),
        key(
            "edge.dns_servers",
            "The name servers that these names are delegated to, returned in NS records.",
            "[\"ns1.example.org\", \"ns2.example.org\"]",
        ),
        key(
            "edge.dns_rate",
            "Maximum UDP queries per second from one /24 (IPv4) or /56 (IPv6).",
            "200",
        ),
        key(
            "edge.geoip",
            "GeoIP database in MaxMind format, used to locate clients. Default: none.",
            "\"/var/lib/GeoIP/GeoLite2-City.mmdb\"",
        ),
        key(
            "edge.linger",
            "How long an edge that is shutting down reports not ready but still accepts \
             connections. Default: 6s if edge.addresses is set, otherwise 0s.",
            "\"6s\"",
        ),
        key(
            "edge.drain_timeout",
            "How long in-flight requests may take to finish after edge.linger.",
            "\"20s\"",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        let cdn: Cdn = sources.section()?;
        if let Some(address) = self.addresses.iter().find(|address| address.is_unspecified()) {
            let why =
                format!("clients can't connect to {address}: use the machine's public address");
            return Err(sources.invalid("edge.addresses", why));
        }
        if let Some(name) = self.dns_names.iter().find(|name| !tls::is_name(name)) {
            let why =
                format!("invalid name {name:?}: expected a host name such as www.example.org");
            return Err(sources.invalid("edge.dns_names", why));
        }
        let why = match self.dns {
            Some(_) if cdn.listen.is_none() => "serving DNS requires a CDN edge: set cdn.listen",
            Some(_)
                if [&self.dns_names, &cdn.domains, &cdn.hosts]
                    .iter()
                    .all(|names| names.is_empty()) =>
            {
                "no DNS names are configured: pass --dns-name, or set edge.dns_names"
            }
            _ => return Ok(()),
        };
        Err(sources.invalid("edge.dns", why))
    }
}
