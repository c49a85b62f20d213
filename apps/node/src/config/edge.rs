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
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};

use super::{Loaded, SettingsError, values};

/// The section's name. It is parsed separately from the public [`Settings`](super::Settings).
pub(super) const SECTION: &str = "edge";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct EdgeSettings {
    #[serde(deserialize_with = "addresses")]
    pub(crate) addresses: Vec<IpAddr>,
    #[serde(deserialize_with = "networks")]
    pub(crate) networks: Vec<IpNet>,
    #[serde(deserialize_with = "place")]
    pub(crate) place: Option<Place>,
    #[serde(deserialize_with = "values::some_word")]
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

/// A wrapper that deserializes only this section of the settings.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WithEdge {
    pub(super) edge: EdgeSettings,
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
    parse_all(deserializer, "an IP address such as 203.0.113.5")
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

impl Loaded {
    pub(super) fn check_edge(&self) -> Result<(), SettingsError> {
        let (edge, cdn) = (&self.edge, &self.settings.cdn);
        if let Some(address) = edge.addresses.iter().find(|address| address.is_unspecified()) {
            let why =
                format!("clients can't connect to {address}: use the machine's public address");
            return Err(self.invalid("edge.addresses", why));
        }
        if let Some(name) = edge.dns_names.iter().find(|name| !crate::tls::is_name(name)) {
            let why =
                format!("invalid name {name:?}: expected a host name such as www.example.org");
            return Err(self.invalid("edge.dns_names", why));
        }
        let why = match edge.dns {
            Some(_) if cdn.listen.is_none() => "serving DNS requires a CDN edge: set cdn.listen",
            Some(_)
                if [&edge.dns_names, &cdn.domains, &cdn.hosts].iter().all(|it| it.is_empty()) =>
            {
                "no DNS names are configured: pass --dns-name, or set edge.dns_names"
            }
            _ => return Ok(()),
        };
        Err(self.invalid("edge.dns", why))
    }
}
