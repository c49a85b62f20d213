//! The requests for old blocks, and their answers.

use std::sync::Arc;

use aether_core::wire::{Reader, Writer};
use aether_light::{Certificate, Finality, GroupId, Handover, Header, Strict, Validators};

use super::BlockId;
use crate::simplex::proto::block::Block;

/// A page is full at this many blocks, bytes or signatures. The receiver checks it on the thread
/// that votes.
const MAX_BLOCKS: usize = 256;
const MAX_BYTES: usize = 256 << 10;
const MAX_SIGNATURES: usize = 256;

/// A message about old blocks. Integers are big endian.
#[derive(Clone, Debug)]
pub enum Message {
    /// Asks for the blocks from a height down: 0, and the height (8).
    Ask(u64),
    /// The answer: 1, the length (2) and bytes of [`below`](Page::below), and for each block the
    /// length (2) and bytes of its certificate, and the length (4) and bytes of the block.
    Page(Box<Page>),
}

/// Consecutive final blocks, newest first.
#[derive(Clone, Debug, Default)]
pub struct Page {
    /// The blocks, each with its certificate, unless it is final through a descendant.
    pub blocks: Vec<(Arc<Block>, Option<Certificate>)>,
    /// The header before the oldest block, unless that is block 1.
    pub below: Option<Header>,
}

/// Why a page is of no use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PageError {
    /// It can't be decoded.
    #[error("malformed message about old blocks")]
    Malformed,
    /// Its hashes don't lead down from the block that was asked for.
    #[error("the old blocks are not those that were asked for")]
    OtherBlocks,
    /// A certificate doesn't finalize its block.
    #[error("an old block has an invalid certificate")]
    Certificate,
}

impl Message {
    /// Returns the encoding.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        match self {
            Self::Ask(height) => drop(writer.u8(0).u64(*height)),
            Self::Page(page) => {
                writer.u8(1).bytes16(&page.below.map(|below| below.encode()).unwrap_or_default());
                for (block, certificate) in &page.blocks {
                    let certificate = certificate.as_ref().map(Certificate::encode);
                    let block = block.encode();
                    let len = u32::try_from(block.len()).unwrap_or(u32::MAX);
                    writer.bytes16(&certificate.unwrap_or_default()).u32(len).slice(&block);
                }
            }
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The input is anything else, or has more than a full page.
    pub fn decode(group: &GroupId, bytes: &[u8]) -> Result<Self, PageError> {
        let decoded = match bytes.split_first() {
            Some((0, height)) => height.try_into().ok().map(u64::from_be_bytes).map(Self::Ask),
            Some((1, page)) => Page::read(group, Reader::new(page)).map(Box::new).map(Self::Page),
            _ => None,
        };
        decoded.ok_or(PageError::Malformed)
    }
}

impl Page {
    /// Whether no more blocks belong in this page.
    pub fn is_full(&self) -> bool {
        let bytes = self.blocks.iter().map(|(block, _)| block.len());
        let certificates = self.blocks.iter().filter_map(|(_, certificate)| certificate.as_ref());
        let signatures = certificates.map(|certificate| certificate.votes().count());
        self.blocks.len() >= MAX_BLOCKS
            || bytes.sum::<usize>() >= MAX_BYTES
            || signatures.sum::<usize>() >= MAX_SIGNATURES
    }

    fn read(group: &GroupId, mut reader: Reader<'_>) -> Option<Self> {
        let mut page = Self::default();
        if let below @ [_, ..] = reader.bytes16(Header::MAX_LEN).ok()? {
            page.below = Some(Header::decode(below).ok()?);
        }
        while reader.clone().end().is_err() && !page.is_full() {
            let certificate = match reader.bytes16(u16::MAX.into()).ok()? {
                [] => None,
                bytes => Some(Certificate::decode(bytes).ok()?),
            };
            let len = usize::try_from(reader.u32().ok()?).ok()?;
            let block = Block::decode(group, reader.slice(len).ok()?).ok()?;
            page.blocks.push((Arc::new(block), certificate));
        }
        reader.end().is_ok().then_some(page)
    }

    /// Checks that the page leads down from the block that was `asked` for. `first` are the
    /// validators of the genesis. The last block of an epoch gets the certificate of its handover.
    ///
    /// # Errors
    /// A block, a certificate or the header below is wrong or missing.
    pub fn verify(
        &mut self,
        group: &GroupId,
        (_, mut hash): BlockId,
        first: &Validators,
        handovers: &[Handover],
    ) -> Result<(), PageError> {
        let end_of = |epoch| handovers.iter().find(|handover| handover.header.epoch == epoch);
        for (block, certificate) in &mut self.blocks {
            if *block.hash() != hash {
                return Err(PageError::OtherBlocks);
            }
            let header = *block.header();
            hash = header.parent;
            if let Some(end) = end_of(header.epoch).filter(|end| end.header == header) {
                *certificate = Some(end.finalization.clone());
            } else if let Some(finalization) = certificate.clone() {
                let before = header.epoch.checked_sub(1).and_then(end_of);
                let set = before.map_or(first, |handover| &handover.next);
                let finality = Finality { headers: vec![header], finalization };
                finality.verify(group, set, &Strict).map_err(|_| PageError::Certificate)?;
            }
        }
        let below = self.below.map_or(*group.as_hash(), |below| below.hash(group));
        if below == hash { Ok(()) } else { Err(PageError::OtherBlocks) }
    }
}
