//! What the hosts of a site's edges say to each other.

use serde::{Deserialize, Serialize};

use super::acme::Note;

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// The reply is an [`Answer`].
    Certificate(Box<Ask>),
    /// Asks the edge to give this response to the CA. The reply is `true` if it will.
    Publish(Response),
    /// The reply is `true`.
    Withdraw(Response),
    /// The reply lists the site's responses that the edge has.
    Responses,
}

/// A question about a domain's certificate.
#[derive(Serialize, Deserialize)]
pub(super) struct Ask {
    pub(super) domain: String,
    /// The directory URL of the sender's CA. Edges with different CAs share nothing.
    pub(super) authority: String,
    pub(super) note: Note,
}

/// The reply to an [`Ask`]. It has no `Debug`, since it may hold a key.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Answer {
    /// How many of the site's own edges the sender knows of.
    pub(super) known_edges: usize,
    pub(super) abilities: Abilities,
    /// Whether the sender has the domain, from the same CA.
    pub(super) has_domain: bool,
    /// Whether the asker is a partner's edge that isn't allowed the certificate.
    pub(super) is_withheld: bool,
    /// Set only for the site's own edges.
    pub(super) note: Option<Note>,
    /// The certificate and its key, if the asker's is older.
    pub(super) pem: Option<String>,
}

/// The challenges that an edge can answer, besides TLS-ALPN-01.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Abilities {
    pub(super) has_http: bool,
    pub(super) has_dns: bool,
}

/// The response to a challenge.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Response {
    pub(super) domain: String,
    /// The domain for TLS-ALPN-01, and otherwise the challenge's token.
    pub(super) key: String,
    /// The key authorization, or its digest for DNS-01.
    pub(super) value: String,
}
