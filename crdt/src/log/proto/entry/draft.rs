//! Drafts: building valid entries.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use aether_core::{Hash, SecretKey, wire::Writer};

use super::{
    AccessOp, Authority, Checked, Collection, ContentKey, Entry, Header, HeaderError, MAX_FRONTIER,
    MAX_GROUPS, MAX_OPS, MAX_PAYLOAD, Opened, Payload, PayloadError, SEALED, body::Body,
    cipher::CIPHERTEXT_OVERHEAD, sealed::is_unencrypted,
};
use crate::log::proto::{
    id::{EntryId, FeedId, SpaceId},
    time::{Hybrid, Wall},
};

/// Bytes of a group without its operations.
const GROUP_OVERHEAD: usize = 16 + 1 + 4;
/// Bytes that encryption adds to a payload.
const SEALING_OVERHEAD: usize = GROUP_OVERHEAD + 4 + CIPHERTEXT_OVERHEAD;

/// The position of a new entry in its feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    space: SpaceId,
    feed: FeedId,
    number: u64,
    previous: Hash,
    last: Option<Hybrid>,
    authority: Authority,
}

impl Place {
    /// Returns the position of a feed's first entry, which fixes the feed's `authority`
    /// permanently.
    ///
    /// The incarnation must be fresh: signing two first entries forks the feed.
    pub const fn first(space: SpaceId, feed: FeedId, authority: Authority) -> Self {
        let previous = Hash::from_bytes([0; Hash::LEN]);
        Self { space, feed, number: 1, previous, last: None, authority }
    }

    /// Returns the position after `parent` in a feed written under `authority`, or `None` if the
    /// entry numbers are exhausted.
    ///
    /// The parent must be the author's last entry, and durable: signing two entries after one
    /// parent forks the feed.
    pub fn after(parent: &Checked<Header>, authority: Authority) -> Option<Self> {
        Some(Self {
            space: parent.space(),
            feed: parent.feed(),
            number: parent.number().checked_add(1)?,
            previous: parent.hash(),
            last: Some(parent.time()),
            authority,
        })
    }
}

/// An entry under construction: a batch of operations and citations. Its size is bounded; anything
/// that doesn't fit is refused and belongs in the next entry.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    groups: BTreeMap<Collection, Vec<Vec<u8>>>,
    bytes: usize,
    ops: usize,
    frontier: BTreeSet<EntryId>,
    cited: Option<Hybrid>,
    access: Option<AccessOp>,
    /// The key under which the operations are encrypted when the draft is signed.
    key: Option<Box<ContentKey>>,
}

impl Draft {
    /// Creates an empty draft. It may stay empty: an author without operations may still have
    /// entries to acknowledge.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty draft that stays one entry if it is [sealed](Self::seal).
    pub(crate) fn with_room_to_seal() -> Self {
        Self { bytes: SEALING_OVERHEAD, ..Self::default() }
    }

    /// Appends an operation. Fails without effect if the payload is full.
    pub fn op(&mut self, collection: Collection, op: Vec<u8>) -> Result<&mut Self, DraftError> {
        let known = self.groups.contains_key(&collection);
        let bytes = self.bytes_with(&collection, &op);
        let crowded = !known && self.groups.len() == MAX_GROUPS;
        if bytes > MAX_PAYLOAD || self.ops == MAX_OPS || crowded {
            return Err(DraftError::Full);
        }
        self.push(collection, op);
        Ok(self)
    }

    fn bytes_with(&self, collection: &Collection, op: &[u8]) -> usize {
        let group = if self.groups.contains_key(collection) { 0 } else { GROUP_OVERHEAD };
        self.bytes.saturating_add(op.len()).saturating_add(4 + group)
    }

    fn push(&mut self, collection: Collection, op: Vec<u8>) {
        self.bytes = self.bytes_with(&collection, &op);
        self.ops += 1;
        self.groups.entry(collection).or_default().push(op);
    }

    /// Cites an entry of another feed, written at `time`. Fails without effect if the frontier is
    /// full. Citing is idempotent.
    pub fn cite(&mut self, id: EntryId, time: Hybrid) -> Result<&mut Self, DraftError> {
        if self.frontier.len() == MAX_FRONTIER && !self.frontier.contains(&id) {
            return Err(DraftError::Full);
        }
        self.frontier.insert(id);
        self.cited = self.cited.max(Some(time));
        Ok(self)
    }

