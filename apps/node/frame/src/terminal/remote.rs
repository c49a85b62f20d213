//! The flags that select a running node and authenticate to it.

use std::{convert::Infallible, fmt, path::PathBuf, str::FromStr};

use aether_node_api::client::ClientOptions;
use clap::Args;

use crate::typed;

/// The place of these flags in a help text: after those of the command itself.
const LAST: usize = 900;

/// Arguments that select a running node and authenticate to it.
#[derive(Clone, Debug, Default, Args)]
pub struct Remote {
    /// URL of the node's API [default: from api.json in the data folder]
    #[arg(long, value_name = "URL", env = "AETHER_API")]
    #[arg(display_order = LAST)]
    pub api: Option<String>,
    /// API token, as printed by `aether api token` [default: from api.json]
    #[arg(long, value_name = "TOKEN", env = "AETHER_TOKEN", hide_env_values = true)]
    #[arg(display_order = LAST)]
    token: Option<Secret>,
    /// PEM file of certificates to trust [default: from api.json, or the system's]
    #[arg(long, value_name = "FILE", env = "AETHER_CA")]
    #[arg(display_order = LAST)]
    ca: Option<PathBuf>,
    /// PEM file of a client certificate to present to the node
    #[arg(long, value_name = "FILE", env = "AETHER_CERT", requires = "key")]
    #[arg(display_order = LAST)]
    cert: Option<PathBuf>,
    /// PEM file of the client certificate's key
    #[arg(long, value_name = "FILE", env = "AETHER_KEY", requires = "cert")]
    #[arg(display_order = LAST)]
    key: Option<PathBuf>,
}

impl Remote {
    /// Whether a certificate's key is given without the certificate.
    pub const fn has_lone_key(&self) -> bool {
        self.key.is_some() && self.cert.is_none()
    }

    /// Overrides `options` with the values of flags and environment variables.
    pub(crate) fn apply_to(&self, mut options: ClientOptions) -> ClientOptions {
        if let Some(Secret(token)) = &self.token {
            options = options.token(token);
        }
        if let Some(file) = &self.ca {
            options = options.ca(file);
        }
        match (&self.cert, &self.key) {
            (Some(certificate), Some(key)) => options.identity(certificate, key),
            _ => options,
        }
    }
}

/// A token, which is redacted in debug output.
#[derive(Clone)]
pub struct Secret(pub String);

impl FromStr for Secret {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(typed::ticket(text)))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}
