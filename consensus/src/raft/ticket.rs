//! Tickets, with which other nodes join a Raft group.

use std::{fmt, str::FromStr};

use aether_core::{
    Domain, Hash, MeshId, PublicKey,
    wire::{Reader, WireError, Writer},
};
use aether_light::GroupId;
use aether_mesh::Multiaddr;

use super::error::OpenError;
use crate::founding::ticket::{TicketError, fields_of, read_seeds, to_text, write_seeds};

const PREFIX: &str = "raft-";
const ID: Domain = Domain::new("aether 2026-12 raft group id v1");
const TOMBSTONE: Domain = Domain::new("aether 2026-12 raft tombstone v1");
/// The maximum number of predecessors that a group remembers.
pub(super) const MAX_PREDECESSORS: usize = 32;
/// The maximum number of members named in a ticket.
pub(super) const MAX_CONTACTS: usize = 5;
/// The maximum length of a group's name.
pub(super) const MAX_NAME: usize = 64;

/// A group's random secret, by which its members identify the group. Any node that knows the secret
/// may participate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Secret(pub(super) [u8; 16]);

impl Secret {
    pub(super) fn id(&self) -> GroupId {
        GroupId::from_hash(ID.hash(&self.0))
    }

    pub(super) fn tombstone(&self) -> Tombstone {
        Tombstone(TOMBSTONE.hash(&self.0))
    }
}

/// The proof that a group is superseded. It is derived from the group's secret, and revealed only
/// when the group must stop; from then on any node may forward it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tombstone(Hash);

impl Tombstone {
    /// Encodes a count (1), and that many hashes (32).
    pub(super) fn write_all(all: &[Self], writer: &mut Writer) {
        writer.varint(all.len() as u64);
        all.iter().for_each(|tombstone| _ = writer.array(tombstone.0.as_bytes()));
    }

    pub(super) fn read_all(reader: &mut Reader<'_>) -> Result<Vec<Self>, WireError> {
        let len = reader.u8()?.into();
        if len > MAX_PREDECESSORS {
            return Err(WireError::TooLong { len, max: MAX_PREDECESSORS });
        }
        (0..len).map(|_| Ok(Self(Hash::from_bytes(reader.array()?)))).collect()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id().fmt(f)
    }
}

/// A group, and the nodes through which it can be joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Invitation {
    pub(super) secret: Secret,
    pub(super) name: String,
    pub(super) contacts: Vec<PublicKey>,
}

impl Invitation {
    /// Encodes the secret (16), the name (2 + n), a count (1) and that many keys (32).
    pub(super) fn write(&self, writer: &mut Writer) {
        writer.array(&self.secret.0).bytes16(self.name.as_bytes());
        writer.varint(self.contacts.len() as u64);
        self.contacts.iter().for_each(|key| _ = writer.array(key.as_bytes()));
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let secret = Secret(reader.array()?);
        let name = String::from_utf8_lossy(reader.bytes16(MAX_NAME)?).into_owned();
        let contacts = (0..reader.varint()?).map(|_| reader.array().map(PublicKey::from_bytes));
        Ok(Self { secret, name, contacts: contacts.collect::<Result<_, _>>()? })
    }
}

/// A credential for joining a Raft group. **Keep it secret**: its holder can read and change
/// everything in the group, for as long as the group exists and the mesh admits the holder.
///
/// The text form is `raft-` followed by these fields, encoded as in a [group
/// ticket](crate::Ticket): the mesh's id, the group's secret and name, the keys of up to five
/// members, and addresses to dial. The ticket stays valid as long as the group exists: if the
/// listed members are gone, the joining node asks the mesh for other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    pub(super) mesh: MeshId,
    pub(super) invitation: Invitation,
    pub(super) seeds: Vec<Multiaddr>,
}

impl Ticket {
    /// Returns the group's name.
    pub fn name(&self) -> &str {
        &self.invitation.name
    }

    /// Returns the group's id.
    pub fn id(&self) -> GroupId {
        self.invitation.secret.id()
    }

    /// Returns a ticket for the same group that lists these members instead, and has no addresses.
    /// It is meant for nodes that are already in the mesh.
    #[must_use]
    pub fn through(&self, members: impl IntoIterator<Item = PublicKey>) -> Self {
        let contacts = members.into_iter().take(MAX_CONTACTS).collect();
        let invitation = Invitation { contacts, ..self.invitation.clone() };
        Self { mesh: self.mesh, invitation, seeds: Vec::new() }
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mesh = MeshId::from_hash(Hash::from_bytes(reader.array().ok()?));
        Some(Self { mesh, invitation: Invitation::read(reader).ok()?, seeds: read_seeds(reader)? })
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = Writer::default();
        self.invitation.write(writer.array(self.mesh.as_hash().as_bytes()));
        write_seeds(&mut writer, &self.seeds);
        f.write_str(&to_text(PREFIX, &writer.finish()))
    }
}

impl FromStr for Ticket {
    type Err = OpenError;

    fn from_str(text: &str) -> Result<Self, OpenError> {
        let bytes = fields_of(PREFIX, text).map_err(|error| match error {
            TicketError::BadPrefix => OpenError::NoTicket,
            error => OpenError::Ticket(error),
        })?;
        Self::read(&mut Reader::new(&bytes)).ok_or(OpenError::Ticket(TicketError::Malformed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_survives_copying_but_not_cutting() {
        let contacts = vec![PublicKey::from_bytes([3; 32])];
        let ticket = Ticket {
            mesh: MeshId::from_hash(Hash::from_bytes([1; 32])),
            invitation: Invitation { secret: Secret([2; 16]), name: "a".into(), contacts },
            seeds: vec!["/ip4/127.0.0.1/tcp/1".parse().unwrap()],
        };
        let text = ticket.to_string();
        assert_eq!(format!(" {}\n", text.to_uppercase()).parse::<Ticket>().unwrap(), ticket);
        assert!(matches!(text[..text.len() - 8].parse::<Ticket>(), Err(OpenError::Ticket(_))));
        assert!(matches!("group-aa".parse::<Ticket>(), Err(OpenError::NoTicket)));
    }
}
