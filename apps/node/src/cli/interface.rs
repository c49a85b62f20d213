//! Arguments for a node's HTTP API: selecting the node, authenticating, and granting access.

use std::{convert::Infallible, fmt, path::PathBuf, str::FromStr, time::Duration};

use aether_mesh::access::Role;
use clap::{Args, Subcommand};

use super::time;
use crate::client::ClientOptions;

/// Arguments that select a running node and authenticate to it.
#[derive(Debug, Args)]
pub(crate) struct Remote {
    /// URL of the node's API [default: from api.json in the data folder]
    #[arg(long, value_name = "URL", env = "AETHER_API")]
    pub(crate) api: Option<String>,
    /// API token, as printed by `aether api token` [default: from api.json]
    ///
    /// Other users of this machine can see flags: prefer AETHER_TOKEN.
    #[arg(long, value_name = "TOKEN", env = "AETHER_TOKEN", hide_env_values = true)]
    token: Option<Secret>,
    /// PEM file of certificates to trust [default: from api.json, or the system's]
    #[arg(long, value_name = "FILE", env = "AETHER_CA")]
    ca: Option<PathBuf>,
    /// PEM file of a client certificate to present to the node
    #[arg(long, value_name = "FILE", env = "AETHER_CERT", requires = "key")]
    cert: Option<PathBuf>,
    /// PEM file of the client certificate's key
    #[arg(long, value_name = "FILE", env = "AETHER_KEY", requires = "cert")]
    key: Option<PathBuf>,
}

impl Remote {
    /// Whether a certificate's key is given without the certificate.
    pub(super) const fn has_lone_key(&self) -> bool {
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

/// A string that is redacted in debug output.
#[derive(Clone)]
pub(crate) struct Secret(pub(crate) String);

impl FromStr for Secret {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// Commands of `aether api`.
#[derive(Debug, Subcommand)]
pub(crate) enum Api {
    /// Print an API token signed with this node's key; the node need not be running
    Token {
        /// Role to grant: reader, writer, validator or admin
        #[arg(long, default_value = "reader")]
        role: Role,
        /// How long the token is valid, at most 366d
        #[arg(long, value_name = "TIME", default_value = "90d", value_parser = time)]
        expires: Duration,
    },
    /// Permanently revoke an API token of this node
    Revoke {
        /// The token, or its id
        what: Secret,
        #[command(flatten)]
        remote: Remote,
    },
}

/// API flags of `aether run`. Each sets the config key named in its help.
#[derive(Debug, Args)]
pub(crate) struct Interface {
    /// Address that the HTTP API listens on; port 0 picks a free port (api.listen)
    #[arg(long, value_name = "ADDR")]
    pub(super) api: Option<String>,
    /// API authentication: none (open to anyone who can connect) or token (api.auth)
    #[arg(long, value_name = "WHO")]
    pub(super) api_auth: Option<String>,
    /// Serve the API over TLS, with a self-signed certificate (api.tls)
    #[arg(long)]
    pub(super) api_tls: bool,
    /// PEM file of a certificate to use instead of the self-signed one (api.certificate)
    #[arg(long, value_name = "FILE")]
    pub(super) api_certificate: Option<String>,
    /// PEM file of the certificate's key (api.key)
    #[arg(long, value_name = "FILE")]
    pub(super) api_key: Option<String>,
    /// Require client certificates, signed by a CA in this PEM file (api.client_ca)
    #[arg(long, value_name = "FILE")]
    pub(super) api_client_ca: Option<String>,
}
