//! The lasting link of an app, which leads to its latest [`Ticket`].
//!
//! As text: `applink-`, then lower-case base32 of these bytes.
//!
//! | bytes | field |
//! |---|---|
//! | 1 | version: 1 |
//! | 32 | the publisher's key |
//! | 16 | a secret, since tickets may let their holder into spaces |
//! | 2 | the start of the mesh's id |
//! | 1 + n each | some of the publisher's addresses, without its id |
//! | 3 | the start of a hash of all that |

use std::collections::BTreeMap;

use aether_core::{
    Domain, Hash, PublicKey,
    envelope::{Checksum, Envelope, EnvelopeError},
};
use aether_mesh::{Multiaddr, PeerId};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use super::ticket::Ticket;

pub const PREFIX: &str = "applink-";
const VERSION: u8 = 1;
const CHECK: Domain = Domain::new("aether 2027-01 app link v1");
const ENVELOPE: Envelope = Envelope::new(PREFIX, Checksum::OfBytes(CHECK, 3));
const ID: Domain = Domain::new("aether 2027-01 app series v1");
const PROOF: Domain = Domain::new("aether 2027-01 app link proof v1");

/// An app's releases, as far as a node that has their link knows them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Series {
    pub secret: [u8; 16],
    /// The latest ticket, and its number.
    pub ticket: String,
    pub number: u64,
    pub is_followed: bool,
    /// On the publisher's node, the ids of the spaces that earlier releases have offered. If they
    /// have carried its invite, a space comes with whether that was for writers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub spaces: BTreeMap<String, Option<bool>>,
    /// Why the last update failed.
    #[serde(skip)]
    pub failure: Option<String>,
}

impl Series {
    /// Returns the name that the publisher signs in each of its tickets.
    pub fn id(&self) -> String {
        HEXLOWER.encode(&ID.hash(&self.secret).as_bytes()[..8])
    }

    /// Returns how a node shows that it has the link. It is of no use to any other node.
    pub(super) fn proof(&self, node: PeerId) -> Hash {
        PROOF.hasher().update(&self.secret).update(&node.to_bytes()).finish()
    }

    /// Returns the series with a ticket, if that is its publisher's and later than its own.
    pub fn advanced(&self, publisher: &PublicKey, text: String) -> Option<Self> {
        let ticket = Ticket::open(&text).ok()?;
        let number = ticket.number.filter(|number| *number > self.number)?;
        let belongs = ticket.publisher == *publisher.as_bytes() && ticket.series? == self.id();
        belongs.then(|| Self { ticket: text, number, failure: None, ..self.clone() })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Link {
    pub publisher: PublicKey,
    pub secret: [u8; 16],
    pub mesh: [u8; 2],
    pub addresses: Vec<Multiaddr>,
}

impl Link {
    pub fn encode(&self) -> String {
        let mut bytes =
            [&[VERSION], &self.publisher.as_bytes()[..], &self.secret, &self.mesh].concat();
        for address in &self.addresses {
            if let Ok(len) = u8::try_from(address.len()) {
                bytes.push(len);
                bytes.extend_from_slice(address.as_ref());
            }
        }
        ENVELOPE.encode(&bytes)
    }

    /// Parses a link. Returns `None` for text without its prefix.
    pub fn parse(text: &str) -> Option<Result<Self, &'static str>> {
        let torn = "the link is truncated, changed or from a newer release; copy the whole link";
        match ENVELOPE.decode(text) {
            Ok(bytes) => Some(Self::decode(&bytes).ok_or(torn)),
            Err(EnvelopeError::Torn) => Some(Err(torn)),
            Err(EnvelopeError::OtherKind) => None,
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (publisher, rest) = bytes.strip_prefix(&[VERSION])?.split_first_chunk()?;
        let (secret, rest) = rest.split_first_chunk()?;
        let (mesh, mut rest) = rest.split_first_chunk()?;
        let mut addresses = Vec::new();
        while let [len, more @ ..] = rest {
            let (address, after) = more.split_at_checked(usize::from(*len))?;
            addresses.extend(Multiaddr::try_from(address.to_vec()));
            rest = after;
        }
        Some(Self {
            publisher: PublicKey::from_bytes(*publisher),
            secret: *secret,
            mesh: *mesh,
            addresses,
        })
    }
}
