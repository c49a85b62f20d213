//! Tickets: invitations to join a space.

use std::fmt;

use aether_core::{
    Domain, PublicKey,
    envelope::{Checksum, Envelope, EnvelopeError},
    wire::{Reader, Writer},
};
use aether_mesh::{Multiaddr, PeerId, access};
use data_encoding::HEXLOWER;

use crate::log::proto::space::{Genesis, Role};

const CHECK: Domain = Domain::new("aether 2026-11 space ticket v1");
const READERS: Domain = Domain::new("aether 2027-01 space ticket for readers v1");
const PREFIX: &str = "space-";
const ENVELOPE: Envelope = Envelope::new(PREFIX, Checksum::OfBytes(CHECK, 4));
/// Maximum number of seeds in a ticket.
const MAX_SEEDS: usize = 8;
/// Bytes of the mesh's id in a ticket, and maximum bytes of its name.
const MESH_ID_LEN: usize = 8;
const MAX_MESH_NAME: usize = 24;

/// An invitation to a space: its genesis, and the addresses of a node that has it.
///
/// Anyone with the ticket of an open space may read and write it, and a ticket with an invite gives
/// its holders a [role](Self::role). So share it with nobody else.
///
/// As text: `space-`, then base32 (RFC 4648, section 6, lower case, without padding) of
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 2 + n | length of the genesis, and the genesis |
/// | 1 | number of seeds, at most 8 |
/// | 2 + n each | length of a multiaddr, and the multiaddr as text |
/// | 8 | the first bytes of the id of the mesh in which it was made |
/// | 1 + n | length of that mesh's name, truncated to 24 bytes, and the name |
/// | 1 + 32 + 16 | if it carries an invite: the role, the inviting node's key, and the secret |
/// | 4 | the first bytes of BLAKE3, context `aether 2026-11 space ticket v1`, of all before |
///
/// Unknown fields at the end are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    genesis: Genesis,
    seeds: Vec<Multiaddr>,
    mesh: Option<TicketMesh>,
    invite: Option<TicketInvite>,
}

/// The standing invite that a ticket carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct TicketInvite {
    pub(crate) role: Role,
    pub(crate) issuer: PublicKey,
    pub(crate) secret: [u8; 16],
}

impl TicketInvite {
    /// Returns the secret for readers that belongs to one for writers, and doesn't reveal it.
    pub(crate) fn readers_secret(secret: &[u8; 16]) -> [u8; 16] {
        *READERS.hash(secret).as_bytes().first_chunk().expect("a hash has 32 bytes")
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let role = Role::from_byte(reader.u8().ok()?)?;
        let issuer = PublicKey::from_bytes(reader.array().ok()?);
        issuer.check().ok()?;
        Some(Self { role, issuer, secret: reader.array().ok()? })
    }
}

impl fmt::Debug for TicketInvite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TicketInvite({}, {})", self.role, self.issuer)
    }
}

impl Ticket {
    pub(crate) fn new(genesis: Genesis, seeds: impl IntoIterator<Item = Multiaddr>) -> Self {
        let seeds = seeds.into_iter().take(MAX_SEEDS).collect();
        Self { genesis, seeds, mesh: None, invite: None }
    }

    /// Adds an invite to a ticket that names its mesh.
    pub(crate) fn with_invite(self, invite: TicketInvite) -> Self {
        Self { invite: Some(invite), ..self }
    }

    pub(crate) const fn invite(&self) -> Option<TicketInvite> {
        self.invite
    }

    /// Returns the role that the ticket's invite gives, if it carries one.
    pub fn role(&self) -> Option<Role> {
        self.invite.map(|invite| invite.role)
    }

    /// Whether its holders read nothing until they get a role in another way.
    pub const fn needs_grant(&self) -> bool {
        self.invite.is_none() && self.genesis.mode().restricts_reading()
    }

    /// Returns a ticket whose invite, if it carries one, gives only the reader role.
    #[must_use]
    pub fn for_readers(mut self) -> Self {
        if let Some(invite) = self.invite.as_mut().filter(|invite| invite.role > Role::Reader) {
            invite.role = Role::Reader;
            invite.secret = TicketInvite::readers_secret(&invite.secret);
        }
        self
    }

    /// Returns a ticket that gives no role.
    #[must_use]
    pub fn without_invite(self) -> Self {
        Self { invite: None, ..self }
    }

    /// Adds the addresses of further nodes that have the space, so that the ticket outlives the
    /// node that made it. They take at most half of its eight places from that node.
    #[must_use]
    pub fn with_seeds(mut self, mut others: Vec<Multiaddr>) -> Self {
        self.seeds.truncate(MAX_SEEDS - others.len().min(MAX_SEEDS / 2));
        others.truncate(MAX_SEEDS - self.seeds.len());
        self.seeds.append(&mut others);
        self
    }

