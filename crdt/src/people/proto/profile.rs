//! What a person's own nodes know of the person: the card, and the list of spaces.

use std::collections::BTreeMap;

use aether_core::{
    Domain, Hash, PublicKey, SecretKey, Signature,
    wire::{Reader, Writer},
};

use super::card::{Card, NodeKind, read_signature};
use crate::log::proto::{id::SpaceId, space::Genesis};

const LISTED: Domain = Domain::new("aether 2027-01 person space v1");
const FORGOTTEN: Domain = Domain::new("aether 2027-01 person forgotten space v1");

/// Maximum number of a person's spaces.
pub const MAX_SPACES: usize = 512;
/// Maximum number of spaces that a person can forget.
const MAX_FORGOTTEN: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Listing {
    genesis: Genesis,
    device: PublicKey,
    signature: Signature,
}

/// A person's card and private spaces, with verified signatures.
///
/// | bytes | field |
/// |---|---|
/// | n | the [`Card`] |
/// | 2 | the number of spaces, and for each: |
/// | 2 + n + 32 + 64 | its genesis, a device, and that device's signature |
/// | 2 | the number of forgotten spaces, and for each: |
/// | 32 + 64 | its id, and the person's signature |
///
/// Both sign the person key and the space's id, in the BLAKE3 contexts
/// `aether 2027-01 person space v1` and `aether 2027-01 person forgotten space v1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The person's name and nodes.
    pub card: Card,
    spaces: BTreeMap<SpaceId, Listing>,
    forgotten: BTreeMap<SpaceId, Signature>,
}

impl Profile {
    /// Returns a profile without spaces.
    pub const fn new(card: Card) -> Self {
        Self { card, spaces: BTreeMap::new(), forgotten: BTreeMap::new() }
    }

    fn hash(&self, domain: Domain, space: &SpaceId) -> Hash {
        domain
            .hasher()
            .update(self.card.person().as_bytes())
            .update(space.as_hash().as_ref())
            .finish()
    }

    /// Returns all listed spaces, even those that only a removed device has signed.
    pub fn spaces(&self) -> impl ExactSizeIterator<Item = &Genesis> {
        self.spaces.values().map(|listing| &listing.genesis)
    }

    /// Whether a space is listed.
    pub fn has(&self, space: &SpaceId) -> bool {
        self.spaces.contains_key(space)
    }

    /// Whether a current device has signed a space. Nodes join only those unasked.
    pub fn is_vouched_for(&self, space: &SpaceId) -> bool {
        self.spaces.get(space).is_some_and(|listing| !self.card.has_removed(&listing.device))
    }

    /// Whether the person has taken a space off the list.
    pub fn has_forgotten(&self, space: &SpaceId) -> bool {
        self.forgotten.contains_key(space)
    }

    /// Lists a private space, unless it is forgotten or the list is full.
    pub fn list(&mut self, device: &SecretKey, genesis: &Genesis) {
        if !self.is_vouched_for(&genesis.space_id()) {
            let signature = device.sign(&self.hash(LISTED, &genesis.space_id()));
            let listing = Listing { genesis: genesis.clone(), device: device.public(), signature };
            self.merge_listing(&listing);
        }
    }

    /// Takes a space off the list for good, unless too many are forgotten.
    pub fn forget(&mut self, person: &SecretKey, space: SpaceId) {
        self.merge_forgotten(space, person.sign(&self.hash(FORGOTTEN, &space)));
    }

    /// Adds what another profile says of the same person.
    pub fn merge(&mut self, other: &Self) {
        if other.card.person() == self.card.person() {
            self.card.merge(&other.card);
            other.forgotten.iter().for_each(|(space, by)| self.merge_forgotten(*space, *by));
            other.spaces.values().for_each(|listing| self.merge_listing(listing));
        }
    }

    fn merge_forgotten(&mut self, space: SpaceId, signature: Signature) {
        if self.forgotten.len() < MAX_FORGOTTEN {
            self.forgotten.entry(space).or_insert(signature);
            self.spaces.remove(&space);
        }
    }

    fn merge_listing(&mut self, new: &Listing) {
        let space = new.genesis.space_id();
        let signer = self.card.nodes().get(&new.device).map(|node| node.kind);
        let is_valid = signer == Some(NodeKind::Device) && new.genesis.is_private();
        let rank = |of: &Listing| (self.card.has_removed(&of.device), of.device, of.signature);
        let has_room = self.spaces.len() < MAX_SPACES && !self.forgotten.contains_key(&space);
        if is_valid && self.spaces.get(&space).map_or(has_room, |known| rank(new) < rank(known)) {
            self.spaces.insert(space, new.clone());
        }
    }

    /// Encodes the profile as in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let count = |len: usize| u16::try_from(len).expect("the lists are bounded");
        let mut writer = Writer::from(self.card.encode());
        writer.u16(count(self.spaces.len()));
        for Listing { genesis, device, signature } in self.spaces.values() {
            writer.bytes16(&genesis.encode()).array(device.as_bytes()).array(signature.as_bytes());
        }
        writer.u16(count(self.forgotten.len()));
        for (space, signature) in &self.forgotten {
            writer.array(space.as_hash().as_bytes()).array(signature.as_bytes());
        }
        writer.finish()
    }

    /// Reads the output of [`encode`](Self::encode), and verifies all signatures.
    pub fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mut profile = Self::new(Card::read(reader)?);
        for _ in 0..reader.u16().ok()? {
            let genesis = Genesis::decode(reader.bytes16(Genesis::MAX).ok()?).ok()?;
            let device = PublicKey::from_bytes(reader.array().ok()?);
            let hash = profile.hash(LISTED, &genesis.space_id());
            let signature = read_signature(reader, &device, &hash)?;
            profile.merge_listing(&Listing { genesis, device, signature });
        }
        for _ in 0..reader.u16().ok()? {
            let space = SpaceId::from_hash(Hash::from_bytes(reader.array().ok()?));
            let hash = profile.hash(FORGOTTEN, &space);
            profile.merge_forgotten(space, read_signature(reader, &profile.card.person(), &hash)?);
        }
        Some(profile)
    }
}
