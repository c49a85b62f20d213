//! Compact proposals, which omit the commands that validators already have.
//!
//! A submitter sends its commands to all validators, so the leader's proposal needs only short ids:
//! submitters distribute the data, and the leader sends the order. A validator that is missing a
//! command requests the full block from the leader, so it still votes only for blocks that it has
//! on disk. (Bitcoin's compact blocks, BIP 152, do the same.)

use std::sync::Arc;

use aether_core::{
    Hash, merkle,
    wire::{Reader, WireError, Writer},
};
use aether_light::{GroupId, Header, SignedVote};

use super::{
    block::{Block, BlockError, MAX_PAYLOAD, Payload},
    item::Item,
};

/// The maximum number of items per block. The shortest takes 33 bytes plus a length byte.
const MAX_ITEMS: usize = MAX_PAYLOAD / 34;

/// The short id of a pending item: a prefix of its [leaf hash](Block::leaves). Collisions are
/// harmless, because the payload root detects them.
pub type ShortId = [u8; 8];

/// Returns the short id for a leaf hash.
pub fn name(leaf: &Hash) -> ShortId {
    *leaf.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// A proposal that refers to its commands by short id.
///
/// | bytes | field |
/// |---|---|
/// | 115 | the leader's vote |
/// | 182 or 214 | [`Header`] |
/// | 1, 8 each | 0, a command's [`ShortId`] |
/// | 1, 4, rest each | 1, length, an item that isn't a command |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compact {
    /// The leader's vote.
    pub vote: SignedVote,
    /// The block without its payload.
    pub header: Header,
    items: Vec<CompactItem>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum CompactItem {
    Id(ShortId),
    Inline(Vec<u8>),
}

impl Compact {
    /// Creates the compact form of a proposal.
    pub fn new(vote: SignedVote, block: &Block) -> Self {
        let part = |(item, leaf): (&[u8], &Hash)| match Item::peek_id(item) {
            Some(_) => CompactItem::Id(name(leaf)),
            None => CompactItem::Inline(item.to_vec()),
        };
        let items = block.items().zip(block.leaves()).map(part).collect();
        Self { vote, header: *block.header(), items }
    }

    /// Reconstructs the block, using `find` to look up each item and its leaf hash. Returns `None`
    /// if an item is missing or a short id collides.
    pub fn block<'a>(
        &'a self,
        group: &GroupId,
        find: impl Fn(&ShortId) -> Option<(&'a [u8], Hash)>,
    ) -> Option<Arc<Block>> {
        self.shared_block(group, |name| find(name).map(|(item, leaf)| (item.into(), leaf)))
    }

    /// Like [`block`](Self::block), without copying the items.
    pub fn shared_block(
        &self,
        group: &GroupId,
        find: impl Fn(&ShortId) -> Option<(Arc<[u8]>, Hash)>,
    ) -> Option<Arc<Block>> {
        let mut payload = Payload::default();
        for part in &self.items {
            let (item, leaf) = match part {
                CompactItem::Id(name) => find(name)?,
                CompactItem::Inline(item) => (item[..].into(), merkle::leaf_hash(item)),
            };
            if !payload.push_shared(item, leaf) {
                return None;
            }
        }
        let block = Block::new(group, self.header, payload);
        (*block.header() == self.header).then(|| Arc::new(block))
    }

    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(512 + 9 * self.items.len());
        self.vote.write(&mut writer);
        self.header.write(&mut writer);
        for part in &self.items {
            match part {
                CompactItem::Id(name) => drop(writer.u8(0).array(name)),
                CompactItem::Inline(item) => {
                    let len = u32::try_from(item.len()).expect("an item is under 4 GiB");
                    writer.u8(1).u32(len).slice(item);
                }
            }
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, or exceeds a block's limits.
    pub fn decode(bytes: &[u8]) -> Result<Self, BlockError> {
        let mut reader = Reader::new(bytes);
        let (vote, header) = (SignedVote::read(&mut reader)?, Header::read(&mut reader)?);
        let mut items = Vec::new();
        while reader.clone().end().is_err() {
            if items.len() == MAX_ITEMS {
                return Err(BlockError::Payload);
            }
            items.push(match reader.u8()? {
                0 => CompactItem::Id(reader.array()?),
                1 => {
                    let len = usize::try_from(reader.u32()?).unwrap_or(usize::MAX);
                    if len > MAX_PAYLOAD {
                        return Err(BlockError::Long { len });
                    }
                    CompactItem::Inline(reader.slice(len)?.to_vec())
                }
                _ => return Err(WireError::TooShort.into()),
            });
        }
        if u32::try_from(items.len()) != Ok(header.items) {
            return Err(BlockError::Payload);
        }
        Ok(Self { vote, header, items })
    }
}

#[cfg(test)]
mod tests {
    use aether_core::Signature;
    use aether_light::{Applied, Choice, Evidence, Vote};
    use proptest::prelude::*;

    use super::*;
    use crate::simplex::proto::item::{CommandBatchId, Commands};

    fn group() -> GroupId {
        GroupId::from_hash(Hash::from_bytes([1; 32]))
    }

    fn signed(choice: Choice) -> SignedVote {
        let vote = Vote { epoch: 0, view: 1, choice };
        SignedVote { vote, signer: 2, signature: Signature::from_bytes([3; 64]) }
    }

    /// Two commands with an evidence item between them.
    fn items() -> Vec<Vec<u8>> {
        let id = |number| CommandBatchId { session: [1; 16], number };
        let [one, other] =
            [1, 2].map(|byte| signed(Choice::Notarize(Hash::from_bytes([byte; 32]))));
        let mut batch = Vec::new();
        Commands::push(&mut batch, b"one");
        vec![
            Item::Batch { id: id(1), expires: 9, commands: Commands::read(&batch).unwrap() }
                .encode(),
            Item::Evidence(Evidence::new(one, other).unwrap()).encode(),
            Item::Barrier { id: id(2), expires: 9 }.encode(),
        ]
    }

    fn block() -> Block {
        let zero = Hash::from_bytes([0; 32]);
        let header = Header {
            height: 1,
            epoch: 0,
            view: 1,
            parent_view: 0,
            parent: zero,
            proposer: 0,
            time: 0,
            items: 0,
            payload: merkle::root(&[]),
            applied: Applied { height: 0, root: zero, snapshot: zero },
            next: None,
        };
        let mut payload = Payload::default();
        assert!(items().iter().all(|item| payload.push(item)));
        Block::new(&group(), header, payload)
    }

    #[test]
    fn a_block_is_made_of_commands_that_are_known() {
        let (block, known) = (block(), items());
        let compact = Compact::new(signed(Choice::Notarize(*block.hash())), &block);
        let bytes = compact.encode();
        assert_eq!(Compact::decode(&bytes), Ok(compact.clone()));
        let hashed = |item: &'static [u8]| (item, merkle::leaf_hash(item));
        let known: Vec<(&[u8], Hash)> =
            known.into_iter().map(|item| hashed(Vec::leak(item))).collect();
        let find = |wanted: &ShortId| known.iter().find(|(_, leaf)| name(leaf) == *wanted).copied();
        assert_eq!(compact.block(&group(), find).as_deref(), Some(&block));
        assert_eq!(compact.block(&group(), |_| None), None, "one is missing");
        let other = hashed(b"another of the same name");
        assert_eq!(compact.block(&group(), |_| Some(other)), None);
    }

    #[test]
    fn no_more_is_named_than_a_block_holds() {
        let mut block = Compact::new(signed(Choice::Nullify), &block());
        for (count, fits) in [(MAX_ITEMS, true), (MAX_ITEMS + 1, false)] {
            block.items = vec![CompactItem::Id([0; 8]); count];
            block.header.items = u32::try_from(count).unwrap();
            assert_eq!(Compact::decode(&block.encode()).is_ok(), fits);
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(tail in prop::collection::vec(any::<u8>(), 0..60)) {
            let block = block();
            let whole = Compact::new(signed(Choice::Notarize(*block.hash())), &block).encode();
            let bytes = [&whole[..whole.len().saturating_sub(tail.len())], &tail[..]].concat();
            if let Ok(compact) = Compact::decode(&bytes) {
                prop_assert_eq!(compact.encode(), bytes);
            }
        }
    }
}
