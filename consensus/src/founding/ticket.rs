//! Tickets, with which other nodes join a group.

use std::{fmt, str::FromStr};

use aether_core::{
    Domain, Hash,
    envelope::{Checksum, Envelope, EnvelopeError},
    wire::{Reader, Writer},
};
use aether_light::Genesis;
use aether_mesh::{Closed, Multiaddr, Node, PeerId};

use super::proto::Draft;
use crate::participants::Participants;

const CHECKSUM: Checksum = Checksum::OfBytes(Domain::new("aether 2026-12 group ticket v1"), 4);
pub(crate) const PREFIX: &str = "group-";
/// The maximum number of seeds in a ticket.
pub(crate) const MAX_SEEDS: usize = 8;
const MAX_FIELD: usize = u16::MAX as usize;

/// The group that a ticket refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TicketTarget {
    /// A group being founded. The ticket's holder can become a validator if a slot is free.
    Draft(Draft),
    /// A group that has started. Its genesis is the trust anchor for verifying proofs.
    Genesis(Genesis),
}

impl TicketTarget {
    /// Returns the id of the draft or the group, or `None` if a field is out of bounds.
    pub(super) fn id(&self) -> Option<Hash> {
        match self {
            Self::Draft(draft) => draft.is_in_bounds().then(|| draft.id()),
            Self::Genesis(genesis) => Some(*genesis.id().ok()?.as_hash()),
        }
    }
}

/// An invitation to a group, with the addresses of a member node.
///
/// As text: `group-`, then base32 (RFC 4648, section 6, lower case, without padding) of
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 1 | 1 for a draft, 2 for a genesis |
/// | 2 + n | the draft or genesis, length-prefixed |
/// | 1 | number of seeds, at most 8 |
/// | 2 + n each | length of a multiaddr, and the multiaddr as text |
/// | any | ignored here: see [`PinnedTicket`](crate::PinnedTicket) |
/// | 4 | truncated BLAKE3 of the preceding bytes, context `aether 2026-12 group ticket v1` |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The group.
    pub target: TicketTarget,
    /// The addresses that a joining node dials.
    pub seeds: Vec<Multiaddr>,
}

impl Ticket {
    /// Creates a ticket with the first eight seeds.
    pub fn new(target: TicketTarget, seeds: impl IntoIterator<Item = Multiaddr>) -> Self {
        Self { target, seeds: seeds.into_iter().take(MAX_SEEDS).collect() }
    }

    /// Creates a ticket with this node's addresses and those of a few other nodes, so that its
    /// holder can still reach the group when this node is gone.
    pub(crate) async fn issue(
        node: &Node,
        target: TicketTarget,
        validators: Vec<PeerId>,
    ) -> Result<Self, Closed> {
        let id = target.id().expect("the group is valid");
        Ok(Self::new(target, Participants::new(node, &id).seeds(validators).await?))
    }

    /// Parses a ticket from its text form, ignoring case and line breaks.
    pub fn decode(text: &str) -> Result<Self, TicketError> {
        let bytes = fields_of(PREFIX, text)?;
        read(&mut Reader::new(&bytes)).ok_or(TicketError::Malformed)
    }
}

impl FromStr for Ticket {
    type Err = TicketError;

    fn from_str(text: &str) -> Result<Self, TicketError> {
        Self::decode(text)
    }
}

pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Ticket> {
    let kind = reader.u8().ok()?;
    let bytes = reader.bytes16(MAX_FIELD).ok()?;
    let target = match kind {
        1 => TicketTarget::Draft(Draft::decode(bytes).ok()?),
        2 => TicketTarget::Genesis(Genesis::decode(bytes).ok()?),
        _ => return None,
    };
    Some(Ticket { target, seeds: read_seeds(reader)? })
}

pub(crate) fn write(ticket: &Ticket) -> Result<Writer, fmt::Error> {
    let mut writer = Writer::default();
    match &ticket.target {
        TicketTarget::Draft(draft) => writer.u8(1).bytes16(&draft.encode()),
        TicketTarget::Genesis(genesis) => {
            writer.u8(2).bytes16(&genesis.encode().map_err(|_| fmt::Error)?)
        }
    };
    write_seeds(&mut writer, &ticket.seeds);
    Ok(writer)
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&to_text(PREFIX, &write(self)?.finish()))
    }
}