    /// Restricts the ticket to this mesh.
    #[must_use]
    pub fn of_mesh(self, mesh: &access::Genesis) -> Self {
        Self { mesh: Some(TicketMesh::of(mesh)), ..self }
    }

    /// Checks that the ticket wasn't made in another mesh, whose nodes this one can't reach.
    /// A ticket that doesn't name its mesh passes.
    ///
    /// # Errors
    /// [`TicketError::Mesh`].
    pub fn check_mesh(&self, mesh: &access::Genesis) -> Result<(), TicketError> {
        let here = TicketMesh::of(mesh);
        match self.mesh {
            Some(made_in) if made_in.id != here.id => Err(TicketError::Mesh { made_in, here }),
            _ => Ok(()),
        }
    }

    /// Returns the space's genesis.
    pub const fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Addresses of a node that had the space when the ticket was made.
    pub fn seeds(&self) -> &[Multiaddr] {
        &self.seeds
    }

    /// Returns the node that made the ticket, if its addresses end in its id.
    pub(crate) fn issuer(&self) -> Option<PeerId> {
        self.seeds.iter().find_map(|seed| seed.to_string().rsplit_once("/p2p/")?.1.parse().ok())
    }

    /// Parses a ticket from its displayed form, ignoring case and line breaks.
    ///
    /// # Errors
    /// The text isn't a ticket, or is incomplete.
    pub fn decode(text: &str) -> Result<Self, TicketError> {
        let bytes = ENVELOPE.decode(text).map_err(|error| match error {
            EnvelopeError::OtherKind => TicketError::Other,
            EnvelopeError::Torn => TicketError::Torn,
        })?;
        let mut reader = Reader::new(&bytes);
        match reader.u8() {
            Ok(1) => {}
            Ok(version) => return Err(TicketError::Version { version }),
            Err(_) => return Err(TicketError::Torn),
        }
        read(&mut reader).ok_or(TicketError::Torn)
    }
}

fn read(reader: &mut Reader<'_>) -> Option<Ticket> {
    let genesis = Genesis::decode(reader.bytes16(usize::from(u16::MAX)).ok()?).ok()?;
    let count = usize::from(reader.u8().ok()?);
    let mut seeds = Vec::new();
    for _ in 0..count.min(MAX_SEEDS) {
        let text = std::str::from_utf8(reader.bytes16(1024).ok()?).ok()?;
        seeds.push(text.parse().ok()?);
    }
    let mesh = TicketMesh::read(reader);
    let invite = mesh.and_then(|_| TicketInvite::read(reader));
    Some(Ticket { genesis, seeds, mesh, invite })
}

/// The mesh in which a ticket was made: prefixes of its id and name, enough to identify it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TicketMesh {
    id: [u8; MESH_ID_LEN],
    name: [u8; MAX_MESH_NAME],
    /// Length of the name, in bytes.
    len: u8,
}

impl TicketMesh {
    fn of(mesh: &access::Genesis) -> Self {
        let id = mesh.mesh_id();
        let id = id.as_hash().as_bytes().first_chunk().expect("a hash has 32 bytes");
        Self::new(*id, mesh.name())
    }

    fn new(id: [u8; MESH_ID_LEN], text: &str) -> Self {
        let is_end = |at: &usize| text.is_char_boundary(*at);
        let len = (0..=MAX_MESH_NAME.min(text.len())).rfind(is_end).unwrap_or_default();
        let mut name = [0; MAX_MESH_NAME];
        name[..len].copy_from_slice(&text.as_bytes()[..len]);
        Self { id, name, len: u8::try_from(len).expect("the name was truncated above") }
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let (id, len) = (reader.array().ok()?, reader.u8().ok()?);
        let name = reader.slice(usize::from(len)).ok()?;
        Some(Self::new(id, std::str::from_utf8(name).ok()?))
    }

    fn name(&self) -> &str {
        std::str::from_utf8(&self.name[..usize::from(self.len)]).unwrap_or_default()
    }
}

impl fmt::Display for TicketMesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} ({})", self.name(), HEXLOWER.encode(&self.id))
    }
}

