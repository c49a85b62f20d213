//! A person's name, devices and keepers.

use std::collections::BTreeMap;

use aether_core::{
    Domain, Hash, PublicKey, SecretKey, Signature,
    wire::{Reader, Writer},
};

const NAME: Domain = Domain::new("aether 2027-01 person name v1");
const NODE: Domain = Domain::new("aether 2027-01 person node v1");
const REMOVAL: Domain = Domain::new("aether 2027-01 person removal v1");

/// Maximum length of a person's or a node's name, in bytes.
pub const MAX_NAME: usize = 64;
/// Maximum number of devices and keepers that a person links at a time.
pub const MAX_NODES: usize = 16;
/// Maximum number of nodes on a card, removed ones included.
pub const MAX_NODES_EVER: usize = 255;

/// Whether a person or a node may have this name.
pub fn is_name(name: &str) -> bool {
    !name.trim().is_empty() && name.len() <= MAX_NAME && !name.chars().any(char::is_control)
}

/// What a node is to its person.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum NodeKind {
    /// It stores the person's spaces, and can't read them.
    Keeper = 0,
    /// It reads and writes as the person.
    Device = 1,
}

/// A node on a [`Card`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CardNode {
    /// What the node is to the person.
    pub kind: NodeKind,
    /// The name that the node gave itself.
    pub name: String,
    by_node: Signature,
    by_person: Signature,
    removal: Option<Signature>,
}

impl CardNode {
    /// Whether the person has removed the node, which is final.
    pub const fn is_removed(&self) -> bool {
        self.removal.is_some()
    }
}

/// A person's name and nodes, with verified signatures.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 32 | the person key |
/// | 1, or 1 + 2 + n + 64 | whether the name is known, the name, and the person's signature |
/// | 1 | the number of nodes, and for each: |
/// | 32 + 1 + 2 + n | its key, 0 for a keeper or 1 for a device, and its name |
/// | 64 + 64 | the signatures of the node and of the person |
/// | 1, or 1 + 64 | whether it is removed, and the person's signature of that |
///
/// | signature of | BLAKE3 context | of |
/// |---|---|---|
/// | the name | `aether 2027-01 person name v1` | name |
/// | a node | `aether 2027-01 person node v1` | person, node, kind, name |
/// | a removal | `aether 2027-01 person removal v1` | node |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Card {
    person: PublicKey,
    name: Option<(String, Signature)>,
    nodes: BTreeMap<PublicKey, CardNode>,
}

fn node_hash(person: &PublicKey, node: &PublicKey, kind: NodeKind, name: &str) -> Hash {
    let mut hasher = NODE.hasher();
    hasher.update(person.as_bytes()).update(node.as_bytes());
    hasher.update(&[kind as u8]).update(name.as_bytes()).finish()
}

impl Card {
    /// Returns a card that says nothing about a person yet.
    pub const fn blank(person: PublicKey) -> Self {
        Self { person, name: None, nodes: BTreeMap::new() }
    }

    /// Returns a new person's card. The name must be [valid](is_name).
    pub fn named(person: &SecretKey, name: &str) -> Self {
        let signature = person.sign(&NAME.hash(name.as_bytes()));
        Self { name: Some((name.to_owned(), signature)), ..Self::blank(person.public()) }
    }

    /// Returns the person key.
    pub const fn person(&self) -> PublicKey {
        self.person
    }

    /// Returns the person's name, or an empty text if it isn't known.
    pub fn name(&self) -> &str {
        self.name.as_ref().map_or("", |(name, _)| name)
    }

    /// Returns all nodes, removed ones included.
    pub const fn nodes(&self) -> &BTreeMap<PublicKey, CardNode> {
        &self.nodes
    }

    /// Returns the nodes that aren't removed.
    pub fn current(&self) -> impl Iterator<Item = (PublicKey, NodeKind)> {
        self.nodes.keys().filter_map(|key| Some((*key, self.kind_of(key)?)))
    }

    /// Returns what a node is to the person, unless it is unknown or removed.
    pub fn kind_of(&self, node: &PublicKey) -> Option<NodeKind> {
        self.nodes.get(node).filter(|node| !node.is_removed()).map(|node| node.kind)
    }

    /// Returns the devices that the person has removed.
    pub fn lost_devices(&self) -> impl Iterator<Item = PublicKey> {
        let removed = self.nodes.iter().filter(|(_, node)| node.is_removed());
        removed.filter(|(_, node)| node.kind == NodeKind::Device).map(|(key, _)| *key)
    }

    /// Whether the person has removed a node.
    pub fn has_removed(&self, node: &PublicKey) -> bool {
        self.nodes.get(node).is_some_and(CardNode::is_removed)
    }

    /// Returns the signature by which a node agrees to be on a person's card.
    pub fn consent(node: &SecretKey, person: &PublicKey, kind: NodeKind, name: &str) -> Signature {
        node.sign(&node_hash(person, &node.public(), kind, name))
    }

