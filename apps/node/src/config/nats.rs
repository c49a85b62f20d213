//! Section `nats`: the NATS listener.

use std::{net::SocketAddr, path::PathBuf};

use aether_queue::nats::{Credentials, is_address};
use serde::{Deserialize, Serialize};

use super::{Loaded, SettingsError, values};

/// Section `nats`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Nats {
    /// The address of the NATS listener.
    #[serde(deserialize_with = "values::some_word")]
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
    /// Whether other machines may use the listener without credentials.
    #[serde(deserialize_with = "values::word")]
    pub trust_network: bool,
}

impl Nats {
    pub(crate) fn credentials(&self) -> Option<Credentials> {
        let text = self.credentials.as_ref()?;
        Some(match text.split_once(':') {
            Some((name, secret)) => {
                Credentials::User { name: name.into(), password: secret.into() }
            }
            None => Credentials::Token(text.clone()),
        })
    }
}

impl Loaded {
    pub(super) fn check_nats(&self) -> Result<(), SettingsError> {
        let nats = &self.settings.nats;
        let together = "nats.certificate and nats.key must be set together";
        match (&nats.certificate, &nats.key) {
            (Some(_), None) => return Err(self.invalid("nats.certificate", together)),
            (None, Some(_)) => return Err(self.invalid("nats.key", together)),
            _ => {}
        }
        if nats.credentials.as_ref().is_some_and(|it| it.is_empty() || it.ends_with(':')) {
            return Err(self.invalid("nats.credentials", "expected TOKEN or USER:PASSWORD"));
        }
        if nats.advertise.as_deref().is_some_and(|it| !is_address(it)) {
            return Err(
                self.invalid("nats.advertise", "expected the HOST:PORT that clients connect to")
            );
        }
        let is_guarded = nats.credentials.is_some() || nats.trust_network;
        match nats.listen.filter(|address| !is_guarded && !address.ip().is_loopback()) {
            None => Ok(()),
            Some(address) => Err(self.invalid(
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
