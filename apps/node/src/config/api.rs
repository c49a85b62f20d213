//! Settings of the local HTTP API.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use serde::{Deserialize, Serialize};

use super::{Loaded, SettingsError};
use crate::{
    output,
    tls::{self, Identity},
};

/// The API's default listen address.
pub const DEFAULT_API: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7070);

/// Section `api`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Api {
    /// The listen address; port 0 picks any free port.
    #[serde(deserialize_with = "super::values::word")]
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
            auth: Auth::None,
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
    pub(crate) fn names(&self) -> BTreeSet<String> {
        let here = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let address = Some(self.listen.ip()).filter(|address| !address.is_unspecified());
        let hosts = self.hosts.iter().map(|host| host.to_ascii_lowercase());
        here.into_iter().chain(address.map(|address| address.to_string())).chain(hosts).collect()
    }
}

/// The API's authentication mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Auth {
    /// No authentication: anyone who can connect has full access.
    #[default]
    None,
    /// Requests need a token, whose role limits their access.
    Token,
}

impl Loaded {
    /// Rejects an API that is exposed without authentication or has incomplete TLS settings.
    pub(super) fn check_api(&self) -> Result<(), SettingsError> {
        let api = &self.settings.api;
        let together = "api.certificate and api.key must be set together";
        match (&api.certificate, &api.key) {
            (Some(_), None) => return Err(self.invalid("api.certificate", together)),
            (None, Some(_)) => return Err(self.invalid("api.key", together)),
            _ => {}
        }
        if api.client_ca.is_some() && !api.is_tls() {
            let message = "client certificates require TLS: set api.tls = true, or \
                           api.certificate and api.key";
            return Err(self.invalid("api.client_ca", message));
        }
        if !api.listen.ip().is_loopback() && api.auth == Auth::None {
            let message = format!(
                "{} is reachable from other machines, and anyone who connects can control the \
                 node: set api.auth = \"token\", preferably with api.tls = true, or listen on \
                 127.0.0.1",
                api.listen
            );
            return Err(self.invalid("api.listen", message));
        }
        Ok(())
    }

    /// Checks the user-provided TLS files of the API.
    pub(crate) fn check_tls_files(&self) -> Result<(), SettingsError> {
        let api = &self.settings.api;
        let wrong = |key: &str, error| self.invalid(key, output::error_chain(&error));
        if let (Some(certificate), Some(key)) = (&api.certificate, &api.key) {
            Identity::read(certificate, key).map_err(|error| {
                wrong(if error.path() == key { "api.key" } else { "api.certificate" }, error)
            })?;
        }
        if let Some(file) = &api.client_ca {
            tls::roots(file).map_err(|error| wrong("api.client_ca", error))?;
        }
        let is_own = api.is_tls() && api.certificate.is_none();
        if is_own && let Some(host) = api.hosts.iter().find(|host| !tls::is_name(host)) {
            let message =
                format!("invalid host {host:?}: a certificate needs a DNS name or IP address");
            return Err(self.invalid("api.hosts", message));
        }
        Ok(())
    }
}
