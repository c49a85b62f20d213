//! Who wrote a map's values.
//!
//! An entry names only its node, and a compaction moves values to the owner's. So a value may have
//! a *byline*, which is written with it, to the map `aether bylines`. Its key is the first 16 bytes
//! of a hash of the value's map and key.
//!
//! | bytes | a byline |
//! |---|---|
//! | 32 | the node's key |
//! | 64 | its signature of the space, the byline's key, the value and the guest |
//! | rest | the guest's name, or nothing for the node's own user |

use aether_core::{Domain, Hash, PublicKey, Signature};
use aether_mesh::{PeerId, identity::peer_id};
use aether_store::ReadError;

use crate::{
    log::proto::{
        entry::{Collection, Kind},
        map::{self, Action, Edit, EditError, Element},
        store,
    },
    replication::Space,
};

const ROW: Domain = Domain::new("aether 2027-01 byline key v1");
const SIGNED: Domain = Domain::new("aether 2027-01 byline v1");

/// The number of characters of a guest's name that are read.
const MAX_GUEST: usize = 255;

/// The node that made an edit, and the guest for whom it did. No node can name another node or its
/// guests as the author of what it writes. [`Space::person_of`] says whose node it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Author {
    /// The node.
    pub node: PeerId,
    /// The name that the node gave its guest, unless the author is the node's own user.
    pub guest: Option<String>,
}

impl Author {
    pub(crate) fn guest_name(stated: &str) -> String {
        stated.chars().take(MAX_GUEST).collect()
    }
}

pub(crate) fn bylines_map() -> Collection {
    Collection::new(Kind::Map, "aether bylines")
}

fn row_of(map: &Collection, key: &[u8]) -> Vec<u8> {
    ROW.hasher().update(map.id()).update(key).finish().as_bytes()[..16].to_vec()
}

fn signed(space: &Space, row: &[u8], value: &[u8], guest: &[u8]) -> Hash {
    let mut hasher = SIGNED.hasher();
    hasher.update(space.id().as_hash().as_ref()).update(row);
    hasher.update(&(value.len() as u64).to_be_bytes()).update(value).update(guest).finish()
}

/// Returns the edit that keeps a key's byline in step with an edit of the key.
pub(crate) fn byline(space: &Space, edit: &Edit, guest: &str) -> Result<Edit, EditError> {
    let row = row_of(edit.collection(), edit.key());
    let Action::Put(value) = edit.action() else {
        return Edit::new(bylines_map(), row, Action::Remove);
    };
    let key = space.node().secret_key();
    let signature = key.sign(&signed(space, &row, value, guest.as_bytes()));
    let byline = [&key.public().as_bytes()[..], signature.as_bytes(), guest.as_bytes()].concat();
    Edit::new(bylines_map(), row, Action::Put(byline))
}

/// Returns the author of a key's latest value.
pub(super) fn read(
    space: &Space,
    of: &Collection,
    key: &[u8],
) -> Result<Option<Author>, ReadError> {
    let rows = space.storage();
    let alive = map::find(of, key, rows)?;
    let Some(latest) = alive.elements(rows, space.feeds())?.pop() else { return Ok(None) };
    let is_rewritten = store::has_rewritten(rows, &alive)?;
    let writer = latest.entry.feed;
    let row = row_of(of, key);
    let verify = |byline: &Element| {
        let (node, rest) = byline.value.split_first_chunk()?;
        let (signature, guest) = rest.split_first_chunk()?;
        let node = PublicKey::from_bytes(*node);
        // Otherwise it is left from an earlier write of an equal value.
        let is_same_write = node == writer.author && byline.time.wall() == latest.time.wall();
        (is_same_write || is_rewritten).then_some(())?;
        let hash = signed(space, &row, &latest.value, guest);
        node.verify(&hash, &Signature::from_bytes(*signature)).ok()?;
        let guest = Some(str::from_utf8(guest).ok()?).filter(|name| !name.is_empty());
        Some(Author { node: peer_id(&node), guest: guest.map(Author::guest_name) })
    };
    let stated = map::get(&bylines_map(), &row, rows, space.feeds())?.iter().rev().find_map(verify);
    Ok(stated.or((!is_rewritten).then(|| Author { node: peer_id(&writer.author), guest: None })))
}
