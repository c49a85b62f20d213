//! Link codes and invites as text: a prefix that says what the code is for, and base32 of
//!
//! | bytes | field |
//! |---|---|
//! | 1 | version, 1 |
//! | 4 | the first bytes of the mesh's id |
//! | 32 | the key of the node that made the code |
//! | 16 | the secret |
//! | 32 | the person key, unless this is an invite |
//! | 2 + n each | the node's addresses, without its id |
//! | 4 | the first bytes of BLAKE3, context `aether 2027-01 code v1`, of the prefix and all before |

use aether_core::{
    Domain, Hash, PublicKey,
    envelope::{Checksum, Envelope, EnvelopeError},
    wire::{Reader, Writer},
};
use aether_mesh::{Multiaddr, Node, identity};

use super::{
    error::{PeopleError, Result},
    proto::{NodeKind, Secret},
};
use crate::replication::{OpenError, Ticket, TicketInvite};

const CHECK: Domain = Domain::new("aether 2027-01 code v1");
const SECRET: Domain = Domain::new("aether 2027-01 code secret v1");
const MAX_ADDRESSES: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Link(NodeKind),
    Invite,
}

impl Purpose {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Link(NodeKind::Device) => "device-",
            Self::Link(NodeKind::Keeper) => "keeper-",
            Self::Invite => "space-invite-",
        }
    }

    const fn envelope(self) -> Envelope {
        Envelope::new(self.prefix(), Checksum::OfPrefixAndBytes(CHECK, 4))
    }
}

fn start_of(hash: &Hash) -> [u8; 4] {
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

pub(super) fn random_secret() -> Result<Secret> {
    let bytes = identity::generate().map_err(|_| PeopleError::Entropy)?.to_bytes();
    Ok(*bytes.first_chunk().expect("a key has 32 bytes"))
}

/// Returns what the maker of a code remembers of its secret.
pub(super) fn hash_secret(secret: &Secret) -> Hash {
    SECRET.hash(secret)
}

pub(super) struct Code {
    mesh: [u8; 4],
    pub(super) issuer: PublicKey,
    pub(super) secret: Secret,
    pub(super) person: Option<PublicKey>,
    pub(super) addresses: Vec<Multiaddr>,
}

impl Code {
    /// Returns a new code, and the hash of its secret.
    pub(super) async fn issue(
        node: &Node,
        purpose: Purpose,
        person: Option<PublicKey>,
    ) -> Result<(String, Hash)> {
        let secret = random_secret()?;
        let mut writer = Writer::default();
        writer.u8(1).array(&start_of(node.mesh().as_hash()));
        writer.array(node.secret_key().public().as_bytes()).array(&secret);
        if let Some(person) = person {
            writer.array(person.as_bytes());
        }
        let addresses = node.ticket_addresses().await.map_err(|_| OpenError::Closed)?;
        for mut address in addresses.into_iter().take(MAX_ADDRESSES) {
            if address.to_string().ends_with(&node.id().to_string()) {
                address.pop();
            }
            writer.bytes16(address.as_ref());
        }
        Ok((purpose.envelope().encode(&writer.finish()), hash_secret(&secret)))
    }

    /// Returns the invite that a ticket of this node's mesh carries.
    pub(super) fn in_ticket(node: &Node, ticket: &Ticket) -> Option<Self> {
        let TicketInvite { issuer, secret, .. } = ticket.invite()?;
        let mesh = start_of(node.mesh().as_hash());
        Some(Self { mesh, issuer, secret, person: None, addresses: ticket.seeds().to_vec() })
    }

    /// Parses a code that this node is to redeem.
    pub(super) fn parse(node: &Node, purpose: Purpose, text: &str) -> Result<Self> {
        let bytes = purpose.envelope().decode(text).map_err(|error| match error {
            EnvelopeError::OtherKind => PeopleError::OtherCode(purpose.prefix()),
            EnvelopeError::Torn => PeopleError::TornCode,
        })?;
        let code = Self::decode(purpose, &bytes).ok_or(PeopleError::TornCode)?;
        if code.mesh != start_of(node.mesh().as_hash()) {
            return Err(PeopleError::OtherMesh(node.config().genesis.name().to_owned()));
        }
        if code.issuer == node.secret_key().public() { Err(PeopleError::OwnCode) } else { Ok(code) }
    }

    fn decode(purpose: Purpose, bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(&[1])?);
        let mesh = reader.array().ok()?;
        let issuer = PublicKey::from_bytes(reader.array().ok()?);
        issuer.check().ok()?;
        let secret = reader.array().ok()?;
        let person = match purpose {
            Purpose::Link(_) => Some(PublicKey::from_bytes(reader.array().ok()?)),
            Purpose::Invite => None,
        };
        let addresses = (0..MAX_ADDRESSES).map_while(|_| {
            let address = Multiaddr::try_from(reader.bytes16(1024).ok()?.to_vec()).ok()?;
            address.with_p2p(identity::peer_id(&issuer)).ok()
        });
        Some(Self { mesh, issuer, secret, person, addresses: addresses.collect() })
    }
}
