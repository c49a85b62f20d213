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

use aether_core::{Domain, Hash, PublicKey};
use aether_mesh::{Multiaddr, PeerId};
use data_encoding::{BASE32_NOPAD, HEXLOWER};
use serde::{Deserialize, Serialize};

use super::ticket::Ticket;

const PREFIX: &str = "applink-";
const VERSION: u8 = 1;
const CHECK: Domain = Domain::new("aether 2027-01 app link v1");
const ID: Domain = Domain::new("aether 2027-01 app series v1");
const PROOF: Domain = Domain::new("aether 2027-01 app link proof v1");

/// An app's releases, as far as a node that has their link knows them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Series {
    pub(super) secret: [u8; 16],
    /// The latest ticket, and its number.
    pub(super) ticket: String,
    pub(super) number: u64,
    pub(super) is_followed: bool,
    /// Why the last update failed.
    #[serde(skip)]
    pub(super) failure: Option<String>,
}

impl Series {
    /// Returns the name that the publisher signs in each of its tickets.
    pub(super) fn id(&self) -> String {
        HEXLOWER.encode(&ID.hash(&self.secret).as_bytes()[..8])
    }

    /// Returns how a node shows that it has the link. It is of no use to any other node.
    pub(super) fn proof(&self, node: PeerId) -> Hash {
        PROOF.hasher().update(&self.secret).update(&node.to_bytes()).finish()
    }

    /// Returns the series with a ticket, if that is its publisher's and later than its own.
    pub(super) fn advanced(&self, publisher: &PublicKey, text: String) -> Option<Self> {
        let ticket = Ticket::open(&text).ok()?;
        let number = ticket.number.filter(|number| *number > self.number)?;
        let belongs = ticket.publisher == *publisher.as_bytes() && ticket.series? == self.id();
        belongs.then_some(Self { ticket: text, number, failure: None, ..*self })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) publisher: PublicKey,
    pub(super) secret: [u8; 16],
    pub(super) mesh: [u8; 2],
    pub(super) addresses: Vec<Multiaddr>,
}

impl Link {
    pub(super) fn encode(&self) -> String {
        let mut bytes =
            [&[VERSION], &self.publisher.as_bytes()[..], &self.secret, &self.mesh].concat();
        for address in &self.addresses {
            if let Ok(len) = u8::try_from(address.len()) {
                bytes.push(len);
                bytes.extend_from_slice(address.as_ref());
            }
        }
        bytes.extend_from_slice(&CHECK.hash(&bytes).as_bytes()[..3]);
        format!("{PREFIX}{}", BASE32_NOPAD.encode(&bytes).to_ascii_lowercase())
    }

    /// Parses a link, and ignores blanks. Returns `None` for text without its prefix.
    pub(super) fn parse(text: &str) -> Option<Result<Self, &'static str>> {
        let text = text.split_whitespace().collect::<String>().to_ascii_lowercase();
        let bytes = BASE32_NOPAD.decode(text.strip_prefix(PREFIX)?.to_ascii_uppercase().as_bytes());
        let torn = "the link is truncated, changed or from a newer release; copy the whole link";
        Some(bytes.ok().and_then(|bytes| Self::decode(&bytes)).ok_or(torn))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (body, check) = bytes.split_last_chunk::<3>()?;
        CHECK.hash(body).as_bytes().starts_with(check).then_some(())?;
        let (publisher, rest) = body.strip_prefix(&[VERSION])?.split_first_chunk()?;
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

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;

    use super::*;

    #[test]
    fn a_link_opens_only_whole() {
        let addresses = vec!["/ip4/127.0.0.1/tcp/1".parse().unwrap()];
        let link = Link {
            publisher: PublicKey::from_bytes([1; 32]),
            secret: [2; 16],
            mesh: [3; 2],
            addresses,
        };
        let text = link.encode();
        for at in PREFIX.len()..text.len() {
            let (front, back) = text.split_at(at);
            let other = if back.starts_with('a') { 'b' } else { 'a' };
            assert_eq!(Link::parse(&format!("{front}\n {back}")).unwrap().as_ref(), Ok(&link));
            assert!(Link::parse(&format!("{front}{other}{}", &back[1..])).unwrap().is_err());
            assert!(Link::parse(front).unwrap().is_err(), "{at}");
        }
    }

    #[test]
    fn only_the_publishers_later_ticket_of_the_same_app_advances_a_series() {
        let [publisher, other] = [1, 2].map(|byte| SecretKey::from_bytes([byte; 32]));
        let series = Series { number: 5, ..Series::default() };
        let advances = |key: &SecretKey, number, id| {
            let ticket = Ticket {
                publisher: *key.public().as_bytes(),
                number: Some(number),
                series: Some(id),
                ..Ticket::default()
            };
            series.advanced(&publisher.public(), ticket.sign(key)).is_some()
        };
        assert!(advances(&publisher, 6, series.id()));
        assert!(!advances(&publisher, 5, series.id()));
        assert!(!advances(&other, 6, series.id()));
        assert!(!advances(&publisher, 6, "another app".into()));
    }
}