pub(crate) fn write_seeds(writer: &mut Writer, seeds: &[Multiaddr]) {
    let seeds = seeds.iter().map(ToString::to_string).filter(|seed| seed.len() <= 1024);
    let seeds: Vec<String> = seeds.collect();
    writer.u8(u8::try_from(seeds.len()).unwrap_or_default());
    for seed in seeds {
        writer.bytes16(seed.as_bytes());
    }
}

pub(crate) fn read_seeds(reader: &mut Reader<'_>) -> Option<Vec<Multiaddr>> {
    let count = usize::from(reader.u8().ok()?);
    let seed = |_| std::str::from_utf8(reader.bytes16(1024).ok()?).ok()?.parse().ok();
    (0..count.min(MAX_SEEDS)).map(seed).collect()
}

/// Returns a ticket's text: the prefix, then the version, the fields and the checksum in base32.
pub(crate) fn to_text(prefix: &'static str, fields: &[u8]) -> String {
    Envelope::new(prefix, CHECKSUM).encode(&[&[1], fields].concat())
}

/// Returns the fields in a ticket's text.
pub(crate) fn fields_of(prefix: &'static str, text: &str) -> Result<Vec<u8>, TicketError> {
    let bytes = Envelope::new(prefix, CHECKSUM).decode(text).map_err(|error| match error {
        EnvelopeError::OtherKind => TicketError::BadPrefix,
        EnvelopeError::Torn => TicketError::Malformed,
    })?;
    match &bytes[..] {
        [1, fields @ ..] => Ok(fields.to_vec()),
        [version, ..] => Err(TicketError::Version { version: *version }),
        [] => Err(TicketError::Malformed),
    }
}

/// An error parsing a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TicketError {
    /// The text is not a group ticket.
    #[error(
        "invalid group ticket: expected the prefix \"{PREFIX}\"; `aether group ticket` prints a \
         ticket"
    )]
    BadPrefix,
    /// The text is truncated or altered.
    #[error("the ticket is truncated or altered; copy all of it")]
    Malformed,
    /// The format is unknown.
    #[error("unsupported ticket version {version}; upgrade Aether")]
    Version {
        /// Its version.
        version: u8,
    },
}

#[cfg(test)]
mod tests {
    use aether_core::{MeshId, SecretKey};
    use aether_light::{Validator, Validators};

    use super::*;

    #[test]
    fn tickets_read_back_and_mistakes_are_found() {
        let mesh = MeshId::from_hash(Hash::from_bytes([9; 32]));
        let key = SecretKey::from_bytes([1; 32]).public();
        let (name, application) = ("ledger".to_owned(), vec![1]);
        let draft = Draft {
            mesh,
            name: name.clone(),
            validators: 4,
            founder: key,
            allowed: [key].into(),
            nonce: [2; 16],
            application: application.clone(),
        };
        let validators = Validators::new([Validator { key, stake: 1 }]).unwrap();
        let genesis = Genesis { mesh, name, time: 5, validators, application };
        let seed: Multiaddr = "/ip4/192.0.2.1/udp/4001/quic-v1".parse().unwrap();
        for target in [TicketTarget::Draft(draft), TicketTarget::Genesis(genesis)] {
            let ticket = Ticket::new(target, vec![seed.clone(); 9]);
            assert_eq!(ticket.seeds.len(), MAX_SEEDS);
            let text = ticket.to_string();
            assert_eq!(Ticket::decode(&format!(" {}\n", text.to_uppercase())), Ok(ticket));
            assert_eq!(Ticket::decode(&text[..text.len() - 2]), Err(TicketError::Malformed));
            let changed = text.replacen('a', "b", 1);
            assert_eq!(Ticket::decode(&changed), Err(TicketError::Malformed));
        }
        assert_eq!(Ticket::decode("space-abc"), Err(TicketError::BadPrefix));
    }
}