impl fmt::Debug for TicketMesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TicketMesh({self})")
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = Writer::default();
        let field = |writer: &mut Writer, bytes: &[u8]| {
            writer.u16(u16::try_from(bytes.len()).unwrap_or(u16::MAX)).slice(bytes);
        };
        writer.u8(1);
        field(&mut writer, &self.genesis.encode());
        let seeds: Vec<String> = self.seeds.iter().map(ToString::to_string).collect();
        let seeds: Vec<&String> = seeds.iter().filter(|seed| seed.len() <= 1024).collect();
        writer.u8(u8::try_from(seeds.len()).unwrap_or_default());
        seeds.iter().for_each(|seed| field(&mut writer, seed.as_bytes()));
        if let Some(mesh) = &self.mesh {
            writer.array(&mesh.id).u8(mesh.len).slice(mesh.name().as_bytes());
            if let Some(TicketInvite { role, issuer, secret }) = &self.invite {
                writer.u8(role.to_byte().expect("nobody is invited as an owner"));
                writer.array(issuer.as_bytes()).array(secret);
            }
        }
        f.write_str(&ENVELOPE.encode(&writer.finish()))
    }
}

/// An error for an invalid ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TicketError {
    /// The text doesn't start with the ticket prefix.
    #[error("invalid space ticket: expected the prefix \"{PREFIX}\"")]
    Other,
    /// The ticket is truncated or corrupt.
    #[error("the ticket is truncated or corrupt; copy the whole ticket")]
    Torn,
    /// A newer release made the ticket.
    #[error("unsupported ticket version {version}; upgrade to a newer release")]
    Version {
        /// Version found.
        version: u8,
    },
    /// The ticket was made in another mesh, whose nodes this node can't reach.
    #[error(
        "the ticket is for mesh {made_in}, but this node is in mesh {here}: use a node in the \
         ticket's mesh"
    )]
    Mesh {
        /// The ticket's mesh.
        made_in: TicketMesh,
        /// This node's mesh.
        here: TicketMesh,
    },
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;

    use super::*;
    use crate::log::proto::space::Mode;

    fn ticket() -> Ticket {
        let owner = SecretKey::from_bytes([1; 32]).public();
        let genesis = Genesis::new(Mode::Open, [7; 16], "guests", [owner]).unwrap();
        Ticket::new(genesis, ["/ip4/127.0.0.1/tcp/4001".parse().unwrap()])
    }

    #[test]
    fn a_ticket_is_read_as_it_is_displayed() {
        let text = ticket().to_string();
        assert_eq!(Ticket::decode(&text), Ok(ticket()));
        assert_eq!(Ticket::decode(&format!(" {}\n", text.to_uppercase())), Ok(ticket()));
    }

    #[test]
    fn a_ticket_is_refused_in_another_mesh_and_one_that_names_none_in_no_mesh() {
        let mesh = |name| access::Genesis::open(name).unwrap();
        let text = ticket().of_mesh(&mesh("home")).to_string();
        let read = Ticket::decode(&text).unwrap();
        assert_eq!(read, ticket().of_mesh(&mesh("home")));
        assert_eq!(read.check_mesh(&mesh("home")), Ok(()));
        let message = read.check_mesh(&mesh("office")).unwrap_err().to_string();
        assert!(message.contains("\"home\" (") && message.contains("\"office\" ("), "{message}");
        assert_eq!(Ticket::decode(&ticket().to_string()).unwrap().check_mesh(&mesh("x")), Ok(()));

        // A long name is truncated at a character boundary.
        let long = ticket().of_mesh(&mesh(&"ä".repeat(127)));
        assert_eq!(Ticket::decode(&long.to_string()), Ok(long.clone()));
        assert_eq!(long.mesh.map(|mesh| mesh.name().to_owned()), Some("ä".repeat(12)));
    }

    #[test]
    fn naming_the_mesh_only_appends_to_a_ticket() {
        let mesh = access::Genesis::open("home").unwrap();
        let decode = |text: String| {
            let text = text[PREFIX.len()..].to_ascii_uppercase();
            data_encoding::BASE32_NOPAD.decode(text.as_bytes()).unwrap()
        };
        let (new, old) =
            (decode(ticket().of_mesh(&mesh).to_string()), decode(ticket().to_string()));
        let front = old.len() - 4;
        assert_eq!(new[..front], old[..front]);
        assert_eq!(CHECK.hash(&new[..new.len() - 4]).as_bytes()[..4], new[new.len() - 4..]);
    }

    #[test]
    fn what_was_changed_or_cut_is_no_ticket() {
        let text = ticket().to_string();
        assert_eq!(Ticket::decode("hello"), Err(TicketError::Other));
        for cut in PREFIX.len()..text.len() {
            assert_eq!(Ticket::decode(&text[..cut]), Err(TicketError::Torn), "{cut}");
        }
        for at in PREFIX.len()..text.len() {
            let mut changed = text.clone().into_bytes();
            changed[at] = if changed[at] == b'a' { b'b' } else { b'a' };
            let changed = String::from_utf8(changed).unwrap();
            assert_eq!(Ticket::decode(&changed), Err(TicketError::Torn), "{at}");
        }
    }
}
