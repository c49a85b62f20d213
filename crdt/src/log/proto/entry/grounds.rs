//! The removals that a key answers.

use aether_core::{
    Domain, Hash,
    wire::{Reader, Writer},
};

use super::{Authority, body};
use crate::log::proto::id::EntryId;

const GROUNDS: Domain = Domain::new("aether 2027-01 key grounds v1");

/// The first byte of the operation.
const MARK: u8 = 131;

/// The removals that the author of a key had, each with the authority of its feed. A key's id
/// commits to them, and a node neither uses nor passes on the key while it lacks one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grounds(pub Vec<(EntryId, Authority)>);

impl Grounds {
    /// Encodes the grounds as an operation.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::from(vec![MARK]);
        for (removal, authority) in &self.0 {
            removal.write(&mut writer);
            body::write_authority(&mut writer, *authority);
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode). Returns `None` for anything else.
    pub fn decode(op: &[u8]) -> Option<Self> {
        let rows = op.strip_prefix(&[MARK])?.chunks(2 * EntryId::LEN).map(|row| {
            let mut reader = Reader::new(row);
            EntryId::read(&mut reader).ok().zip(body::read_authority(&mut reader).ok())
        });
        rows.collect::<Option<_>>().map(Self)
    }

    /// Returns the hash by which keys and their records name the grounds.
    pub fn hash(&self) -> Hash {
        GROUNDS.hash(&self.encode())
    }
}
