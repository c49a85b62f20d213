//! Who needs no token. The API, the apps at its port and the port for monitoring all ask here.

use aether_listener::account::{self, Stranger};
use axum::http::Request;
use tokio::net::TcpStream;

use crate::settings::Auth;

/// The headers by which a proxy says that it speaks for someone else. Its account isn't theirs.
const FORWARDING: [&str; 5] =
    ["forwarded", "via", "x-forwarded-for", "x-real-ip", "aether-forwarded"];

/// A request's extension: what its connection proves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// The listener serves everyone without a token.
    Everyone,
    /// The client runs under the node's own account, or as root.
    OwnAccount,
    /// The listener serves its own account without a token, but this client isn't known as that.
    Stranger(Stranger),
    /// The connection proves nothing.
    #[default]
    None,
}

impl Trust {
    pub(super) async fn of_connection(auth: Auth, stream: &TcpStream) -> Self {
        match auth {
            Auth::None => Self::Everyone,
            Auth::Token => Self::None,
            Auth::Account => account::check_client(stream)
                .await
                .map_or_else(Self::Stranger, |()| Self::OwnAccount),
        }
    }

    /// Returns the trust in a request.
    pub fn of<B>(request: &Request<B>) -> Self {
        let is_forwarded = || FORWARDING.iter().any(|name| request.headers().contains_key(*name));
        match request.extensions().get() {
            Some(Self::OwnAccount) if is_forwarded() => {
                Self::Stranger(Stranger::Unknown("a proxy has forwarded its request".to_owned()))
            }
            trust => trust.cloned().unwrap_or_default(),
        }
    }

    /// Whether the client may do all that the node's user may.
    pub const fn is_full(&self) -> bool {
        matches!(self, Self::Everyone | Self::OwnAccount)
    }
}
