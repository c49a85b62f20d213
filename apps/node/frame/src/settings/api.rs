//! Settings of the local HTTP API.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
};

use aether_listener::tls::{self, Identity};
use aether_node_api::errors;
use serde::{Deserialize, Serialize};

use super::{Key, Section, SettingsError, Sources, key};

/// The API's default listen address.
pub const DEFAULT_API: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7070);

/// Section `api`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Api {
    /// The listen address; port 0 picks any free port.
    #[serde(deserialize_with = "super::values::socket")]
    pub listen: SocketAddr,
    /// Allowed host names, in addition to `localhost` and IP addresses.
    #[serde(deserialize_with = "super::values::words")]
    pub hosts: Vec<String>,
    /// The authentication mode.
    #[serde(deserialize_with = "super::values::word")]
    pub auth: Auth,
    /// Whether to use TLS with a certificate that the node generates.
    #[serde(deserialize_with = "super::values::word")]
    pub tls: bool,
    /// PEM file with the certificate chain. Implies TLS.
    pub certificate: Option<PathBuf>,
    /// PEM file with the certificate's key.
    pub key: Option<PathBuf>,
    /// PEM file with trusted certificates. Clients must present one of them, or one issued by them.
    pub client_ca: Option<PathBuf>,
}

impl Default for Api {
    fn default() -> Self {
        Self {
            listen: DEFAULT_API,
            hosts: Vec::new(),
            auth: Auth::Account,
            tls: false,
            certificate: None,
            key: None,
            client_ca: None,
        }
    }
}

impl Api {
    /// Whether TLS is enabled, explicitly or by configuring a certificate.
    pub const fn is_tls(&self) -> bool {
        self.tls || self.certificate.is_some()
    }

    /// Returns the subject names for a certificate that the node generates.
    #[doc(hidden)]
    pub fn names(&self) -> BTreeSet<String> {
        let here = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let address = Some(self.listen.ip()).filter(|address| !address.is_unspecified());
        let hosts = self.hosts.iter().map(|host| host.to_ascii_lowercase());
        here.into_iter().chain(address.map(|address| address.to_string())).chain(hosts).collect()
    }

    /// Checks the user-provided TLS files of the API.
    #[doc(hidden)]
    pub fn check_tls_files(&self, sources: &Sources) -> Result<(), SettingsError> {
        let wrong = |key: &str, error| sources.invalid(key, errors::error_chain(&error));
        if let (Some(certificate), Some(key)) = (&self.certificate, &self.key) {
            Identity::read(certificate, key).map_err(|error| {
                wrong(if error.path() == key { "api.key" } else { "api.certificate" }, error)
            })?;
        }
        if let Some(file) = &self.client_ca {
            tls::roots(file).map_err(|error| wrong("api.client_ca", error))?;
        }
        let is_own = self.is_tls() && self.certificate.is_none();
        if is_own && let Some(host) = self.hosts.iter().find(|host| !tls::is_name(host)) {
            let message =
                format!("invalid host {host:?}: a certificate needs a DNS name or IP address");
            return Err(sources.invalid("api.hosts", message));
        }
        Ok(())
    }
}

/// Returns the URL at which this machine can reach the API.
pub fn url(bound: SocketAddr, is_tls: bool) -> String {
    let scheme = if is_tls { "https" } else { "http" };
    format!("{scheme}://{}", reachable(bound))
}

/// Returns an address at which this machine can reach the API.
fn reachable(mut bound: SocketAddr) -> SocketAddr {
    if bound.ip().is_unspecified() {
        bound.set_ip(match bound.ip() {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    bound
}

/// The API's authentication mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Auth {
    /// No authentication: anyone who can connect has full access.
    None,
    /// Requests need a token, whose role limits their access.
    Token,
    /// The node's own account and root have full access. Anyone else needs a token.
    #[default]
    Account,
}

impl Section for Api {
    const NAME: &str = "api";
    const KEYS: &[Key] = &[
        key(
            "api.listen",
            "The HTTP API's address; port 0 picks a free port. Non-loopback addresses require \
             api.auth = \"token\".",
            "\"127.0.0.1:7070\"",
        ),
        key(
            "api.hosts",
            "Host names accepted in API requests, besides localhost and IP addresses.",
            "[\"node1.example.org\"]",
        ),
        key(
            "api.auth",
            "Who needs a token, from `aether api token` or as an invite to this node's closed \
             mesh: account (all but the node's own account and root), token (everyone) or none.",
            "\"account\"",
        ),
        key(
            "api.tls",
            "Serve the API over TLS, with a certificate that the node generates once for \
             localhost, its address and api.hosts.",
            "false",
        ),
        key(
            "api.certificate",
            "PEM file with a certificate chain to use instead. Reread every minute. Implies \
             api.tls.",
            "\"/etc/aether/api.pem\"",
        ),
        key("api.key", "PEM file with the certificate's private key.", "\"/etc/aether/api.key\""),
        key(
            "api.client_ca",
            "PEM file with CA certificates. Clients must present a certificate issued by one, and \
             also a token if api.auth requires it. Requires TLS.",
            "\"/etc/aether/clients.pem\"",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        let together = "api.certificate and api.key must be set together";
        match (&self.certificate, &self.key) {
            (Some(_), None) => return Err(sources.invalid("api.certificate", together)),
            (None, Some(_)) => return Err(sources.invalid("api.key", together)),
            _ => {}
        }
        if self.client_ca.is_some() && !self.is_tls() {
            let message = "client certificates require TLS: set api.tls = true, or \
                           api.certificate and api.key";
            return Err(sources.invalid("api.client_ca", message));
        }
        if !self.listen.ip().is_loopback() && self.auth != Auth::Token {
            let message = format!(
                "{} is reachable from other machines: set api.auth = \"token\", preferably with \
                 api.tls = true, or listen on 127.0.0.1",
                self.listen
            );
            return Err(sources.invalid("api.listen", message));
        }
        Ok(())
    }
}
