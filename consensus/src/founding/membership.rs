//! The persistent group list. Like votes, it is stored in a log outside the storage engine.

use aether_core::{
    Hash, PublicKey, SecretKey,
    wire::{Reader, Writer},
};
use aether_light::Genesis;
use aether_mesh::{BlobId, Closed, Node, identity::peer_id};
use aether_store::{Log, Opened, Store};

use super::{
    error::FoundingError,
    proto::{Draft, Founding, Stage, Transcript},
    ticket::{Ticket, TicketTarget},
};
use crate::env::wall;

/// The name of the log.
const NAME: &str = "group-list";
const VERSION: u8 = 1;

/// A node's record of one of its groups. It holds the state of the founding protocol, a genesis, or
/// both, and is stored as:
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
pub struct Membership {
    pub(super) key: Hash,
    /// Whether this node wants to be a validator.
    pub wants_vote: bool,
    /// This node's state in the founding protocol. `None` if its ticket was issued after the group
    /// started.
    pub founding: Option<Founding>,
    /// The genesis, once the group has started.
    pub genesis: Option<Genesis>,
    /// The founder's [archive](crate::Charter::archive), until it is restored.
    pub archive: Option<BlobId>,
    /// The latest failure to reach the founder or to verify a transcript. Not stored.
    pub last_error: Option<String>,
}

impl Membership {
    pub(super) fn new(target: TicketTarget, me: PublicKey, wants_vote: bool) -> Self {
        let (founding, genesis) = match target {
            TicketTarget::Draft(draft) => (Some(Founding::new(draft, me, wants_vote)), None),
            TicketTarget::Genesis(genesis) => (None, Some(genesis)),
        };
        let key =
            key_of(founding.as_ref(), genesis.as_ref()).expect("the ticket's target is valid");
        Self { key, wants_vote, founding, genesis, archive: None, last_error: None }
    }

    /// Signs any founding messages that are due. They must be persisted before they are sent.
    pub(super) fn advance(&mut self, key: &SecretKey) -> bool {
        let Some(founding) = &mut self.founding else { return false };
        // The milliseconds make the group's id harder to guess.
        let has_advanced = founding.advance(wall(), |hash| key.sign(hash));
        if self.genesis.is_none() {
            self.genesis = founding.sealed().cloned();
        }
        has_advanced
    }

    /// Whether a required node has left the founding, so that the group will never start.
    pub fn is_aborted(&self) -> bool {
        self.founding.as_ref().is_some_and(|it| matches!(it.stage(), Stage::Aborted { .. }))
    }

    /// Returns the group's local key, which does not change when the group starts.
    pub const fn key(&self) -> Hash {
        self.key
    }

    /// Returns the group id, or the draft id before the group has started.
    pub fn id(&self) -> Hash {
        match (&self.genesis, &self.founding) {
            (Some(genesis), _) => *genesis.id().expect("the genesis was validated").as_hash(),
            (None, Some(founding)) => *founding.id(),
            (None, None) => unreachable!("{INVARIANT}"),
        }
    }

    /// Returns the name chosen by the founder.
    pub fn name(&self) -> &str {
        match (&self.genesis, &self.founding) {
            (Some(genesis), _) => &genesis.name,
            (None, Some(founding)) => &founding.draft().name,
            (None, None) => unreachable!("{INVARIANT}"),
        }
    }

    /// Returns a ticket with which other nodes join the group through `node`.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ticket(&self, node: &Node) -> Result<Ticket, Closed> {
        let (target, validators): (_, Vec<_>) = match (&self.genesis, &self.founding) {
            (Some(genesis), _) => {
                let keys = genesis.validators.iter().map(|validator| validator.key);
                (TicketTarget::Genesis(genesis.clone()), keys.collect())
            }
            (None, Some(founding)) => {
                (TicketTarget::Draft(founding.draft().clone()), founding.joined().collect())
            }
            (None, None) => unreachable!("{INVARIANT}"),
        };
        Ticket::issue(node, target, validators.iter().map(peer_id).collect()).await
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
                    .u32(u32::try_from(transcript.len()).expect("a transcript is under 4 GiB"))
                    .slice(&transcript);
            }
        }
        match &self.genesis {
            None => writer.u8(0),
            Some(genesis) => {
                writer.u8(1).bytes16(&genesis.encode().expect("the genesis was validated"))
            }
        };
        match &self.archive {
            None => writer.u8(0),
            Some(blob) => writer.u8(1).array(blob.as_bytes()),
        };
        writer.finish()
    }

    fn decode(bytes: &[u8], me: PublicKey) -> Option<Self> {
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
        let key = key_of(founding.as_ref(), genesis.as_ref())?;
        Some(Self { key, wants_vote, founding, genesis, archive, last_error: None })
    }
}

/// Returns the draft id, or the group id if this node was not in the founding.
fn key_of(founding: Option<&Founding>, genesis: Option<&Genesis>) -> Option<Hash> {
    founding.map(|it| *it.id()).or_else(|| Some(*genesis?.id().ok()?.as_hash()))
}

const INVARIANT: &str = "a membership has a founding in progress or a genesis";

/// Opens the log and reads the group records.
pub(super) fn open(store: &Store, me: PublicKey) -> Result<(Log, Vec<Membership>), FoundingError> {
    let Opened { log, records, .. } = store.log_with_spare(NAME)?;
    let read = |record: &Vec<u8>| Membership::decode(record, me).ok_or(FoundingError::List);
    let listed = records.iter().map(read).collect::<Result<_, _>>()?;
    Ok((log, listed))
}