    /// Returns the number of cited entries.
    pub fn cited(&self) -> usize {
        self.frontier.len()
    }

    /// Sets the access operation, replacing any earlier one.
    pub fn access(&mut self, op: AccessOp) -> &mut Self {
        self.access = Some(op);
        self
    }

    /// Whether the draft has operations that a private space encrypts.
    pub(crate) fn has_plaintext(&self) -> bool {
        !self.groups.keys().all(is_unencrypted)
    }

    /// Returns the drafts that carry this one in a private space, in order. There are several if
    /// the ciphertext doesn't fit in an entry, or if some operations stay unencrypted. A draft with
    /// one operation that is too large for a ciphertext fails when it is signed.
    pub fn seal(self, key: &ContentKey) -> Vec<Self> {
        let Self { groups, frontier, cited, access, .. } = self;
        let (clear, secret): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|(collection, _)| is_unencrypted(collection));
        let empty = || Self { key: Some(Box::new(key.clone())), ..Self::with_room_to_seal() };
        let mut drafts = Vec::new();
        let mut last = Self { frontier, cited, access, ..empty() };
        for (collection, ops) in secret {
            for op in ops {
                if last.ops > 0 && last.bytes_with(&collection, &op) > MAX_PAYLOAD {
                    drafts.push(mem::replace(&mut last, empty()));
                }
                last.push(collection, op);
            }
        }
        drafts.push(last);
        for (collection, ops) in clear {
            let mut draft = Self::new();
            ops.into_iter().for_each(|op| draft.push(collection, op));
            drafts.push(draft);
        }
        drafts
    }

    /// Creates the entry at `place`, with a timestamp chosen as described in
    /// [`time`](crate::proto::time). Hashes the payload and signs the header, which takes about 30
    /// µs.
    pub fn sign(self, key: &SecretKey, place: Place, wall: Wall) -> Result<Entry, DraftError> {
        if key.public() != place.feed.author {
            return Err(DraftError::Key);
        }
        let time = Hybrid::next(wall, place.last, self.cited).ok_or(DraftError::Time)?;
        let mut payload = Payload::decode(encode(&self.groups, self.bytes))?;
        let mut opened = None;
        if let Some(key) = self.key {
            let op = key.encrypt(&place.space, &place.feed, place.number, payload.as_bytes());
            let sealed = Payload::decode(encode(&[(SEALED, vec![op])].into(), self.bytes))?;
            opened =
                Some(Box::new(Opened { key: *key, payload: mem::replace(&mut payload, sealed) }));
        }
        let body = Body {
            space: place.space,
            feed: place.feed,
            number: place.number,
            previous: place.previous,
            time,
            content: payload.content(),
            frontier: self.frontier.into_iter().collect(),
            authority: (place.number == 1).then_some(place.authority),
            access: self.access,
        };
        Ok(Entry { header: Header::sign(body, key)?, payload, opened })
    }
}

fn encode(groups: &BTreeMap<Collection, Vec<Vec<u8>>>, len: usize) -> Vec<u8> {
    let mut writer = Writer::with_capacity(len);
    for (collection, ops) in groups {
        writer.array(collection.id()).u8(collection.kind().to_byte());
        writer.u32(u32::try_from(ops.len()).expect("a payload has at most 65,536 operations"));
        for op in ops {
            writer.u32(u32::try_from(op.len()).expect("a payload is at most 1 MiB")).slice(op);
        }
    }
    writer.finish()
}

/// An error building or signing a draft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DraftError {
    /// The entry is full: sign it and continue with the next.
    #[error("the entry is full")]
    Full,
    /// The key doesn't belong to the feed's author.
    #[error("the signing key does not belong to the feed's author")]
    Key,
    /// The feed's timestamps are exhausted.
    #[error("timestamp overflow: the feed's last entry has the maximum timestamp")]
    Time,
    /// The header would break a rule.
    #[error("the entry's header would be invalid")]
    Header(#[from] HeaderError),
    /// The payload would break a rule.
    #[error("the entry's payload would be invalid")]
    Payload(#[from] PayloadError),
}
