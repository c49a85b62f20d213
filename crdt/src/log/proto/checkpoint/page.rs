//! The signed pages in which a checkpoint is stored and sent.
//!
//! | bytes | field |
//! |---|---|
//! | 1 | version, 1 |
//! | 32 | space |
//! | 32 | the owner's public key |
//! | 32 | the checkpoint's id |
//! | 4 + 4 | the page's index from 0, and the number of pages |
//! | n | its part of the checkpoint: 65,536 bytes, or fewer in the last page |
//! | 64 | signature of BLAKE3 of all that, context `aether 2027-01 checkpoint page v1` |

use std::collections::VecDeque;

use aether_core::{
    Domain, Hash, PublicKey, SecretKey, Signature,
    wire::{Reader, Writer},
};

use super::{Checkpoint, ID};
use crate::log::proto::{entry::Header, id::SpaceId, space::Genesis};

const PAGE: Domain = Domain::new("aether 2027-01 checkpoint page v1");
const VERSION: u8 = 1;
const FRONT_LEN: usize = 1 + 32 + 32 + 32 + 4 + 4;
const PART_LEN: usize = 64 << 10;
/// Enough for the most survivors, and for a long header in each of the most feeds.
const MAX_PAGES: u32 = 8192;
/// Maximum number of checkpoints that arrive at a time.
const MAX_INCOMPLETE: usize = 4;

/// A page of a checkpoint.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    pub(crate) id: Hash,
    pub(crate) index: u32,
    count: u32,
    bytes: Vec<u8>,
}

impl Page {
    /// Cuts a checkpoint into pages. Returns `None` if it is too large.
    pub(crate) fn sign(space: SpaceId, key: &SecretKey, of: &Checkpoint) -> Option<Vec<Self>> {
        let whole = of.encode();
        let id = ID.hash(&whole);
        let parts = whole.chunks(PART_LEN);
        let count = u32::try_from(parts.len()).ok().filter(|count| *count <= MAX_PAGES)?;
        let page = |(index, part): (u32, &[u8])| {
            let mut writer = Writer::default();
            writer.u8(VERSION).array(space.as_hash().as_bytes()).array(key.public().as_bytes());
            writer.array(id.as_bytes()).u32(index).u32(count).slice(part);
            let mut bytes = writer.finish();
            bytes.extend_from_slice(key.sign(&PAGE.hash(&bytes)).as_bytes());
            Self { id, index, count, bytes }
        };
        Some((0..).zip(parts).map(page).collect())
    }

    /// Decodes a page that was verified before it was stored.
    pub(in crate::log) fn restore(bytes: Vec<u8>) -> Option<Self> {
        let len = bytes.len().checked_sub(FRONT_LEN + Signature::LEN)?;
        let mut reader = Reader::new(&bytes);
        let version = reader.u8().ok()?;
        reader.slice(32 + 32).ok()?;
        let id = Hash::from_bytes(reader.array().ok()?);
        let index = reader.u32().ok()?;
        let count = reader.u32().ok()?;
        let is_valid = version == VERSION && len <= PART_LEN && index < count && count <= MAX_PAGES;
        is_valid.then_some(Self { id, index, count, bytes })
    }

    /// Decodes a page, if an owner of this space has signed it.
    pub(crate) fn verify(genesis: &Genesis, bytes: Vec<u8>) -> Option<Self> {
        let page = Self::restore(bytes)?;
        let (signed, signature) = page.bytes.split_last_chunk()?;
        let mut reader = Reader::new(&signed[1..]);
        let space = SpaceId::from_hash(Hash::from_bytes(reader.array().ok()?));
        let owner = PublicKey::from_bytes(reader.array().ok()?);
        let is_authentic = space == genesis.space_id()
            && genesis.is_owner(&owner)
            && owner.verify(&PAGE.hash(signed), &Signature::from_bytes(*signature)).is_ok();
        is_authentic.then_some(page)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn whole(pages: &[Self]) -> Vec<u8> {
        let parts = pages.iter().map(|page| &page.bytes[FRONT_LEN..page.bytes.len() - 64]);
        parts.collect::<Vec<_>>().concat()
    }

    /// Reads the checkpoint in stored pages.
    pub(in crate::log) fn restore_all(pages: &[Self]) -> Option<Checkpoint> {
        Checkpoint::decode(&Self::whole(pages), |bytes| Header::restore(bytes).ok())
    }

    /// Reads the checkpoint in authentic pages, if it is valid.
    pub(crate) fn verify_all(space: SpaceId, pages: &[Self]) -> Option<Checkpoint> {
        let whole = Self::whole(pages);
        let check = |bytes: &[u8]| {
            Header::decode(bytes).ok().filter(|header| header.space() == space)?.verify().ok()
        };
        (ID.hash(&whole) == pages.first()?.id).then(|| Checkpoint::decode(&whole, check))?
    }
}

/// The pages of the checkpoints that are arriving, from any peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Assembler {
    incomplete: VecDeque<Vec<Page>>,
}

impl Assembler {
    fn find(&self, id: &Hash) -> Option<usize> {
        self.incomplete.iter().position(|pages| pages[0].id == *id)
    }

    /// Returns the index of a checkpoint's next page.
    pub(crate) fn next_index(&self, id: &Hash) -> u32 {
        let last = self.find(id).and_then(|at| self.incomplete[at].last());
        last.map_or(0, |page| page.index + 1)
    }

    /// Takes the next page of a checkpoint, and returns all of them after the last.
    pub(crate) fn push(&mut self, page: Page) -> Option<Vec<Page>> {
        debug_assert_eq!(page.index, self.next_index(&page.id));
        let known = self.find(&page.id).and_then(|at| self.incomplete.remove(at));
        let mut pages = known.unwrap_or_default();
        let is_last = page.index + 1 == page.count;
        pages.push(page);
        if is_last {
            return Some(pages);
        }
        self.incomplete.push_front(pages);
        self.incomplete.truncate(MAX_INCOMPLETE);
        None
    }
}
