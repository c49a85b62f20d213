//! Section `kv`: the etcd-compatible API of the node's stores.

use std::{net::SocketAddr, path::PathBuf};

use aether_node_api::kv::DEFAULT_STORE;
use aether_node_frame::{
    settings::{Key, Section, SettingsError, Sources, key, values},
    typed,
};
use serde::{Deserialize, Serialize};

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
    /// Whether other accounts and machines may use the API without a client certificate.
    #[serde(deserialize_with = "values::word")]
    pub trust_network: bool,
}

impl Kv {
    /// Whether the listeners serve more than the node's own account.
    pub(super) const fn admits_others(&self) -> bool {
        self.client_ca.is_some() || self.trust_network
    }

    /// Returns the store and the address of each listener.
    #[doc(hidden)]
    pub fn listeners(&self) -> Result<Vec<(String, SocketAddr)>, String> {
        let listener = |text: &String| {
            let (store, address) = text.split_once('=').unwrap_or((DEFAULT_STORE, text));
            let wrong = |why| format!("{why}; for another store, write STORE=IP:PORT");
            Ok((store.to_owned(), typed::socket(address).map_err(wrong)?))
        };
        self.etcd.iter().map(listener).collect()
    }
}

impl Section for Kv {
    const NAME: &str = "kv";
    const KEYS: &[Key] = &[
        key(
            "kv.etcd",
            "Listen addresses of the etcd-compatible API: ADDRESS for the store named default, or \
             STORE=ADDRESS. Default: none.",
            "[\"127.0.0.1:2379\"]",
        ),
        key(
            "kv.certificate",
            "PEM file with the certificate chain for serving the etcd-compatible API over TLS.",
            "\"/etc/aether/etcd.pem\"",
        ),
        key("kv.key", "PEM file with the certificate's private key.", "\"/etc/aether/etcd.key\""),
        key(
            "kv.client_ca",
            "PEM file with CA certificates. etcd clients must present a certificate issued by one.",
            "\"/etc/aether/clients.pem\"",
        ),
        key(
            "kv.trust_network",
            "Let other accounts and machines use the etcd-compatible API without a client \
             certificate. They can then change everything in the store.",
            "false",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        let listeners = self.listeners().map_err(|message| sources.invalid("kv.etcd", message))?;
        let together =
            "kv.certificate and kv.key must be set together, and kv.client_ca requires both";
        match (&self.certificate, &self.key, &self.client_ca) {
            (Some(_), None, _) => return Err(sources.invalid("kv.certificate", together)),
            (None, Some(_), _) => return Err(sources.invalid("kv.key", together)),
            (None, None, Some(_)) => return Err(sources.invalid("kv.client_ca", together)),
            _ => {}
        }
        let is_guarded = self.admits_others();
        match listeners.iter().find(|(_, address)| !is_guarded && !address.ip().is_loopback()) {
            None => Ok(()),
            Some((_, address)) => Err(sources.invalid(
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
