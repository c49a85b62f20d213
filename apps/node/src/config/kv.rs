//! Section `kv`: the etcd-compatible API of the node's stores.

use std::{net::SocketAddr, path::PathBuf};

use serde::{Deserialize, Serialize};

use super::{Loaded, SettingsError, values};

/// The store that listeners and commands use when none is named.
pub(crate) const DEFAULT_STORE: &str = "default";

/// Section `kv`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Kv {
    /// The listen addresses of the etcd-compatible API, each as `ADDRESS` or `STORE=ADDRESS`.
    #[serde(deserialize_with = "values::words")]
    pub etcd: Vec<String>,
    /// PEM file with the listeners' certificate. TLS is disabled without one.
    pub certificate: Option<PathBuf>,
    /// PEM file with the certificate's key.
    pub key: Option<PathBuf>,
    /// PEM file with CA certificates. Clients must present a certificate issued by one.
    pub client_ca: Option<PathBuf>,
    /// Whether other machines may use the API without a client certificate.
    #[serde(deserialize_with = "values::word")]
    pub trust_network: bool,
}

impl Kv {
    /// Returns the store and the address of each listener.
    pub(crate) fn doors(&self) -> Result<Vec<(String, SocketAddr)>, String> {
        let door = |text: &String| {
            let (store, address) = text.split_once('=').unwrap_or((DEFAULT_STORE, text));
            let wrong = |_| format!("invalid address {text:?}: expected IP:PORT or STORE=IP:PORT");
            Ok((store.to_owned(), address.parse().map_err(wrong)?))
        };
        self.etcd.iter().map(door).collect()
    }
}

impl Loaded {
    pub(super) fn check_kv(&self) -> Result<(), SettingsError> {
        let kv = &self.settings.kv;
        let doors = kv.doors().map_err(|message| self.invalid("kv.etcd", message))?;
        let together =
            "kv.certificate and kv.key must be set together, and kv.client_ca requires both";
        match (&kv.certificate, &kv.key, &kv.client_ca) {
            (Some(_), None, _) => return Err(self.invalid("kv.certificate", together)),
            (None, Some(_), _) => return Err(self.invalid("kv.key", together)),
            (None, None, Some(_)) => return Err(self.invalid("kv.client_ca", together)),
            _ => {}
        }
        let is_guarded = kv.client_ca.is_some() || kv.trust_network;
        match doors.iter().find(|(_, address)| !is_guarded && !address.ip().is_loopback()) {
            None => Ok(()),
            Some((_, address)) => Err(self.invalid(
                "kv.etcd",
                format!(
                    "{address} is reachable from other machines, and anyone who connects can \
                     change the store: listen on 127.0.0.1, or set kv.client_ca, or \
                     kv.trust_network = true"
                ),
            )),
        }
    }
}
