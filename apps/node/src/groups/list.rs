//! The persistent group list. Like votes, it is stored in a log outside the storage engine.

use aether_core::{
    Hash,
    wire::{Reader, Writer},
};
use aether_light::Genesis;
use aether_mesh::{BlobId, Node};
use aether_store::{Log, Opened};

use super::{GroupsError, id_of};
use crate::proto::founding::{Draft, Founding, Transcript};

/// The name of the log.
const NAME: &str = "group-list";
const VERSION: u8 = 1;

/// The stored record of a group. It has a founding, a genesis, or both.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 1 | 1 if this node wants to be a validator |
/// | 1 | 0, or 1 if the next two fields follow |
/// | 2 + n | the draft, length-prefixed |
/// | 4 + n | the founding transcript, length-prefixed |
/// | 1, or 3 + n | 0, or 1 and the length-prefixed genesis, once the group has started |
/// | 1 or 33 | 0, or 1 and the blob with the state that this node has to restore |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupRecord {
    pub(super) wants_vote: bool,
    pub(super) founding: Option<Founding>,
    pub(super) genesis: Option<Genesis>,
    pub(super) archive: Option<BlobId>,
}

impl GroupRecord {
    /// Returns the group's local key, which does not change when the group starts.
    pub(super) fn key(&self) -> Hash {
        match &self.founding {
            Some(founding) => *founding.id(),
            None => self.id(),
        }
    }

    pub(super) fn id(&self) -> Hash {
        match (&self.genesis, &self.founding) {
            (Some(genesis), _) => *id_of(genesis).as_hash(),
            (None, Some(founding)) => *founding.id(),
            (None, None) => unreachable!("{INVARIANT}"),
        }
    }

    pub(super) fn name(&self) -> &str {
        match (&self.genesis, &self.founding) {
            (Some(genesis), _) => &genesis.name,
            (None, Some(founding)) => &founding.draft().name,
            (None, None) => unreachable!("{INVARIANT}"),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION).u8(self.wants_vote.into());
        match &self.founding {
            None => drop(writer.u8(0)),
            Some(founding) => {
                let transcript = founding.transcript().encode();
                writer.u8(1).bytes16(&founding.draft().encode());
                writer
                    .u32(u32::try_from(transcript.len()).expect("it is bounded"))
                    .slice(&transcript);
            }
        }
        match &self.genesis {
            None => writer.u8(0),
            Some(genesis) => writer.u8(1).bytes16(&genesis.encode().expect("it was checked")),
        };
        match &self.archive {
            None => writer.u8(0),
            Some(blob) => writer.u8(1).array(blob.as_bytes()),
        };
        writer.finish()
    }

    fn decode(bytes: &[u8], node: &Node) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        if reader.u8().ok()? != VERSION {
            return None;
        }
        let (wants_vote, long) = (reader.u8().ok()? == 1, usize::from(u16::MAX));
        let founding = match reader.u8().ok()? {
            0 => None,
            _ => {
                let draft = Draft::decode(reader.bytes16(long).ok()?).ok()?;
                let len = usize::try_from(reader.u32().ok()?).ok()?;
                let transcript = Transcript::decode(reader.slice(len).ok()?).ok()?;
                let me = node.secret_key().public();
                Some(Founding::restore(draft, me, wants_vote, transcript))
            }
        };
        let genesis = match reader.u8().ok()? {
            0 => None,
            _ => Some(Genesis::decode(reader.bytes16(long).ok()?).ok()?),
        };
        let archive = match reader.u8().ok()? {
            0 => None,
            _ => Some(BlobId::from_bytes(reader.array().ok()?)),
        };
        reader.end().ok()?;
        let is_whole = founding.is_some() || genesis.is_some();
        is_whole.then_some(Self { wants_vote, founding, genesis, archive })
    }
}

const INVARIANT: &str = "a group has a founding or a genesis";

/// Opens the log and reads the group records.
pub(super) fn open(node: &Node) -> Result<(Log, Vec<GroupRecord>), GroupsError> {
    let Opened { log, records, .. } = node.store().log(NAME)?;
    let read = |record: &Vec<u8>| GroupRecord::decode(record, node).ok_or(GroupsError::List);
    let listed = records.iter().map(read).collect::<Result<_, _>>()?;
    Ok((log, listed))
}
