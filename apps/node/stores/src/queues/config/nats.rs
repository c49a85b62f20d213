//! Section `nats`: the NATS listener.

use std::{net::SocketAddr, path::PathBuf};

use aether_node_frame::settings::{Key, Section, SettingsError, Sources, key, values};
use aether_queue::nats::{Credentials, is_address};
use serde::{Deserialize, Serialize};

/// Section `nats`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Nats {
    /// The address of the NATS listener.
    #[serde(deserialize_with = "values::some_socket")]
    pub listen: Option<SocketAddr>,
    /// The `host:port` advertised to clients for reconnecting to this listener.
    pub advertise: Option<String>,
    /// `TOKEN` or `USER:PASSWORD`, as in a client's URL. It is redacted when displayed.
    #[serde(serialize_with = "values::hidden")]
    pub credentials: Option<String>,
    /// PEM file with the listener's certificate. TLS is disabled without one.
    pub certificate: Option<PathBuf>,
    /// PEM file with the certificate's key.
    pub key: Option<PathBuf>,
    /// Whether other accounts and machines may use the listener without credentials.
    #[serde(deserialize_with = "values::word")]
    pub trust_network: bool,
}

impl Nats {
    /// Whether the listener serves more than the node's own account.
    pub(crate) const fn admits_others(&self) -> bool {
        self.credentials.is_some() || self.trust_network
    }

    pub fn credentials(&self) -> Option<Credentials> {
        let text = self.credentials.as_ref()?;
        Some(match text.split_once(':') {
            Some((name, secret)) => {
                Credentials::User { name: name.into(), password: secret.into() }
            }
            None => Credentials::Token(text.clone()),
        })
    }
}

impl Section for Nats {
    const NAME: &str = "nats";
    const KEYS: &[Key] = &[
        key("nats.listen", "Address of the NATS listener. Default: none.", "\"127.0.0.1:4222\""),
        key(
            "nats.advertise",
            "Public HOST:PORT of this NATS listener. Clients receive the advertised addresses of \
             all nodes. Default: none.",
            "\"10.0.0.5:4222\"",
        ),
        key(
            "nats.credentials",
            "Credentials that NATS clients must present: TOKEN or USER:PASSWORD. Default: none.",
            "\"shop:long-and-random\"",
        ),
        key(
            "nats.certificate",
            "PEM file with the certificate chain for serving NATS over TLS.",
            "\"/etc/aether/nats.pem\"",
        ),
        key("nats.key", "PEM file with the certificate's private key.", "\"/etc/aether/nats.key\""),
        key(
            "nats.trust_network",
            "Let other accounts and machines connect without credentials. They can then read all \
             messages.",
            "false",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        let together = "nats.certificate and nats.key must be set together";
        match (&self.certificate, &self.key) {
            (Some(_), None) => return Err(sources.invalid("nats.certificate", together)),
            (None, Some(_)) => return Err(sources.invalid("nats.key", together)),
            _ => {}
        }
        if self.credentials.as_ref().is_some_and(|text| text.is_empty() || text.ends_with(':')) {
            return Err(sources.invalid("nats.credentials", "expected TOKEN or USER:PASSWORD"));
        }
        if self.advertise.as_deref().is_some_and(|address| !is_address(address)) {
            return Err(
                sources.invalid("nats.advertise", "expected the HOST:PORT that clients connect to")
            );
        }
        let is_guarded = self.admits_others();
        match self.listen.filter(|address| !is_guarded && !address.ip().is_loopback()) {
            None => Ok(()),
            Some(address) => Err(sources.invalid(
                "nats.listen",
                format!(
                    "{address} is reachable from other machines, and anyone who connects can read \
                     all messages: listen on 127.0.0.1, or set nats.credentials, or \
                     nats.trust_network = true"
                ),
            )),
        }
    }
}