    /// Adds a node that has given its [consent](Self::consent). Returns whether it is now a current
    /// node of that kind.
    pub fn add(
        &mut self,
        person: &SecretKey,
        node: PublicKey,
        kind: NodeKind,
        name: &str,
        by_node: Signature,
    ) -> bool {
        let hash = node_hash(&self.person, &node, kind, name);
        if is_name(name) && node.verify(&hash, &by_node).is_ok() && !self.nodes.contains_key(&node)
        {
            let by_person = person.sign(&hash);
            let name = name.to_owned();
            self.merge_node(node, &CardNode { kind, name, by_node, by_person, removal: None });
        }
        self.kind_of(&node) == Some(kind)
    }

    /// Removes a node for good.
    pub fn remove(&mut self, person: &SecretKey, node: &PublicKey) {
        if let Some(known) = self.nodes.get_mut(node) {
            known.removal = Some(person.sign(&REMOVAL.hash(node.as_bytes())));
        }
    }

    /// Returns the card with only these nodes.
    #[must_use]
    pub fn excerpt(&self, nodes: &[PublicKey]) -> Self {
        let mut card = self.clone();
        card.nodes.retain(|key, _| nodes.contains(key));
        card
    }

    /// Adds what another card says of the same person. The order of merges doesn't matter.
    pub fn merge(&mut self, other: &Self) {
        if other.person == self.person {
            self.name = self.name.take().max(other.name.clone());
            other.nodes.iter().for_each(|(key, node)| self.merge_node(*key, node));
        }
    }

    fn merge_node(&mut self, key: PublicKey, new: &CardNode) {
        if self.nodes.len() < MAX_NODES_EVER || self.nodes.contains_key(&key) {
            let known = self.nodes.entry(key).or_insert_with(|| new.clone());
            let removal = known.removal.max(new.removal);
            let rank = |of: &CardNode| (of.kind, of.by_person, of.by_node);
            if rank(new) < rank(known) {
                known.clone_from(new);
            }
            known.removal = removal;
        }
    }

    /// Encodes the card as in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(1).array(self.person.as_bytes()).u8(self.name.is_some().into());
        if let Some((name, signature)) = &self.name {
            writer.bytes16(name.as_bytes()).array(signature.as_bytes());
        }
        writer.u8(self.nodes.len().try_into().expect("a card has at most 255 nodes"));
        for (key, node) in &self.nodes {
            writer.array(key.as_bytes()).u8(node.kind as u8).bytes16(node.name.as_bytes());
            writer.array(node.by_node.as_bytes()).array(node.by_person.as_bytes());
            writer.u8(node.is_removed().into());
            if let Some(removal) = node.removal {
                writer.array(removal.as_bytes());
            }
        }
        writer.finish()
    }

    /// Reads the output of [`encode`](Self::encode), and verifies all signatures.
    pub fn read(reader: &mut Reader<'_>) -> Option<Self> {
        reader.u8().ok().filter(|version| *version == 1)?;
        let person = PublicKey::from_bytes(reader.array().ok()?);
        let mut card = Self::blank(person);
        if read_flag(reader)? {
            let name = read_name(reader)?;
            let signature = read_signature(reader, &person, &NAME.hash(name.as_bytes()))?;
            card.name = Some((name, signature));
        }
        for _ in 0..reader.u8().ok()? {
            let key = PublicKey::from_bytes(reader.array().ok()?);
            let kind = if read_flag(reader)? { NodeKind::Device } else { NodeKind::Keeper };
            let name = read_name(reader)?;
            let hash = node_hash(&person, &key, kind, &name);
            let by_node = read_signature(reader, &key, &hash)?;
            let by_person = read_signature(reader, &person, &hash)?;
            let removal = match read_flag(reader)? {
                true => Some(read_signature(reader, &person, &REMOVAL.hash(key.as_bytes()))?),
                false => None,
            };
            card.merge_node(key, &CardNode { kind, name, by_node, by_person, removal });
        }
        Some(card)
    }
}

pub(super) fn read_flag(reader: &mut Reader<'_>) -> Option<bool> {
    reader.u8().ok().filter(|byte| *byte <= 1).map(|byte| byte == 1)
}

pub(super) fn read_name(reader: &mut Reader<'_>) -> Option<String> {
    let name = str::from_utf8(reader.bytes16(MAX_NAME).ok()?).ok()?;
    is_name(name).then(|| name.to_owned())
}

pub(super) fn read_signature(
    reader: &mut Reader<'_>,
    signer: &PublicKey,
    hash: &Hash,
) -> Option<Signature> {
    let signature = Signature::from_bytes(reader.array().ok()?);
    signer.verify(hash, &signature).is_ok().then_some(signature)
}
